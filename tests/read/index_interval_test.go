package read_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// requireInterval checks that exactly those batches have an entry that begin more than the interval after the
// previous entry, and that the time index has the largest timestamp up to each of them.
func requireInterval(t *testing.T, dir string, interval int) {
	t.Helper()
	total := 0
	for _, base := range testkit.Bases(t, testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})) {
		data := testkit.ReadFile(t, testkit.SegmentFile(dir, base, ".log"))
		times := testkit.TimeEntries(t, dir, base)
		want, last := []testkit.IndexEntry{}, 0
		var newest testkit.TimeEntry
		for _, position := range startsOf(t, data) {
			b, err := record.Parse(data[position:])
			require.NoError(t, err)
			if b.MaxTimestamp() > newest.Timestamp {
				newest = testkit.TimeEntry{Timestamp: b.MaxTimestamp(), Offset: b.LastOffset()}
			}
			if position-last > interval {
				want = append(want, testkit.IndexEntry{Offset: b.LastOffset(), Position: int64(position)})
				last = position
				require.Contains(t, times, newest)
			}
		}
		require.Equal(t, want, testkit.IndexEntries(t, dir, base), "segment %d", base)
		total += len(want)
	}
	require.Greater(t, total, 3)
	testkit.RequireSound(t, dir)
}

// indexedLog is a log that a test writes in steps of about 3 kB.
type indexedLog struct {
	*seglog.Log
	t      *testing.T
	opts   seglog.Options
	random *rand.Rand
}

func (l *indexedLog) record(offset int64) seglog.Record {
	key := fmt.Append(nil, l.random.IntN(400))
	return seglog.Record{Offset: offset, Timestamp: 1000 + offset + l.random.Int64N(9), Key: key, Value: make([]byte, l.random.IntN(220))}
}

func (l *indexedLog) fill(afterStep func()) {
	for range 20 {
		for range 10 {
			end := l.Offsets().End
			_, err := l.Append([]seglog.Record{l.record(end), l.record(end + 1)}, nil)
			require.NoError(l.t, err)
		}
		afterStep()
	}
}

func (l *indexedLog) must(_ any, err error) { require.NoError(l.t, err) }

func (l *indexedLog) open(dir string) { l.Log = testkit.OpenLog(l.t, dir, l.opts) }

func (l *indexedLog) fillAndClose() {
	l.fill(func() {})
	testkit.Roll(l.t, l.Log)
	testkit.CloseLog(l.t, l.Log)
}

func (l *indexedLog) fillAndDamage() {
	l.fillAndClose()
	testkit.Edit(l.t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
		b[startsOf(l.t, b)[150]+record.HeaderSize] ^= 1
		return b
	})
}

