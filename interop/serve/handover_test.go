package serve_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/server/access"
)

// quickKafka makes Kafka apply retention at once, and keeps it small.
const quickKafka = " --set log.initial.task.delay.ms=100 --set log.retention.check.interval.ms=200 --set log.cleaner.dedupe.buffer.size=4194304" +
	" --set group.initial.rebalance.delay.ms=0 --set offsets.topic.num.partitions=4 --set transaction.state.log.num.partitions=4" +
	" --set share.coordinator.state.topic.num.partitions=4 " + quickShareHeartbeats

var (
	committedOnly = kgo.FetchIsolationLevel(kgo.ReadCommitted())
	lastMonth     = time.Now().AddDate(0, -1, 0)
)

// threePorts returns the first of three free ports in a row. They are below those that the system gives to clients.
func threePorts() int {
	for {
		port, free := 20_000+3*rand.IntN(4_000), 0
		for n := range 3 {
			if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+n)); err == nil && l.Close() == nil {
				free++
			}
		}
		if free == 3 {
			return port
		}
	}
}

// handOver follows the manual. With a classpath it starts that release of Kafka.
func handOver(m manual, c cluster, classpath string) *interop.Process {
	m.run("preview")
	m.run("handover")
	if classpath == "" {
		return c.awaitBroker(m.start("start"))
	}
	return c.awaitBroker(interop.StartProcess(m.t, interop.JavaCommand(m.t, classpath, "kafka.Kafka", filepath.Join(m.dir, "server.properties"))))
}

func (c cluster) awaitBroker(kafka *interop.Process) *interop.Process {
	kafka.Await("Kafka serves", func() bool {
		client := c.connect()
		defer client.Close()
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
		defer cancel()
		return client.Ping(ctx) == nil
	})
	return kafka
}

// awaitRetention returns when the broker has applied retention to all of its topics.
func (c cluster) awaitRetention() {
	c.create("expiring", 1, "retention.ms=1000")
	for n := range int64(2) { // the second deletion shows that the round of the first has ended
		require.NoError(c.t, c.client.ProduceSync(limited(c.t), &kgo.Record{Topic: "expiring", Timestamp: lastMonth}).FirstErr())
		interop.Await(c.t, "a record expires", func() bool {
			starts, _ := c.admin.ListStartOffsets(limited(c.t), "expiring")
			return starts["expiring"][0].Offset > n
		})
	}
}

// shop is a server with each kind of state, and clients that outlive it.
type shop struct {
	cluster
	server   *interop.Server
	manual   manual
	ca       *pki.Authority
	tls      *tls.Config
	finisher *kgo.Client // has an open transaction
}

var shopTopics = []string{"orders", "old", "trimmed", "ledger"}

func openShop(t *testing.T, encrypted bool, serverFlags ...string) *shop {
	s, users := &shop{ca: pki.New(t)}, filepath.Join(t.TempDir(), "users.json")
	store, err := access.Create(users)
	require.NoError(t, err)
	require.NoError(t, store.Update(func(p *access.Policy) error {
		denial := access.Allow("clerk", kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "old")
		denial.Permission, denial.Host = kmsg.ACLPermissionTypeDeny, "127.0.0.1/32"
		p.Grant(access.Allow("clerk", kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "o*"), denial)
		p.Quotas["clerk"], p.Quotas[access.Everybody] = access.Quota{Produce: 5e6}, access.Quota{Fetch: 9e8}
		p.SetAdmin("admin", true)
		require.NoError(t, p.SetPassword("clerk", "clerk's password"))
		return p.SetPassword("admin", "secret")
	}))
	flags := "--set group.consumer.session.timeout.ms=12000 --users " + users + quickKafka
	if encrypted {
		flags, s.tls = flags+" --tls-cert "+s.ca.Issue("server", time.Hour), s.ca.Client("")
	}
	// The hand-over must find this retention in the directory.
	s.server = interop.StartServer(t, "", slices.Concat(strings.Fields(flags), serverFlags, []string{"--set", "log.retention.hours=2400"})...)
	s.server.Stop()
	s.server.Addr = fmt.Sprint("127.0.0.1:", threePorts())
	s.server.Start()
	s.cluster = s.as(t, scram.Auth{User: "admin", Pass: "secret"}.AsSha512Mechanism())
	s.manual = openManual(t, "DIR="+s.server.LogDir, "KAFKA="+s.addr, "FLAGS="+flags)
	s.fill()
	return s
}

