package costs_test

import (
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/server/servertest"
	"github.com/seglog/seglog/table"
)

// A longLived program opens its logs below dir, and returns two steps. The first appends the record n and rolls, and the
// second reads up to that record.
type longLived func(t *testing.T, dir string) (write, read step)

type step func(n int64)

// The heap may grow by this much for each segment and open log, and by heapNoise in all.
const heapPerSegment, heapNoise = 5 << 10, 256 << 10

func TestTheHeapOfALongLivedProgramGrowsOnlyWithItsSegments(t *testing.T) {
	effort.Slow(t)
	if *saveTo != "" {
		t.Skip("these counts are not compared with those of a release")
	}
	type program struct {
		name string
		logs int64 // that keep each segment; 0 if retention removes them
		open longLived
	}
	programs := []program{
		{"writer", 1, beside(false, func(*testing.T, *seglog.Log) step { return func(int64) {} })},
		{"transactions", 1, transacting},
		{"read-only Dir", 2, readOnlyDir},
		{"consumer", 1, consuming(false)},
		{"consumer of a read-only Dir", 2, consuming(true)},
		{"served consumer", 1, serving},
		{"shipping writer", 2, shipping(false)},
		{"tiered writer", 2, shipping(true)},
		{"follower under retention", 0, underRetention},
		{"table under compaction", 0, underCompaction},
	}
	for name, read := range map[string]reader{"get": getting, "key index": byKey, "range": byTime, "cursor": stepping, "iteration": following, "table": tabling} {
		programs = append(programs, program{name, 1, beside(false, read)}, program{name + " of a read-only Log", 2, beside(true, read)})
	}
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			before := reachableHeap()
			write, read := p.open(t, filepath.Join(t.TempDir(), "orders-0"))
			rollsPerRead := effort.Size[int64](20, 1) // a refresh lists all segments
			var at100 int64
			for n := range int64(1000) {
				if write(n); (n+1)%rollsPerRead == 0 {
					read(n)
				}
				if n == 99 {
					at100 = settledHeap() - before
				}
			}
			at1000 := settledHeap() - before
			t.Logf("%d KiB after 100 rolls, and %d KiB after 1,000", at100>>10, at1000>>10)
			assert.LessOrEqual(t, at1000-at100, 900*p.logs*heapPerSegment+heapNoise)
		})
	}
}

// settledHeap takes several samples, because a task in the background may be running.
func settledHeap() int64 { return min(reachableHeap(), reachableHeap(), reachableHeap()) }

var unsynced = seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1}

func numbered(n int64) seglog.Record {
	return seglog.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("key"), Value: fmt.Append(nil, n)}
}

func roller(t *testing.T, w *seglog.Log) step {
	return func(n int64) {
		testkit.AppendEach(t, w, numbered(n))
		testkit.Roll(t, w)
	}
}

// A reader returns a step that reads l up to the record n.
type reader func(t *testing.T, l *seglog.Log) step

// beside reads the writer's own log, or a read-only one.
func beside(readOnly bool, read reader) longLived {
	return func(t *testing.T, dir string) (_, _ step) {
		opts := unsynced
		opts.KeyIndex = true
		w := testkit.OpenLog(t, dir, opts)
		l := w
		if readOnly {
			l = testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, KeyIndex: true})
		}
		next := read(t, l)
		return roller(t, w), func(n int64) {
			if readOnly {
				require.NoError(t, l.Refresh())
			}
			next(n)
		}
	}
}

func getting(t *testing.T, l *seglog.Log) step {
	return func(n int64) {
		for _, offset := range []int64{n, n, n / 2} {
			_, err := l.Get(offset)
			require.NoError(t, err)
		}
	}
}

func byKey(t *testing.T, l *seglog.Log) step {
	return func(n int64) {
		r, _, err := l.LatestByKey(t.Context(), []byte("key"))
		require.NoError(t, err)
		require.Equal(t, n, r.Offset)
	}
}

func byTime(t *testing.T, l *seglog.Log) step {
	return func(n int64) {
		r, _, err := l.RecordForTime(0)
		require.NoError(t, err)
		count, err := l.Count(t.Context(), max(0, n-3), &seglog.IterOptions{Since: time.UnixMilli(r.Timestamp)})
		require.NoError(t, err)
		require.Positive(t, count)
	}
}

func stepping(t *testing.T, l *seglog.Log) step {
	c := l.Cursor(nil)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return func(n int64) {
		for more := true; more; more = c.Record().Offset < n {
			require.True(t, c.Next(t.Context()), "%v", c.Err())
		}
	}
}

func following(t *testing.T, l *seglog.Log) step {
	offsets := make(chan int64, 1000)
	var loop sync.WaitGroup
	t.Cleanup(loop.Wait)
	loop.Go(func() {
		defer close(offsets)
		for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Follow: true}) {
			if err == nil {
				offsets <- r.Offset
			}
		}
	})
	return func(n int64) {
		for offset := range offsets {
			if offset == n {
				return
			}
		}
		t.Fatal("the iteration has ended")
	}
}

