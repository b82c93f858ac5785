package serve_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
)

func startThreeBrokers(t *testing.T) (first *interop.Broker) {
	config := map[string]string{
		"default.replication.factor": "3", "min.insync.replicas": "2", "offsets.topic.replication.factor": "3",
		"transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2", "broker.session.timeout.ms": "60000",
		"listener.name.sasl_plaintext.sasl.enabled.mechanisms": "OAUTHBEARER",
		// Without a handler, Kafka accepts unsigned tokens that have not expired.
		"listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": `org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
	}
	for id := 1; id <= 3; id++ {
		config["node.id"] = strconv.Itoa(id)
		b := interop.StartKafka(t, interop.BrokerOptions{Config: maps.Clone(config), SASL: true, Join: first})
		if first == nil {
			first = b
		}
	}
	return first
}

// moveLeaders gives the partitions of some topics other leaders, until ctx ends. It counts the elections.
func moveLeaders(ctx context.Context, admin *kadm.Client, elected *atomic.Int64) {
	for random := rand.New(rand.NewPCG(1, 2)); ctx.Err() == nil; {
		topics, _ := admin.ListTopicsWithInternal(ctx) // the caller checks that leaders have moved
		var moves kadm.AlterPartitionAssignmentsReq
		var moved kadm.TopicsSet
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.Replicas) == 3 && (p.Topic[0] == '_' || random.IntN(4) == 0) {
				moves.Assign(p.Topic, p.Partition, append(p.Replicas[1:], p.Replicas[0]))
				moved.Add(p.Topic, p.Partition)
			}
		})
		_, _ = admin.AlterPartitionAssignments(ctx, moves)
		results, _ := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, moved)
		for _, topic := range results {
			for _, p := range topic {
				if p.Err == nil {
					elected.Add(1)
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Second): // the time between two rounds of moves
		}
	}
}

// The copy logs in with OAUTHBEARER.
func TestOneCopyFillsThreeBrokersWhileLeadersMove(t *testing.T) {
	const topics, records = 100, 20
	broker, source := startThreeBrokers(t), interop.StartServer(t, "")
	from, to := at(t, source.Addr), at(t, broker.Addr)
	var names, want []string
	for n := range topics {
		names, want = append(names, fmt.Sprint("topic-", n)), append(want, numbers(n*records, (n+1)*records)...)
		from.create(names[n], 2)
		from.produce(names[n], 2, want[n*records:]...)
	}
	from.expect(names[0], want[:records], kgo.ConsumerGroup("billing"))
	source.Stop()

	tokenFile := filepath.Join(t.TempDir(), "token")
	login := writeFile(t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url=file://"+tokenFile)
	copyWith := func(expiry time.Time) (string, error) {
		require.NoError(t, os.WriteFile(tokenFile, []byte(unsignedToken(expiry)+"\n"), 0o600))
		out, err := logtool(t, "copy", source.LogDir, "kafka://"+broker.SASLAddr, "--client-config", login, "--timeout", "2m").CombinedOutput()
		return string(out), err
	}
	out, err := copyWith(time.Now().Add(-time.Hour))
	require.Error(t, err)
	require.Contains(t, out, "the broker refused the token")

	ctx, stop := context.WithCancel(t.Context())
	var moving sync.WaitGroup
	var elected atomic.Int64
	moving.Go(func() { moveLeaders(ctx, to.admin, &elected) })
	out, err = copyWith(time.Now().Add(time.Hour))
	stop()
	moving.Wait()
	require.NoError(t, err, out)
	// A busy broker can take seconds to become a leader. The copy then warns that it is waiting.
	waited := regexp.MustCompile(`warning: .*\((NOT_LEADER_FOR_PARTITION|LEADER_NOT_AVAILABLE)\); trying again\n`)
	require.NotContains(t, waited.ReplaceAllString(out, ""), "warning")
	require.Greater(t, elected.Load(), int64(10))

	var got []string
	reader := to.connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeTopics(names...))
	for ctx := limited(t); len(got) < len(want); {
		fetches := reader.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "after %d records", len(got))
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	require.ElementsMatch(t, want, got)
	for n := range int32(2) {
		require.Empty(t, to.committedTexts(names[0], n, to.offsetOf("billing", names[0], n)))
	}
}

func unsignedToken(expiry time.Time) string {
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	return encode(`{"alg":"none"}`) + "." + encode(fmt.Sprintf(`{"sub":"copy","iat":%d,"exp":%d}`, expiry.Unix()-7200, expiry.Unix())) + "."
}

// A broker has the only replica of a partition, and is killed while the copy has an open transaction there.
// Kafka then either cannot end the transaction, or ends it without a marker in that partition (KAFKA-20734).
func TestACopyGoesOnWhenAPartitionLosesItsLeaderInATransaction(t *testing.T) {
	t.Parallel()
	t.Run("the marker is lost", func(t *testing.T) { loseLeaderInTransaction(t, "", false) })
	t.Run("the id is blocked", func(t *testing.T) { loseLeaderInTransaction(t, interop.BuildJava(t, "serve/older/pom.xml"), true) })
}

func loseLeaderInTransaction(t *testing.T, classpath string, blocks bool) {
	const topic = "load"
	config := map[string]string{"broker.session.timeout.ms": "6000", "broker.heartbeat.interval.ms": "500"}
	first, source := interop.StartKafka(t, interop.BrokerOptions{Config: config, Classpath: classpath}), interop.StartServer(t, "")
	from, to := at(t, source.Addr), at(t, first.Addr)
	args := []string{"copy", source.LogDir, "kafka://" + first.Addr}
	start := func() *interop.Process {
		return interop.StartProcess(t, logtool(t, append(slices.Clone(args), "--follow")...))
	}

	// This copy creates the internal topics while there is only one broker.
	from.create("earlier", 1)
	from.produce("earlier", 1, "a")
	from.consume("earlier", 1, kgo.ConsumerGroup("reader"))
	mustRun(t, logtool(t, args...))
	config["node.id"] = "2"
	second := interop.StartKafka(t, interop.BrokerOptions{Config: config, Classpath: classpath, Join: first})
	created := ask[*kmsg.CreateTopicsResponse](to, &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Partition: 0, Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2}}},
	}}})
	require.Zero(t, created.Topics[0].ErrorCode)
	from.create(topic, 2)
	stopLoad := writeLoad(t, source.Addr, topic, 2)

	// These requests fail for a partition without a leader, whose offsets then count as 0.
	offsets := func(n int32) (stable, end int64) {
		stables, _ := to.admin.ListCommittedOffsets(limited(t), topic)
		ends, _ := to.admin.ListEndOffsets(limited(t), topic)
		return max(0, stables[topic][n].Offset), max(0, ends[topic][n].Offset)
	}
	state := func() string {
		all, _ := to.admin.DescribeTransactions(limited(t), "seglog-copy-default")
		return all["seglog-copy-default"].State
	}
	advances := func(copying *interop.Process, n int32) {
		_, before := offsets(n)
		copying.Await(fmt.Sprint("new records are committed in partition ", n), func() bool {
			stable, _ := offsets(n)
			return stable > before+1
		})
	}

	var output string
	for _, outcome := range []string{"commit", "abort"} {
		copying := start()
		advances(copying, 1)
		for ctx := limited(t); ; {
			require.NoError(t, ctx.Err(), "the copy was never suspended in a transaction")
			if state() != "Ongoing" {
				continue // without a pause: a transaction takes milliseconds
			}
			time.Sleep(rand.N(2 * time.Millisecond)) // spreads the attempts over the steps of a transaction
			require.NoError(t, syscall.Kill(copying.Pid(), syscall.SIGSTOP))
			time.Sleep(300 * time.Millisecond) // Kafka handles the requests that were already sent
			if stable, end := offsets(1); stable < end && state() == "Ongoing" {
				break
			}
			require.NoError(t, syscall.Kill(copying.Pid(), syscall.SIGCONT))
		}
		second.Kill()
		killed := time.Now()
		if outcome == "commit" {
			require.NoError(t, syscall.Kill(copying.Pid(), syscall.SIGCONT))
		} else {
			copying.Kill()
			copying = start()
		}
		interop.Await(t, "the partition has no leader", func() bool {
			topics, _ := to.admin.ListTopics(limited(t), topic)
			return topics[topic].Partitions[1].Leader == -1
		})
		advances(copying, 0)
		t.Logf("%s: the other partition went on %v after the kill", outcome, time.Since(killed).Round(time.Second))
		if blocks {
			require.Contains(t, state(), "Prepare")
		}
		second.Start()
		advances(copying, 1)
		copying.Stop()
		output += copying.Output()
	}

	stopLoad()
	from.consume(topic, 100, kgo.ConsumerGroup("reader"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	last, err := logtool(t, args...).CombinedOutput()
	require.NoError(t, err, "%s", last)
	require.NotContains(t, output+string(last), "other writers")
	interop.Await(t, "Kafka has written the last markers", func() bool { return !to.inTransaction(topic) })
	for n := range int32(2) {
		requireSame(t, from.committedTexts(topic, n, -1), to.committedTexts(topic, n, -1), "Kafka")
		requireSame(t, from.committedTexts(topic, n, from.offsetOf("reader", topic, n)), to.committedTexts(topic, n, to.offsetOf("reader", topic, n)), "the group")
	}
}