func (s *shop) as(t *testing.T, user sasl.Mechanism) cluster {
	login := []kgo.Opt{kgo.SASL(user), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }), kgo.RequestRetries(600), kgo.RetryTimeout(time.Minute)}
	if s.tls != nil {
		login = append(login, kgo.DialTLSConfig(s.tls))
	}
	return at(t, s.server.Addr, login...)
}

func (s *shop) fill() {
	t, ctx := s.t, limited(s.t)
	halfRead(s.cluster, "orders")
	for range 2 { // each raises the leader epochs
		s.server.Kill()
		s.server.Start()
		require.Equal(t, 60, s.size("orders"))
	}
	s.produce("orders", 3, numbers(60, 90)...)
	s.create("old", 1, "segment.bytes=200", "seglog.pack=false", "min.insync.replicas=2", "message.format.version=3.0")
	for _, value := range numbers(0, 10) {
		require.NoError(t, s.client.ProduceSync(ctx, &kgo.Record{Topic: "old", Value: []byte(value), Timestamp: lastMonth}).FirstErr())
	}
	s.create("trimmed", 1)
	s.produce("trimmed", 1, numbers(0, 10)...)
	deleted, err := s.admin.DeleteRecords(ctx, kadm.Offsets{"trimmed": {0: {Topic: "trimmed", At: 4}}})
	require.NoError(t, errors.Join(err, deleted.Error()))
	s.create("deleted", 1)
	_, err = s.admin.DeleteTopic(ctx, "deleted")
	require.NoError(t, err)

	s.create("ledger", 1)
	s.finisher = s.teller("finisher")
	require.NoError(t, s.begin(s.finisher, "committed").EndTransaction(ctx, kgo.TryCommit))
	require.NoError(t, s.begin(s.finisher, "aborted").EndTransaction(ctx, kgo.TryAbort))
	s.begin(s.finisher, "open")
	s.begin(s.teller("quitter"), "abandoned")

	s.alter(kmsg.ConfigResourceTypeBroker, "", "message.max.bytes", "2000000")
	s.alter(kmsg.ConfigResourceTypeBroker, "1", "log.segment.bytes", "5000")
	s.alter(kmsg.ConfigResourceTypeGroupConfig, "quick", "consumer.session.timeout.ms", "9000")
}

func (s *shop) teller(id string) *kgo.Client {
	return s.connect(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
}

func (s *shop) begin(teller *kgo.Client, value string) *kgo.Client {
	require.NoError(s.t, teller.BeginTransaction())
	require.NoError(s.t, teller.ProduceSync(limited(s.t), &kgo.Record{Topic: "ledger", Value: []byte(value)}).FirstErr())
	return teller
}

func (c cluster) alter(kind kmsg.ConfigResourceType, name, key, value string) {
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kind, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}}},
	}}
	resp, err := req.RequestWith(limited(c.t), c.client)
	require.NoError(c.t, err)
	require.Zero(c.t, resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

func (c cluster) settingOf(kind kmsg.ConfigResourceType, name, key string) string {
	req := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: []string{key}}}}
	resp, err := req.RequestWith(limited(c.t), c.client)
	require.NoError(c.t, err)
	require.Len(c.t, resp.Resources[0].Configs, 1)
	return *resp.Resources[0].Configs[0].Value
}