func tabling(t *testing.T, l *seglog.Log) step {
	latest, err := table.Open(t.Context(), l, table.JSON[int64](), &table.Options{Interval: time.Hour}) // a running refresh would be counted
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, latest.Close()) })
	return func(n int64) {
		require.NoError(t, latest.CatchUp(t.Context()))
		got, _, err := latest.Get("key")
		require.NoError(t, err)
		require.Equal(t, n, got)
	}
}

func underRetention(t *testing.T, dir string) (_, _ step) {
	w := testkit.OpenLog(t, dir, unsynced)
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	next := following(t, l)
	return roller(t, w), func(n int64) {
		require.NoError(t, l.Refresh())
		next(n)
		testkit.DeleteBefore(t, w, max(0, n-10))
	}
}

func underCompaction(t *testing.T, dir string) (_, _ step) {
	w := testkit.OpenLog(t, dir, testkit.Compacted)
	own, other := tabling(t, w), tabling(t, testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}))
	return roller(t, w), func(n int64) {
		if n%10 == 9 {
			testkit.Compact(t, w, nil)
		}
		own(n)
		other(n)
	}
}

func openUnsynced(t *testing.T, dir string) (*embedded.Node, *seglog.Log) {
	node, err := embedded.Open(dir, func(o *embedded.Options) { o.Dir.Log.Sync = seglog.SyncNever })
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	orders, err := node.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	return node, orders
}

// Every third transaction is aborted.
func transacting(t *testing.T, dir string) (_, _ step) {
	node, orders := openUnsynced(t, filepath.Dir(dir))
	producer, err := node.Transactions().Init(t.Context(), "teller", time.Minute)
	require.NoError(t, err)
	return func(n int64) {
		tx, err := producer.Begin(t.Context())
		require.NoError(t, err)
		at, err := tx.Append(t.Context(), "orders", 0, numbered(n))
		require.NoError(t, err)
		end, want := tx.Commit, error(nil)
		if n%3 == 0 {
			end, want = tx.Abort, seglog.ErrAborted
		}
		require.NoError(t, end(t.Context()))
		testkit.Roll(t, orders)
		_, err = orders.Get(at.BaseOffset)
		require.ErrorIs(t, err, want)
	}, func(int64) {}
}

func readOnlyDir(t *testing.T, dir string) (_, _ step) {
	_, orders := openUnsynced(t, filepath.Dir(dir))
	other := testkit.OpenDir(t, filepath.Dir(dir), seglog.DirOptions{ReadOnly: true})
	l, err := other.Partition("orders", 0)
	require.NoError(t, err)
	next := stepping(t, l)
	return roller(t, orders), func(n int64) {
		require.NoError(t, other.Refresh())
		require.NoError(t, l.Refresh())
		next(n)
	}
}

func consuming(readOnly bool) longLived {
	return func(t *testing.T, dir string) (_, _ step) {
		node, orders := openUnsynced(t, filepath.Dir(dir))
		source, opts := node.Dir(), consumer.AppOptions("billing", node.Groups())
		if readOnly {
			own, _ := openUnsynced(t, t.TempDir())
			source, opts = testkit.OpenDir(t, filepath.Dir(dir), seglog.DirOptions{ReadOnly: true}), consumer.AppOptions("billing", own.Groups())
			opts.RefreshInterval = time.Millisecond
		}
		c, err := consumer.New(source, opts)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		require.NoError(t, c.Assign(t.Context(), offsetslog.TopicPartition{Topic: "orders"}))
		var polled int64
		return roller(t, orders), func(n int64) {
			poll(t, c, int(n+1-polled))
			polled = n + 1
			require.NoError(t, c.CommitSync(t.Context(), nil))
		}
	}
}

func serving(t *testing.T, dir string) (_, _ step) {
	b := servertest.New(t, servertest.WithDir(filepath.Dir(dir)), servertest.WithTopic("orders", 1))
	orders, err := b.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.ConsumeTopics("orders"))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	var polled int64
	return roller(t, orders), func(n int64) {
		for polled <= n {
			fetches := client.PollFetches(t.Context())
			require.NoError(t, fetches.Err())
			polled += int64(fetches.NumRecords())
		}
	}
}

// A tiered writer offloads its segments, and reads them from the store.
func shipping(tiered bool) longLived {
	return func(t *testing.T, dir string) (_, _ step) {
		store, err := remote.NewDirectory(t.TempDir(), nil)
		require.NoError(t, err)
		opts := unsynced
		opts.Tiered, opts.Remote = tiered, seglog.RemoteOptions{Store: store, MinInterval: time.Millisecond}
		if tiered {
			opts.LocalRetentionBytes = 1
		}
		w := testkit.OpenLog(t, dir, opts)
		read := getting(t, w)
		return roller(t, w), func(n int64) {
			if n%10 == 9 {
				require.NoError(t, w.Ship(t.Context()))
			}
			if tiered && n%20 == 19 {
				require.NoError(t, w.Offload(t.Context()))
				require.Greater(t, w.Tiers().LocalStart, n/2)
			}
			read(n)
		}
	}
}
