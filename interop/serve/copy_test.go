package serve_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
)

// seen is a record as a client gets it. Its text tells null from empty.
type seen struct {
	offset int64
	epoch  int32
	text   string
}

// read returns the records of partition n from an offset to the last stable offset. -1 is the log start.
func (c cluster) read(topic string, n int32, from int64, level kgo.IsolationLevel) (all []seen) {
	c.t.Helper()
	ends, err := c.admin.ListCommittedOffsets(limited(c.t), topic)
	require.NoError(c.t, err)
	starts, err := c.admin.ListStartOffsets(limited(c.t), topic)
	require.NoError(c.t, err)
	require.NoError(c.t, ends[topic][n].Err)
	from = max(from, starts[topic][n].Offset)
	client := connect(c.t, c.addr, kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {n: kgo.NewOffset().At(from)}}))
	defer client.Close()
	for ctx := limited(c.t); from < ends[topic][n].Offset; {
		fetches := client.PollFetches(ctx)
		require.NoError(c.t, fetches.Err(), "%s-%d at %d", topic, n, from)
		for _, r := range fetches.Records() {
			if from = r.Offset + 1; !r.Attrs.IsControl() && r.Offset < ends[topic][n].Offset {
				all = append(all, seen{r.Offset, r.LeaderEpoch, fmt.Sprintf("%d %q %t %q %t %#v", r.Timestamp.UnixMilli(), r.Key, r.Key == nil, r.Value, r.Value == nil, r.Headers)})
			}
		}
	}
	return all
}

func (c cluster) committedTexts(topic string, n int32, from int64) (texts []string) {
	for _, r := range c.read(topic, n, from, kgo.ReadCommitted()) {
		texts = append(texts, r.text)
	}
	return texts
}

func (c cluster) offsetOf(group, topic string, n int32) int64 {
	offsets, err := c.admin.FetchOffsets(limited(c.t), group)
	require.NoError(c.t, err)
	o, found := offsets.Lookup(topic, n)
	require.True(c.t, found, "%s has no offset for %s-%d", group, topic, n)
	return o.At
}

func logtool(t *testing.T, args ...string) *exec.Cmd {
	return exec.Command(interop.LogtoolPath(t), args...)
}

// requireSame is require.Equal with a short message for long lists.
func requireSame[T comparable](t *testing.T, want, got []T, what string) {
	t.Helper()
	for i := range min(len(want), len(got)) {
		if want[i] != got[i] {
			require.Equal(t, want[i], got[i], "record %d of %s", i, what)
		}
	}
	require.Equal(t, len(want), len(got), "the number of records of %s", what)
}

// The subtests share one Kafka, and run in order.
func TestCopy(t *testing.T) {
	t.Parallel()
	broker := interop.StartKafka(t, interop.BrokerOptions{})
	t.Run("every kind of record", func(t *testing.T) { copyGoldens(t, broker) })
	t.Run("the manual", func(t *testing.T) { followCopyManual(t, broker) })
	t.Run("a share group", func(t *testing.T) { copyShareGroup(t, broker) })
	t.Run("kills and an outage", func(t *testing.T) { copyThroughKills(t, broker) })
}

// copyGoldens copies files that Kafka wrote to a live Kafka and back: all codecs, null keys, tombstones,
// the gaps of compaction, a deleted prefix, and aborted transactions.
func copyGoldens(t *testing.T, broker *interop.Broker) {
	data, back := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "back")
	mustRun(t, logtool(t, "copy", interop.Path("..", "testdata", "kafka", "4.3.1"), data))
	to := at(t, broker.Addr)
	logs, err := filepath.Glob(filepath.Join(data, "[a-z]*-0"))
	require.NoError(t, err)
	require.Greater(t, len(logs), 20)
	var topics []string
	for _, path := range logs {
		topic := strings.TrimSuffix(filepath.Base(path), "-0")
		topics = append(topics, topic)
		// Neither side may compact what the test compares.
		mustRun(t, logtool(t, "topics", "alter", data, topic, "--set", "cleanup.policy=delete", "--set", "retention.ms=-1"))
	}
	mustRun(t, logtool(t, "topics", "alter", data, "none", "--set", "segment.bytes=1000"))
	out, err := logtool(t, "copy", data, "kafka://"+broker.Addr).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "the target's default replaces segment.bytes=1000")
	mustRun(t, logtool(t, "copy", "kafka://"+broker.Addr, back))
	source, laptop := interop.StartServer(t, data), interop.StartServer(t, back)
	from, again := at(t, source.Addr), at(t, laptop.Addr)
	for _, topic := range topics {
		want := from.committedTexts(topic, 0, -1)
		require.NotEmpty(t, want, topic)
		requireSame(t, want, to.committedTexts(topic, 0, -1), topic)
		requireSame(t, want, again.committedTexts(topic, 0, -1), topic)
	}
	source.Stop()
	laptop.Stop()
}