// state lists what must be the same in Kafka.
func (s *shop) state() (lines []string) {
	t, ctx, admin := s.t, limited(s.t), kadm.NewClient(s.connect())
	add := func(values ...any) { lines = append(lines, fmt.Sprintln(values...)) }
	var metadata kadm.Metadata
	interop.Await(t, "all partitions have a leader", func() (ready bool) {
		metadata, _ = admin.Metadata(ctx)
		ready = len(metadata.Topics) > 0
		metadata.Topics.EachPartition(func(p kadm.PartitionDetail) { ready = ready && p.Err == nil })
		return ready
	})
	add("cluster", metadata.Cluster)
	for _, topic := range metadata.Topics {
		add("topic", topic.Topic, topic.ID, len(topic.Partitions))
	}
	for name, list := range map[string]func(context.Context, ...string) (kadm.ListedOffsets, error){
		"start": admin.ListStartOffsets, "stable": admin.ListCommittedOffsets, "end": admin.ListEndOffsets,
	} {
		offsets, err := list(ctx, shopTopics...)
		require.NoError(t, errors.Join(err, offsets.Error()))
		offsets.Each(func(o kadm.ListedOffset) { add(name, o.Topic, o.Partition, o.Offset) })
	}
	for _, r := range s.consume("orders", 90) {
		add("record", r.Partition, r.Offset, r.LeaderEpoch, r.Timestamp, string(r.Value))
	}
	commits, err := admin.FetchOffsets(ctx, "orders")
	require.NoError(t, err)
	commits.Each(func(o kadm.OffsetResponse) { add("commit", o.Partition, o.At, o.LeaderEpoch) })
	producers, err := admin.DescribeProducers(ctx, kadm.TopicsSet{"orders": {0: {}}, "ledger": {0: {}}})
	require.NoError(t, err)
	producers.EachProducer(func(p kadm.DescribedProducer) {
		add("producer", p.Topic, p.ProducerID, p.ProducerEpoch, p.LastSequence, p.CurrentTxnStartOffset)
	})
	transactions, err := admin.DescribeTransactions(ctx, "finisher", "quitter")
	require.NoError(t, err)
	for _, x := range transactions {
		add("transaction", x.TxnID, x.State, x.ProducerID, x.ProducerEpoch, x.Topics, x.Err)
	}
	quotas, err := admin.DescribeClientQuotas(ctx, false, nil)
	require.NoError(t, err)
	for _, q := range quotas {
		add("quota", q.Entity.String(), q.Values)
	}
	for _, topic := range shopTopics {
		for _, key := range []string{"cleanup.policy", "retention.ms", "retention.bytes", "max.message.bytes", "min.insync.replicas"} {
			add("setting", topic, key, s.setting(topic, key))
		}
	}
	for _, key := range []string{"consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"} {
		add("group", key, s.settingOf(kmsg.ConfigResourceTypeGroupConfig, "quick", key))
	}
	for _, kind := range []string{"topic", "stable", "commit", "producer", "transaction", "quota"} {
		require.Contains(t, "\n"+strings.Join(lines, ""), "\n"+kind+" ")
	}
	slices.Sort(lines)
	return lines
}

// goOn lets the clients of the server continue.
func (s *shop) goOn() {
	t, ctx := s.t, limited(s.t)
	s.produce("orders", 3, numbers(90, 120)...)
	s.expect("orders", numbers(30, 120), kgo.ConsumerGroup("orders"))
	s.expect("orders", numbers(0, 120), kgo.ConsumerGroup("quick"), kgo.ServerSideBalancer())
	require.NoError(t, s.finisher.ProduceSync(ctx, &kgo.Record{Topic: "ledger", Value: []byte("continued")}).FirstErr())
	require.NoError(t, s.finisher.EndTransaction(ctx, kgo.TryCommit))
	require.NoError(t, s.begin(s.teller("quitter"), "again").EndTransaction(ctx, kgo.TryCommit))

	clerk := s.as(t, scram.Auth{User: "clerk", Pass: "clerk's password"}.AsSha256Mechanism())
	clerk.produce("orders", 1, "120")
	for _, topic := range []string{"old", "ledger"} {
		require.ErrorIs(t, clerk.client.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(), kerr.TopicAuthorizationFailed)
	}
	s.awaitRetention()
	s.expectAll()
}

