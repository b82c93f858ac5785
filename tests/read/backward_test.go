package read_test

import (
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// corruptMarker stands for a *CorruptionError in the result of yielded.
const corruptMarker = -1

// yielded returns the offsets of an iteration, and any error other than damage. It calls `first`, if not nil,
// after the first record.
func yielded(records iter.Seq2[seglog.Record, error], first func()) (offsets []int64, _ error) {
	for r, err := range records {
		if errors.Is(err, seglog.ErrCorrupt) {
			r.Offset = corruptMarker
		} else if err != nil {
			return offsets, err
		}
		offsets = append(offsets, r.Offset)
		if len(offsets) == 1 && first != nil {
			first()
		}
	}
	return offsets, nil
}

func requireBackwardMatchesForward(t *testing.T, l *seglog.Log, from int64, opts seglog.IterOptions) []int64 {
	t.Helper()
	want, err := yielded(l.Records(t.Context(), from, &opts), nil)
	require.NoError(t, err)
	slices.Reverse(want)
	got, err := yielded(l.RecordsBackward(t.Context(), from, &opts), nil)
	require.NoError(t, err)
	require.Equal(t, want, got, "from %d, %+v", from, opts)
	return got
}

// thousandRecords opens a log of ten batches.
func thousandRecords(t *testing.T) *seglog.Log {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for range 10 {
		_, err := l.Append(testkit.Many(100, 1), nil)
		require.NoError(t, err)
	}
	return l
}

func TestRecordsBackwardIsTheReverseOfRecords(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 4096, StartOffset: 7})
	require.Empty(t, requireBackwardMatchesForward(t, l, seglog.FromStart, seglog.IterOptions{}))
	p := testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	for i := range 60 {
		p.Send(1 + random.IntN(40))
		testkit.Plain(t, l, 3)
		p.End([]seglog.TransactionResult{seglog.Commit, seglog.Abort}[i%2])
	}
	p.Send(5) // stays open
	end := l.Offsets().End
	for _, isolation := range []seglog.Isolation{0, seglog.ReadCommitted, seglog.ReadLogEnd} {
		require.NotEmpty(t, requireBackwardMatchesForward(t, l, seglog.FromStart, seglog.IterOptions{Isolation: isolation}))
		for i := range 30 {
			opts := seglog.IterOptions{Isolation: isolation, To: random.Int64N(2 * end), Control: i%2 == 0}
			requireBackwardMatchesForward(t, l, 7+random.Int64N(end-6), opts)
		}
	}
	_, err := yielded(l.RecordsBackward(t.Context(), 6, nil), nil)
	require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	_, err = yielded(l.RecordsBackward(t.Context(), 7, &seglog.IterOptions{Follow: true}), nil)
	require.ErrorIs(t, err, seglog.ErrOption)
}

func TestRecordsBackwardReportsACorruptBatchOnceAndInOrder(t *testing.T) {
	for damaged := range 10 {
		l := thousandRecords(t)
		testkit.Roll(t, l)
		require.NoError(t, l.Close())
		testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
			b[len(b)/10*damaged+100] ^= 1
			return b
		})
		l = testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
		all := requireBackwardMatchesForward(t, l, 0, seglog.IterOptions{SkipDamaged: true})
		require.Len(t, all, 901)
		got, err := yielded(l.RecordsBackward(t.Context(), 0, nil), nil)
		require.NoError(t, err)
		require.Equal(t, all[:slices.Index(all, corruptMarker)+1], got)
	}
}

func TestRecordsBackwardDetectsChangesToTheLog(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	defer cancel()
	for name, c := range map[string]struct {
		ctx     context.Context
		from    int64
		change  func(*seglog.Log)
		records int
		err     error
	}{
		"append":               {t.Context(), 0, func(l *seglog.Log) { testkit.Plain(t, l, 1) }, 1000, nil},
		"retention from start": {t.Context(), seglog.FromStart, func(l *seglog.Log) { testkit.DeleteBefore(t, l, 450) }, 550, nil},
		"retention":            {t.Context(), 0, func(l *seglog.Log) { testkit.DeleteBefore(t, l, 450) }, 550, seglog.ErrOffsetOutOfRange},
		"truncation":           {t.Context(), 0, func(l *seglog.Log) { l.TruncateTo(900) }, 1, seglog.ErrTruncated},
		"close":                {t.Context(), 0, func(l *seglog.Log) { l.Close() }, 1, seglog.ErrClosed},
		"cancel":               {canceled, 0, func(*seglog.Log) { cancel() }, 1, context.Canceled},
	} {
		l := thousandRecords(t)
		got, err := yielded(l.RecordsBackward(c.ctx, c.from, nil), func() { c.change(l) })
		require.ErrorIs(t, err, c.err, name)
		require.Len(t, got, c.records, name)
	}
}

func TestRecordsBackwardUsesBoundedMemoryForLargeRecords(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for range 64 {
		testkit.AppendEach(t, l, seglog.Record{Value: make([]byte, 900<<10)})
	}
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := heap()
	got, err := yielded(l.RecordsBackward(t.Context(), 0, nil), func() { require.Less(t, heap()-before, int64(16<<20)) })
	require.NoError(t, err)
	slices.Reverse(got)
	require.Equal(t, testkit.Span(0, 63), got)
}

func TestRecordsThatAreReadBackwardsDoNotOverlap(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	_, err := l.Append(append(testkit.Many(100, 1), seglog.Record{Key: []byte{}}, seglog.Record{Value: []byte{}}), nil)
	require.NoError(t, err)
	var kept []seglog.Record
	for range 2 { // the second iteration reuses the buffers of the first
		for r, err := range l.RecordsBackward(t.Context(), seglog.FromStart, nil) {
			require.NoError(t, err)
			require.Equal(t, len(r.Key)+len(r.Value), cap(r.Key)+cap(r.Value), "an append must not reach another record")
			kept = append(kept, r)
		}
	}
	want := testkit.ReadAll(t, l, 0)
	slices.Reverse(want)
	require.Equal(t, slices.Concat(want, want), kept)
}