// copyShareGroup moves a share group to Kafka, which refuses one of its settings, and back.
func copyShareGroup(t *testing.T, broker *interop.Broker) {
	source, back := interop.StartServer(t, ""), t.TempDir()
	from, to := at(t, source.Addr), at(t, broker.Addr)
	from.create("jobs", 1)
	from.produce("jobs", 1, numbers(0, 6)...)
	from.alterGroup("workers", "share.auto.offset.reset=earliest", "share.isolation.level=read_committed", "share.delivery.count.limit=25")
	from.work("workers", "jobs", map[string]kgo.AckStatus{"4": kgo.AckRelease}, "0:1", "1:1", "2:1", "3:1", "4:1", "5:1")
	out, err := logtool(t, "copy", source.LogDir, "kafka://"+broker.Addr, "--name", "jobs").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), `"workers" loses share.delivery.count.limit=25`)
	source.Stop()

	out, err = logtool(t, "copy", "kafka://"+broker.Addr, back, "--topic", "jobs").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NotContains(t, string(out), "warning")
	settings, err := os.ReadFile(filepath.Join(back, "seglog.settings"))
	require.NoError(t, err)
	require.Contains(t, string(settings), `"workers":{"share.auto.offset.reset":"earliest","share.isolation.level":"read_committed"}`)
	laptop := interop.StartServer(t, back)
	at(t, laptop.Addr).work("workers", "jobs", nil, "4:1", "5:1")
	laptop.Stop()
	to.work("workers", "jobs", nil, "4:1", "5:1")
}