func (s *shop) expectAll() {
	s.expect("orders", numbers(0, 121))
	s.expect("ledger", []string{"committed", "open", "continued", "again"}, committedOnly)
	s.expect("trimmed", numbers(4, 10))
	s.expect("old", numbers(0, 10))
}

func TestHandOver(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{false, true} {
		t.Run(fmt.Sprint("killed=", killed), func(t *testing.T) {
			t.Parallel()
			var s *shop
			var classpath string
			if killed {
				s = openShop(t, true, "--journal")
			} else {
				classpath = interop.BuildJava(t, "differential/pom.xml") // Kafka 4.4
				s = openShop(t, false)
			}
			if s.openQueue(); !killed {
				s.create("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true")
				s.alterGroup("workers", "errors.deadletterqueue.topic.name=dlq.jobs")
			}
			before, epoch := s.state(), s.leaderEpoch("orders")
			require.EqualValues(t, 2, epoch)
			if killed {
				s.server.Kill()
			} else {
				s.server.Stop()
			}
			kafka := handOver(s.manual, s.cluster, classpath)
			require.Equal(t, before, s.state())
			require.Greater(t, s.leaderEpoch("orders"), epoch)
			require.Equal(t, "1048576", s.setting("old", "segment.bytes"))
			require.Equal(t, "1048576", s.settingOf(kmsg.ConfigResourceTypeBroker, "1", "log.segment.bytes"))
			s.alter(kmsg.ConfigResourceTypeTopic, "old", "segment.ms", "1000000") // Kafka checks all settings of the topic
			s.goOn()
			if s.continueQueue(); !killed {
				require.Equal(t, "4", header(s.consume("dlq.jobs", 1)[0], "offset"))
			}
			assertNoComplaint(t, kafka.Output())

			kafka.Kill()
			out, err := s.manual.command("preview", "").CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(out), "belongs to a cluster already")
			s.returnQueue()
		})
	}
}

// The directory of a program, with a tiered topic whose newest records the store lacks, and with a topic from
// logtool append.
func TestHandOverOfAProgramsDirectory(t *testing.T) {
	t.Parallel()
	home, addr := t.TempDir(), fmt.Sprint("127.0.0.1:", threePorts())
	path, local, url := filepath.Join(home, "data"), filepath.Join(home, "local"), "file://"+filepath.Join(home, "store")
	store, err := remote.NewDirectory(filepath.Join(home, "store"), nil)
	require.NoError(t, err)
	opts := seglog.AppDirOptions()
	opts.Remote.Store = store
	dir, err := seglog.OpenDir(path, opts)
	require.NoError(t, err)
	require.NoError(t, dir.StoreTopicSettings("events", map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "1", "segment.bytes": "200"}))
	events, err := dir.EnsurePartition("events", 0)
	require.NoError(t, err)
	for _, value := range numbers(0, 19) {
		_, err := events.Append([]seglog.Record{{Value: []byte(value), Timestamp: lastMonth.UnixMilli()}}, nil)
		require.NoError(t, err)
	}
	// Kafka must not give out the id 0 again, or it takes the first batch of the next producer for a retry of this one.
	_, err = events.Append([]seglog.Record{{Value: []byte("19")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 0}})
	require.NoError(t, err)
	require.NoError(t, events.Offload(t.Context()))
	require.Positive(t, events.Tiers().OffloadedSegments)
	groups, err := offsetslog.Open(dir, offsetslog.Options{Partitions: 4})
	require.NoError(t, err)
	err = groups.Commit(t.Context(), offsetslog.CommitRequest{Group: "program", Offsets: []offsetslog.Commit{{TopicPartition: offsetslog.TopicPartition{Topic: "events"}, Offset: 7}}})
	require.NoError(t, errors.Join(err, groups.Close(), dir.Close()))
	appendLines := func(partition string, values []string) {
		cmd := exec.Command(interop.LogtoolPath(t), "append", partition, "--create")
		cmd.Stdin = strings.NewReader(strings.Join(values, "\n"))
		mustRun(t, cmd)
	}
	appendLines(filepath.Join(path, "events-0"), numbers(20, 25))

	tiered := openManual(t, "DIR="+path, "KAFKA="+addr, "FLAGS=", "URL="+url, "COPY="+local)
	out, err := tiered.command("handover", "").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), fmt.Sprintf("try: logtool backup %s %s && logtool restore %[2]s COPY", path, url))
	tiered.run("make-local")
	require.NoError(t, os.RemoveAll(filepath.Join(home, "store")))
	appendLines(filepath.Join(local, "lines-0"), numbers(0, 5))

	c := at(t, addr)
	kafka := handOver(openManual(t, "DIR="+local, "KAFKA="+addr, "FLAGS="+quickKafka), c, "")
	c.awaitRetention()
	c.produce("events", 1, "25")
	c.expect("events", numbers(0, 26))
	c.expect("events", numbers(7, 26), kgo.ConsumerGroup("program"))
	c.expect("lines", numbers(0, 5))
	assertNoComplaint(t, kafka.Output())
}

