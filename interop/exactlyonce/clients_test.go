package exactlyonce

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
)

func TestFranzGoSuite(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", "--set=group.consumer.heartbeat.interval.ms=200")
	suite := interop.StartFranzSuite(t, s.Addr, interop.Size(10_000, 500_000), "-test.run=Txn|Transact")
	require.Zero(t, suite.Wait())
	require.Contains(t, suite.Output(), "--- PASS: TestTxnEtl/")
	require.NotContains(t, suite.Output(), "--- SKIP: TestTxnEtl/")
	t.Log(strings.Join(regexp.MustCompile(`--- .*`).FindAllString(suite.Output(), -1), "\n"))
	s.Stop()
}

func TestStreamsCountsEachWordOnce(t *testing.T) {
	t.Parallel()
	s, client := startServer(t, "words", "counts")
	state, want, total := t.TempDir(), map[string]int{}, 0
	var app *interop.Process
	feed := func() {
		var records []*kgo.Record
		for i := range 200 {
			word := fmt.Sprint("w", i%7)
			want[word]++
			records = append(records, &kgo.Record{Topic: "words", Partition: int32(i % partitions), Value: []byte(word)})
		}
		require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
		total += len(records)
	}
	count := func(isolation seglog.Isolation) int { return len(stored(t, s.LogDir, "counts", isolation)) }
	// awaitWork returns when something new is committed, and more output is on its way.
	awaitWork := func() {
		before := count(seglog.ReadCommitted)
		feed()
		app.Await("a commit", func() bool { return count(seglog.ReadCommitted) > before })
		before = count(seglog.ReadUncommitted)
		feed()
		app.Await("more output", func() bool { return count(seglog.ReadUncommitted) > before })
	}
	app = interop.StartJava(t, "CountOnce", s.Addr, state)
	for range interop.Size(1, 4) {
		awaitWork()
		app.Kill()
		app = interop.StartJava(t, "CountOnce", s.Addr, state)
		awaitWork()
		s.Kill()
		s.Start()
	}
	app.Await("all counts", func() bool { return count(seglog.ReadCommitted) >= total })
	got := map[string]int{}
	for _, line := range stored(t, s.LogDir, "counts", seglog.ReadCommitted) {
		word, _, _ := strings.Cut(line, " ")
		got[word]++
		require.Equal(t, fmt.Sprint(word, " ", got[word]), line)
	}
	require.Equal(t, want, got)
	t.Logf("%d words, %d aborted counts", total, count(seglog.ReadUncommitted)-total)
}

func TestTransactionalMessageCopier(t *testing.T) {
	t.Parallel()
	s, client := startServer(t, "in")
	createTopics(t, client, 1, "out")
	var want []string
	var records []*kgo.Record
	for i := range interop.Size(5_000, 50_000) {
		want = append(want, fmt.Sprint(i))
		records = append(records, &kgo.Record{Topic: "in", Value: []byte(want[i])})
	}
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
	start := func() *interop.Process {
		return interop.StartJava(t, "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", s.Addr,
			"--input-topic", "in", "--input-partition", "0", "--output-topic", "out", "--consumer-group", "copy",
			"--transactional-id", "copier", "--transaction-size", "250", "--enable-random-aborts",
			"--transaction-timeout", fmt.Sprint(interop.Size(60_000, 20_000)))
	}
	copier := start()
	awaitCopied := func(n int) { copier.Await("copies", func() bool { return committed(t, client, "copy", "in") >= n }) }
	awaitCopied(len(want) / 10)
	copier.Kill()
	// The copier asks for stable offsets before it fences its predecessor, and would wait
	// for that one's timeout. The long form lets it wait.
	if interop.Size(0, 1) == 0 {
		_, _, err := connect(t, s.Addr, kgo.TransactionalID("copier")).ProducerID(t.Context())
		require.NoError(t, err)
	}
	copier = start()
	awaitCopied(len(want) / 2)
	s.Kill()
	s.Start()
	awaitCopied(len(want))
	s.Stop()
	require.Equal(t, want, stored(t, s.LogDir, "out", seglog.ReadCommitted))
}

func TestKafkaTransactionsTool(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	dir := must(seglog.OpenDir(path, seglog.DirOptions{}))
	old := []seglog.Record{{Value: []byte("hanging"), Timestamp: time.Now().Add(-time.Hour).UnixMilli()}}
	must(must(dir.EnsurePartition("t", 0)).Append(old, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 4711, Transactional: true}}))
	require.NoError(t, dir.Close())
	s, tools := interop.StartServer(t, path), interop.StartTools(t)
	tool := func(args ...string) string {
		return tools.Run("TransactionsCommand", append([]string{"--bootstrap-server", s.Addr}, args...)...)
	}
	p := connect(t, s.Addr, kgo.TransactionalID("live"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, p.BeginTransaction())
	require.NoError(t, p.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("live")}).FirstErr())

	require.Regexp(t, `live\s+1\s+\d+\s+Ongoing`, tool("list"))
	require.Regexp(t, `live\s+\d+\s+0\s+Ongoing\s+600000\s.*t-0`, tool("describe", "--transactional-id", "live"))
	require.Regexp(t, `(?m)^4711\s`, tool("describe-producers", "--topic", "t", "--partition", "0"))
	require.Regexp(t, `(?m)^t\s+0\s+4711\s`, tool("find-hanging", "--broker-id", "1"))
	tool("abort", "--topic", "t", "--partition", "0", "--start-offset", "0")
	require.NotContains(t, tool("find-hanging", "--broker-id", "1"), "4711")
	require.NoError(t, p.EndTransaction(t.Context(), kgo.TryCommit))
	s.Stop()
	require.Equal(t, []string{"live"}, stored(t, path, "t", seglog.ReadCommitted))
}
