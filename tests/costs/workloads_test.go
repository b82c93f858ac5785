package costs_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// The limits leave room for background tasks, whose share of the work varies. An open segment may have four mappings and
// three descriptors, and the writer's mapping up to 4 MiB. A log that is often synced also maps its durable end.
// The columns are those of counts:
// mappings, resident KiB, heap KiB, descriptors, fsyncs, written KiB, KiB of epochs, KiB of own files, idle CPU ms.
var workloads = []workload{
	{"append", appendAndSync, counts{30, 1024, 1024, 32, 2200, 64, 4, 16, 20}},
	{"follow", follow, counts{8, 5000, 2048, 12, 950, 48, 4, 24, 20}},
	{"gets", gets, counts{130, 43_000, 1024, 130, 450, 160, 4, 24, 20}},
	{"scans", scans, counts{16, 12_000, 1024, 12, 4, 4, 4, 16, 20}},
	{"pages", pages, counts{16, 12_000, 1024, 12, 4, 4, 4, 16, 20}},
	{"served consumer", servedConsumer, counts{8, 5000, 8192, 12, 20, 16, 4, 24, 20}},
	{"many groups", manyGroups, counts{160, 1024, 4096, 165, 1600, 450, 4, 350, 20}},
	{"many partitions", manyPartitions, counts{410, 1024, 4096, 620, 3000, 1400, 4, 1400, 20}},
	{"truncations", truncations, counts{4, 1024, 1024, 6, 2300, 520, 400, 36, 20}},
	{"transactions", transactions, counts{14, 1024, 1024, 20, 1500, 48, 4, 32, 20}},
	{"idle", idle, counts{48, 1024, 2048, 72, 60, 48, 4, 140, 20}},
}

// A KiB for each record, so that counts of records are sizes too.
var value = make([]byte, 1000)

func (m *meter) openLog(t *testing.T, opts seglog.Options) *seglog.Log {
	opts.FS = m.disk
	return testkit.OpenLog(t, filepath.Join(m.dir, "orders-0"), opts)
}

func (m *meter) openNode(t *testing.T) (*embedded.Node, *seglog.Log) {
	node, err := embedded.Open(m.dir, func(o *embedded.Options) { o.Dir.FS = m.disk })
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	orders, err := node.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	return node, orders
}

func put(t *testing.T, l *seglog.Log, batches, size int) {
	records := make([]seglog.Record, size)
	for i := range records {
		records[i] = seglog.Record{Key: []byte("key"), Value: value}
	}
	for range batches {
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
}

// longLog has 4 MiB for each unit of size, in segments of 8 MiB. Gets have mapped each segment.
func (m *meter) longLog(t *testing.T, size int) *seglog.Log {
	opts := seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 8 << 20}
	l := m.openLog(t, opts)
	put(t, l, 1000*size, 4)
	testkit.CloseLog(t, l)
	l = m.openLog(t, opts)
	for _, s := range testkit.Segments(t, l) {
		for range 2 {
			_, err := l.Get(s.BaseOffset)
			require.NoError(t, err)
		}
	}
	m.restart()
	return l
}

func newConsumer(t *testing.T, node *embedded.Node, group string) *consumer.Consumer {
	c, err := node.NewConsumer(group)
	require.NoError(t, err)
	require.NoError(t, c.Assign(t.Context(), offsetslog.TopicPartition{Topic: "orders"}))
	return c
}

func poll(t *testing.T, c *consumer.Consumer, records int) {
	for records > 0 {
		batches, err := c.Poll(t.Context())
		require.NoError(t, err)
		for _, b := range batches {
			records -= len(b.Records)
		}
	}
	require.Zero(t, records)
}

// 2,000 synced appends, with a roll after each 250.
func appendAndSync(t *testing.T, m *meter, size int) {
	put(t, m.openLog(t, seglog.Options{Sync: seglog.SyncAlways, SegmentBytes: 256 << 10}), 200*size, 1)
}

// A consumer follows a segment while that grows to 16 MiB.
func follow(t *testing.T, m *meter, size int) {
	node, orders := m.openNode(t)
	c := newConsumer(t, node, "billing")
	for range 80 * size {
		put(t, orders, 1, 20)
		poll(t, c, 20)
	}
}

// Gets all over 40 MiB in 40 segments, while a further one grows.
func gets(t *testing.T, m *meter, size int) {
	l := m.openLog(t, seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 1 << 20})
	for range 100 * size {
		put(t, l, 10, 4)
		end := l.Offsets().End
		for _, offset := range []int64{end - 1, end - 2, rand.Int64N(end), rand.Int64N(end), rand.Int64N(end)} {
			_, err := l.Get(offset)
			require.NoError(t, err)
		}
	}
	require.NoError(t, l.Sync())
}

// Each kind of scan reads 40 MiB.
func scans(t *testing.T, m *meter, size int) {
	l, want := m.longLog(t, size), 4000*size
	n := 0
	for _, err := range l.Records(t.Context(), 0, nil) {
		require.NoError(t, err)
		n++
	}
	for _, err := range l.RecordsBackward(t.Context(), 0, nil) {
		require.NoError(t, err)
		n++
	}
	count, err := l.Count(t.Context(), 0, nil)
	require.NoError(t, err)
	erased, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("key")}, DryRun: true})
	require.NoError(t, err)
	require.Equal(t, []int{2 * want, want, want}, []int{n, int(count), int(erased.Records)})
}