// Two more nodes join, all partitions get three replicas, and the first node is killed.
func TestHandOverAndGrow(t *testing.T) {
	t.Parallel()
	s := openShop(t, true)
	s.server.Kill()
	first := handOver(s.manual, s.cluster, "")
	s.goOn()

	identity, err := checkpoint.ReadMetaProperties(vfs.OS, filepath.Join(s.server.LogDir, "meta.properties"))
	require.NoError(t, err)
	var survivor string
	for _, id := range []string{"2", "3"} {
		node, port := s.manual, threePorts()
		node.env = slices.Concat(node.env, []string{"ID=" + id, "HOST=127.0.0.1", fmt.Sprint("PORT=", port), "NEW_DIR=" + t.TempDir(), "CLUSTER_ID=" + identity.ClusterID})
		node.run("format")
		survivor = fmt.Sprint("127.0.0.1:", port)
		at(t, survivor, s.login...).awaitBroker(node.start("join"))
	}
	require.NoError(t, os.WriteFile(filepath.Join(s.manual.dir, "admin.properties"), []byte(`security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="secret";
ssl.truststore.type=PEM
ssl.truststore.location=`+s.ca.Path+"\n"), 0o600))
	s.manual.run("replicate")
	first.Await("all partitions have three replicas in sync", func() bool {
		metadata, err := s.admin.Metadata(limited(t))
		ready := err == nil && len(metadata.Topics["__consumer_offsets"].Partitions) > 0
		metadata.Topics.EachPartition(func(p kadm.PartitionDetail) { ready = ready && len(p.ISR) == 3 })
		return ready
	})
	first.Await("the quorum has three voters", func() bool {
		req := kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}}
		resp, err := req.RequestWith(limited(t), s.client)
		if err != nil || len(resp.Topics) == 0 {
			return false
		}
		quorum := resp.Topics[0].Partitions[0]
		lags := func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
			return v.LogEndOffset != quorum.HighWatermark
		}
		return len(quorum.CurrentVoters) == 3 && !slices.ContainsFunc(quorum.CurrentVoters, lags)
	})

	first.Kill()
	require.NoError(t, os.RemoveAll(s.server.LogDir))
	s.cluster = at(t, survivor, s.login...)
	s.expectAll()
	s.produce("orders", 3, numbers(121, 150)...)
	s.expect("orders", numbers(120, 150), kgo.ConsumerGroup("orders"))
	require.NoError(t, s.begin(s.teller("finisher"), "last").EndTransaction(limited(t), kgo.TryCommit))
	s.expect("ledger", []string{"committed", "open", "continued", "again", "last"}, committedOnly)
	s.create("later", 1) // the controllers still have a majority
}