func followCopyManual(t *testing.T, broker *interop.Broker) {
	old, to := interop.StartServer(t, ""), at(t, broker.Addr)
	m := openManual(t, "DIR="+old.LogDir, "KAFKA="+broker.Addr, "LISTEN="+old.Addr)
	from := at(t, old.Addr)
	halfRead(from, "orders")
	follower := m.start("follow")
	follower.Await("the group is copied", func() bool { return to.committed("orders") == 30 })
	from.expect("orders", numbers(30, 60), kgo.ConsumerGroup("orders"))
	from.produce("orders", 3, numbers(60, 90)...)
	follower.Stop()
	out, err := m.command("rest", "").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NotContains(t, string(out), "warning")
	to.expect("orders", numbers(60, 90), kgo.ConsumerGroup("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	require.Equal(t, "compact", to.setting("orders", "cleanup.policy"))

	m.run("laptop")
	laptop := interop.StartServer(t, filepath.Join(m.dir, "laptop"))
	require.Equal(t, to.committed("orders"), at(t, laptop.Addr).committed("orders"))
	at(t, laptop.Addr).expect("orders", numbers(0, 90), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	laptop.Stop()
	old.Stop()

	m.env = append(m.env, "DIR="+t.TempDir())
	edge := m.start("forward")
	edge.Await("the server starts", func() bool { return strings.Contains(edge.Output(), "forwarding to") })
	from = at(t, old.Addr)
	halfRead(from, "sales")
	edge.Await("the group is forwarded", func() bool { return to.committed("sales") == 30 })
	to.expect("sales", numbers(30, 60), kgo.ConsumerGroup("sales"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	require.Zero(t, edge.Stop())
}

// writeLoad writes transactions of which a third is aborted, with changing codecs, until stop is called.
func writeLoad(t *testing.T, addr, topic string, partitions int) (stop func()) {
	var clients []*kgo.Client
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		clients = append(clients, connect(t, addr, kgo.TransactionalID(fmt.Sprint("load-", i)), kgo.ProducerBatchCompression(codec)))
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		var err error
		for n := 0; err == nil && ctx.Err() == nil; n++ {
			var records []*kgo.Record
			for i := range 30 {
				r := &kgo.Record{Topic: topic, Partition: int32(i % partitions), Timestamp: time.Now().Add(-rand.N(time.Second)), Value: fmt.Appendf(nil, "%d %d", n, i)}
				if i%4 == 0 {
					r.Key, r.Value, r.Headers = r.Value, nil, []kgo.RecordHeader{{Key: "deleted"}}
				}
				records = append(records, r)
			}
			client := clients[n%len(clients)]
			if err = client.BeginTransaction(); err == nil {
				err = client.ProduceSync(t.Context(), records...).FirstErr()
			}
			if err == nil {
				err = client.EndTransaction(t.Context(), n%3 != 0)
			}
			time.Sleep(5 * time.Millisecond) // limits the load, because other tests share the machine
		}
		done <- err
	}()
	return func() {
		cancel()
		require.NoError(t, <-done)
	}
}

// copyThroughKills kills a copy to Kafka and a copy from Kafka under load, and then Kafka.
func copyThroughKills(t *testing.T, broker *interop.Broker) {
	const topic, partitions = "load", 3
	source, back := interop.StartServer(t, ""), t.TempDir()
	from, to := at(t, source.Addr), at(t, broker.Addr)
	from.create(topic, partitions, "retention.ms=-1")
	out := []string{"copy", source.LogDir, "kafka://" + broker.Addr, "--name", "killed"}
	in := []string{"copy", "kafka://" + broker.Addr, back, "--topic", topic}
	start := func(args []string) *interop.Process {
		return interop.StartProcess(t, logtool(t, append(slices.Clone(args), "--follow", "--timeout", "3s")...))
	}
	stopLoad := writeLoad(t, source.Addr, topic, partitions)
	state := func() string {
		all, _ := to.admin.DescribeTransactions(limited(t), "seglog-copy-killed")
		return all["seglog-copy-killed"].State
	}
	writing := func() bool { return state() == "Ongoing" }
	kills, hits := 0, 0
	for ; kills < interop.Size(4, 10) || hits < interop.Size(1, 3); kills++ {
		require.Less(t, kills, 100, "too few kills have left records of an open transaction")
		size := to.size(topic)
		outward, inward := start(out), start(in)
		outward.Await("records arrive", func() bool { return to.size(topic) > size+partitions })
		for ctx := limited(t); !writing(); { // without a pause: a transaction takes milliseconds
			require.NoError(t, ctx.Err())
		}
		time.Sleep(rand.N(2 * time.Millisecond)) // spreads the kills over the steps of a transaction
		outward.Kill()
		inward.Kill()
		if to.inTransaction(topic) && writing() {
			hits++
		}
	}
	t.Logf("%d of %d kills left records of an open transaction", hits, kills)
	from.consume(topic, 100, kgo.ConsumerGroup("reader"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))

	size := to.size(topic)
	outward, inward := start(out), start(in)
	outward.Await("records arrive", func() bool { return to.size(topic) > size+partitions })
	before := len(outward.Output())
	// Kafka 4.3.1 can lose the markers of a decided transaction when it restarts (KAFKA-20734). So it is killed
	// during a transaction or between two, while the copy is suspended and cannot end one.
	require.NoError(t, syscall.Kill(outward.Pid(), syscall.SIGSTOP))
	time.Sleep(500 * time.Millisecond) // Kafka handles the request that was already sent
	interop.Await(t, "Kafka has no markers to write", func() bool { return slices.Contains([]string{"Ongoing", "CompleteCommit"}, state()) })
	broker.Kill()
	require.NoError(t, syscall.Kill(outward.Pid(), syscall.SIGCONT))
	outward.Await("the copy notices the outage", func() bool { return strings.Contains(outward.Output()[before:], "trying again") })
	stopLoad()
	before = len(outward.Output())
	broker.Start()
	outward.Await("the copy continues", func() bool { return strings.Contains(outward.Output()[before:], "the copy continues") })
	require.False(t, inward.Exited(), inward.Output())
	outward.Stop()
	inward.Stop()
	mustRun(t, logtool(t, out...))
	interop.Await(t, "Kafka has written the last markers", func() bool { return !to.inTransaction(topic) })
	mustRun(t, logtool(t, in...))
	mustRun(t, logtool(t, "verify", back))

	laptop := interop.StartServer(t, back)
	again, aborted := at(t, laptop.Addr), 0
	for n := range int32(partitions) {
		want := from.committedTexts(topic, n, -1)
		require.Greater(t, len(want), 100)
		requireSame(t, want, to.committedTexts(topic, n, -1), "Kafka")
		requireSame(t, want, again.committedTexts(topic, n, -1), "the copy of Kafka")
		all := to.read(topic, n, -1, kgo.ReadUncommitted())
		requireSame(t, all, again.read(topic, n, -1, kgo.ReadUncommitted()), "the copy of Kafka, with offsets and epochs")
		aborted += len(all) - len(want)

		offset := to.offsetOf("reader", topic, n)
		requireSame(t, from.committedTexts(topic, n, from.offsetOf("reader", topic, n)), to.committedTexts(topic, n, offset), "the group")
		require.Equal(t, offset, again.offsetOf("reader", topic, n))
		name := fmt.Sprint(topic, "-", n)
		requireSame(t, rawBatches(t, filepath.Join(broker.LogDir, name)), rawBatches(t, filepath.Join(back, name)), "the batches")
		t.Logf("%s: %d committed records, and %d of killed transactions", name, len(want), len(all)-len(want))
	}
	require.Positive(t, aborted, "no kill has hit a transaction")
	laptop.Stop()
	source.Stop()
}

func (c cluster) inTransaction(topic string) bool {
	ends, err := c.admin.ListEndOffsets(limited(c.t), topic)
	stable, err2 := c.admin.ListCommittedOffsets(limited(c.t), topic)
	for n, end := range ends[topic] {
		if stable[topic][n].Offset < end.Offset {
			return true
		}
	}
	return err != nil || err2 != nil
}

func rawBatches(t *testing.T, path string) (all []string) {
	log, err := seglog.Open(path, seglog.Options{ReadOnly: true})
	require.NoError(t, err)
	defer log.Close()
	for b, err := range log.Batches(t.Context(), seglog.FromStart, nil) {
		require.NoError(t, err)
		all = append(all, string(b.Bytes()))
	}
	return all
}