// A program reads 40 MiB in pages of 50 records, forwards and then backwards.
func pages(t *testing.T, m *meter, size int) {
	l, end := m.longLog(t, size), int64(4000*size)
	for from := int64(0); from < end; {
		for r, err := range l.Records(t.Context(), from, nil) {
			require.NoError(t, err)
			from = r.Offset + 1
			if from%50 == 0 {
				break
			}
		}
	}
	for to := end; to > 0; {
		c := l.Cursor(nil)
		require.True(t, c.SeekBefore(t.Context(), to))
		for range 49 {
			require.True(t, c.Prev(t.Context()))
		}
		to = c.Record().Offset
		require.NoError(t, c.Close())
	}
}

// A Kafka client reads 40 MiB.
func servedConsumer(t *testing.T, m *meter, size int) {
	b := servertest.New(t, servertest.WithDir(m.dir), servertest.WithTopic("orders", 1),
		servertest.WithOptions(func(_ *server.Options, o *seglog.DirOptions) { o.FS = m.disk }))
	orders, err := b.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	put(t, orders, 1000*size, 4)
	m.restart()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumeTopics("orders"))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	for left := 4000 * size; left > 0; {
		fetches := client.PollFetches(t.Context())
		require.NoError(t, fetches.Err())
		left -= fetches.NumRecords()
	}
}

// 300 groups commit one record, and then poll in vain.
func manyGroups(t *testing.T, m *meter, size int) {
	node, orders := m.openNode(t)
	put(t, orders, 1, 1)
	var all []*consumer.Consumer
	for i := range 30 * size {
		c, err := node.NewConsumer(fmt.Sprint("group-", i), func(o *consumer.Options) { o.AutoCommitInterval = 10 * time.Millisecond })
		require.NoError(t, err)
		require.NoError(t, c.Assign(t.Context(), offsetslog.TopicPartition{Topic: "orders"}))
		poll(t, c, 1)
		require.NoError(t, c.CommitSync(t.Context(), nil))
		all = append(all, c)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	pollInVain(ctx, all)()
	for _, c := range all {
		require.NoError(t, c.Close())
	}
}

// pollInVain lets each consumer wait for records until ctx ends. The result waits for that.
func pollInVain(ctx context.Context, all []*consumer.Consumer) (wait func()) {
	var polls sync.WaitGroup
	for _, c := range all {
		polls.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.Poll(ctx) // there are no records
			}
		})
	}
	return polls.Wait
}

// 200 topics get one record each.
func manyPartitions(t *testing.T, m *meter, size int) {
	node, _ := m.openNode(t)
	for i := range 20 * size {
		l, err := node.Dir().EnsurePartition(fmt.Sprint("topic-", i), 0)
		require.NoError(t, err)
		put(t, l, 1, 1)
	}
}

// 300 truncations, each after two batches and two gets.
func truncations(t *testing.T, m *meter, size int) {
	l := m.openLog(t, seglog.Options{Sync: seglog.SyncAlways})
	for range 30 * size {
		put(t, l, 2, 2)
		end := l.Offsets().End
		for _, offset := range []int64{end - 1, end - 3} {
			_, err := l.Get(offset)
			require.NoError(t, err)
		}
		require.NoError(t, l.TruncateTo(end-2))
	}
}

// 300 transactions, of which every third is aborted.
func transactions(t *testing.T, m *meter, size int) {
	node, _ := m.openNode(t)
	producer, err := node.Transactions().Init(t.Context(), "teller", time.Minute)
	require.NoError(t, err)
	for i := range 30 * size {
		tx, err := producer.Begin(t.Context())
		require.NoError(t, err)
		_, err = tx.Append(t.Context(), "orders", 0, seglog.Record{Value: value})
		require.NoError(t, err)
		if i%3 == 0 {
			require.NoError(t, tx.Abort(t.Context()))
		} else {
			require.NoError(t, tx.Commit(t.Context()))
		}
	}
}

// 20 consumers wait for records, and so do 20 iterations.
func idle(t *testing.T, m *meter, size int) {
	node, orders := m.openNode(t)
	put(t, orders, 1, 1)
	var all []*consumer.Consumer
	var iterations sync.WaitGroup
	for i := range 2 * size {
		c := newConsumer(t, node, fmt.Sprint("group-", i))
		poll(t, c, 1)
		require.NoError(t, c.CommitSync(t.Context(), nil))
		all = append(all, c)
		iterations.Go(func() {
			for range orders.Records(t.Context(), 0, &seglog.IterOptions{Follow: true, Isolation: seglog.ReadCommitted}) {
			}
		})
	}
	t.Cleanup(iterations.Wait)
	t.Cleanup(pollInVain(t.Context(), all))
	m.restart()
	time.Sleep(time.Second) // this wait is the workload
}