var segmentWriters = map[string]func(l *indexedLog){
	"append": func(l *indexedLog) { l.fill(func() {}) },
	"reopen": func(l *indexedLog) { l.fill(func() { l.Log = testkit.Reopen(l.t, l.Log, l.opts) }) },
	"kill":   func(l *indexedLog) { l.fill(func() { l.open(testkit.Crash(l.t, l.Log)) }) },
	"truncate": func(l *indexedLog) {
		l.fill(func() { require.NoError(l.t, l.TruncateTo(l.Offsets().End-2)) })
	},
	"truncate within a batch": func(l *indexedLog) {
		l.fill(func() { require.NoError(l.t, l.TruncateTo(l.Offsets().End-3)) })
	},
	"replicate": func(l *indexedLog) {
		for range 8 {
			var set []byte
			for _, offset := range testkit.Span(l.Offsets().End, l.Offsets().End+l.random.Int64N(120)) {
				set = append(set, testkit.BatchAt(l.t, record.BuilderOptions{BaseOffset: offset}, l.record(offset))...)
			}
			l.must(l.AppendReplicated(set, nil))
		}
	},
	"compact": func(l *indexedLog) {
		l.fill(func() { testkit.Compact(l.t, l.Log, &seglog.CompactOptions{Active: true}) })
	},
	"compact with indexes that just fit": func(l *indexedLog) {
		l.fillAndClose()
		l.opts.SegmentIndexBytes = 12 * (len(testkit.IndexEntries(l.t, l.Dir(), 0)) + 2)
		l.open(l.Dir())
		testkit.Compact(l.t, l.Log, nil)
	},
	"pack": func(l *indexedLog) {
		l.fill(func() {})
		l.must(l.Pack(l.t.Context(), &seglog.PackOptions{Active: true, BatchBytes: 1500}))
	},
	"rebuild": func(l *indexedLog) {
		l.fillAndClose()
		require.NoError(l.t, os.Remove(testkit.SegmentFile(l.Dir(), 0, ".index")))
		l.open(l.Dir())
		l.must(l.Get(7))
	},
	"reindex": func(l *indexedLog) {
		l.fillAndClose()
		l.must(seglog.Reindex(l.t.Context(), l.Dir(), seglog.ReindexOptions{IndexIntervalBytes: l.opts.IndexIntervalBytes}))
	},
	"repair": func(l *indexedLog) {
		l.fillAndDamage()
		l.must(seglog.Repair(l.t.Context(), l.Dir(), seglog.RepairOptions{Apply: true, IndexIntervalBytes: l.opts.IndexIntervalBytes}))
	},
	"recover into a new log": func(l *indexedLog) {
		l.fillAndDamage()
		to := filepath.Join(l.t.TempDir(), "new")
		l.must(seglog.Recover(l.t.Context(), l.Dir(), to, seglog.RecoverOptions{IndexIntervalBytes: l.opts.IndexIntervalBytes}))
		l.open(to)
	},
	"restore": func(l *indexedLog) {
		l.opts.IndexIntervalBytes = segment.DefaultIndexIntervalBytes // a single log does not record its interval
		store, err := remote.NewDirectory(l.t.TempDir(), nil)
		require.NoError(l.t, err)
		l.Log = testkit.OpenLog(l.t, l.t.TempDir(), seglog.Options{Remote: seglog.RemoteOptions{Store: store}})
		l.fillAndClose()
		to := l.t.TempDir()
		l.must(seglog.RestoreFrom(l.t.Context(), store, to, seglog.RestoreFromOptions{}))
		l.open(to)
		l.must(l.Get(7))
	},
	"resume a File": func(l *indexedLog) {
		dir := l.t.TempDir()
		testkit.WriteLog(l.t, dir, 0)
		for step := range slices.Chunk(testkit.Span(0, 199), 20) {
			f, err := segment.ResumeFile(testkit.SegmentFile(dir, 0, ".log"), &segment.FileOptions{IndexIntervalBytes: int64(l.opts.IndexIntervalBytes)})
			require.NoError(l.t, err)
			for _, offset := range step {
				l.must(f.Append(l.record(offset)))
			}
			require.NoError(l.t, f.Close())
		}
		l.Log = testkit.OpenLog(l.t, dir, seglog.Options{ReadOnly: true})
	},
}

func TestEveryWriterOfSegmentsKeepsTheIndexInterval(t *testing.T) {
	for name, write := range segmentWriters {
		for _, interval := range []int{1, 700, 4096} {
			t.Run(fmt.Sprint(name, "/", interval), func(t *testing.T) {
				l := &indexedLog{t: t, opts: testkit.Compacted, random: rand.New(rand.NewPCG(1, 2))}
				l.opts.IndexIntervalBytes, l.opts.AheadBytes = interval, -1
				l.open(t.TempDir())
				write(l)
				require.NoError(t, l.Close())
				requireInterval(t, l.Dir(), l.opts.IndexIntervalBytes)
			})
		}
	}
}

func TestCompactionSpreadsTheEntriesOfASmallIndexOverTheSegment(t *testing.T) {
	l := &indexedLog{t: t, opts: testkit.Compacted, random: rand.New(rand.NewPCG(1, 2))}
	l.open(t.TempDir())
	l.fillAndClose()
	l.opts.SegmentIndexBytes, l.opts.IndexIntervalBytes = 10*12, 100
	l.open(l.Dir())
	testkit.Compact(t, l.Log, nil)
	require.NoError(t, l.Close())
	requireInterval(t, l.Dir(), int(testkit.FileSize(t, testkit.SegmentFile(l.Dir(), 0, ".log"))/10))
}

func TestASetWithMoreBatchesThanTheIndexHoldsIsAppended(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{IndexIntervalBytes: 1, SegmentIndexBytes: 60})
	for offsets := range slices.Chunk(testkit.Span(0, 39), 20) {
		var set []byte
		for _, offset := range offsets {
			set = append(set, testkit.PlainBatch(t, offset, offset)...)
		}
		_, err := l.AppendReplicated(set, nil)
		require.NoError(t, err)
	}
	require.Equal(t, []int64{0, 20}, testkit.Bases(t, l))
	requireEveryTimeFound(t, l, testkit.Span(0, 39))
}
