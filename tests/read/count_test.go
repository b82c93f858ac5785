package read_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

func countOf(t *testing.T, l *seglog.Log, from int64, opts *seglog.IterOptions) int64 {
	t.Helper()
	n, err := l.Count(t.Context(), from, opts)
	require.NoError(t, err)
	return n
}

// requireCounts compares Count with Records in random ranges, and then in the whole log.
func requireCounts(t *testing.T, l *seglog.Log, random *rand.Rand) {
	t.Helper()
	at := l.Offsets()
	for i := range 30 {
		opts := seglog.IterOptions{Isolation: seglog.Isolation(i % 3), Control: i%2 == 0, Durable: i%7 == 0}
		from := seglog.FromStart
		if i < 24 {
			from = at.Start + random.Int64N(at.End-at.Start+1)
			opts.To = seglog.Before(from + random.Int64N(at.End-from+2))
		}
		records := func() int64 {
			all, err := yielded(l.Records(t.Context(), from, &opts), nil)
			require.NoError(t, err)
			return int64(len(all))
		}
		least := records()
		count := countOf(t, l, from, &opts)
		most := least
		if opts.Durable { // a roll syncs its segment in the background, which raises the durable offset
			most = records()
		}
		require.GreaterOrEqual(t, count, least, "%s from %d, %+v", l.Dir(), from, opts)
		require.LessOrEqual(t, count, most, "%s from %d, %+v", l.Dir(), from, opts)
	}
}

func TestCountEqualsRecordsInKafkasLogs(t *testing.T) {
	for _, version := range []string{"4.3.1", "legacy"} {
		dirs, err := filepath.Glob(testkit.Kafka(version, "*-0"))
		require.NoError(t, err)
		require.NotEmpty(t, dirs)
		for _, dir := range dirs {
			requireCounts(t, testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}), rand.New(rand.NewPCG(1, 2)))
		}
	}
}

func TestCountFollowsEveryChangeOfTheLog(t *testing.T) {
	h, random := testkit.NewTxnHistory(t), rand.New(rand.NewPCG(3, 4))
	reader := testkit.OpenBeside(t, h.Log, seglog.Options{})
	check := func() {
		t.Helper()
		requireCounts(t, h.Log, random)
		require.NoError(t, reader.Refresh())
		requireCounts(t, reader, random)
	}
	for _, script := range []string{
		"d:a,b,c d:a,d |", "t1:e,f d:b t2:g | t1:h", "abort:1 d:i,j,k", "commit:2 | d:a,l,m", "clean", "d:a,n d:o,p,q", "twice", "t3:r,s d:t commit:3",
	} {
		h.Run(script)
		check()
	}
	require.NoError(t, h.Log.TruncateTo(h.Log.Offsets().End-1))
	check()
	h.Run("abort:3 d:u,v,w,x")
	check()
	require.NoError(t, h.Log.TruncateTo(h.Log.Offsets().End-2))
	h.Run("t4:y abort:4")
	check()
	testkit.DeleteBefore(t, h.Log, 12)
	check()
}

func TestCountLeavesOutErasedRecords(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	testkit.Plain(t, l, 5)
	reader := testkit.OpenBeside(t, l, seglog.Options{})
	require.EqualValues(t, 5, countOf(t, reader, 0, nil))
	_, err := l.Erase(t.Context(), &seglog.EraseOptions{Offsets: []seglog.OffsetRange{{First: 1, Next: 3}}})
	require.NoError(t, err)
	require.EqualValues(t, 3, countOf(t, l, 0, nil))
	require.EqualValues(t, 3, countOf(t, reader, 0, nil))
}

func TestCountSeesTheGapsOfReplicatedBatches(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	for _, b := range [][]byte{testkit.PlainBatch(t, 0, 2), testkit.PlainBatch(t, 5, 6), append(testkit.PlainBatch(t, 7, 8), testkit.PlainBatch(t, 10, 10)...)} {
		_, err := l.AppendReplicated(b, nil)
		require.NoError(t, err)
	}
	require.EqualValues(t, 8, countOf(t, l, 0, nil))
}

func TestCountReadsOffloadedSegments(t *testing.T) {
	opts := seglog.Options{Tiered: true, LocalRetentionBytes: 1, Remote: seglog.RemoteOptions{Store: simstore.New().Client()}}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	w := testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	for _, result := range []seglog.TransactionResult{seglog.Abort, seglog.Commit, seglog.Abort} {
		w.Send(3)
		testkit.Plain(t, l, 4)
		testkit.Roll(t, l)
		w.End(result)
	}
	err := l.Offload(t.Context())
	require.NoError(t, err)
	require.Positive(t, l.Tiers().OffloadedSegments)
	requireCounts(t, l, rand.New(rand.NewPCG(5, 6)))
	require.EqualValues(t, 15, countOf(t, l, 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}))
}

func TestCountReadsOnlyHeadersThatItDoesNotKnow(t *testing.T) {
	var read atomic.Int64
	disk := faultfs.New(vfs.OS).Do(faultfs.Op(faultfs.Read).Name("*.log"), func(c faultfs.Call) error {
		read.Add(c.Size)
		return nil
	})
	opts := seglog.Options{FS: disk, SegmentBytes: 4 << 20}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	large := seglog.Record{Value: make([]byte, 100<<10)}
	bytesFor := func(from, want int64) int64 {
		read.Store(0)
		require.Equal(t, want, countOf(t, l, from, nil))
		return read.Load()
	}
	for range 40 {
		_, err := l.Append([]seglog.Record{large, large}, nil)
		require.NoError(t, err)
	}
	require.Zero(t, bytesFor(3, 77), "the log knows its own appends")

	l = testkit.Reopen(t, l, opts)
	first := bytesFor(0, 80)
	require.Positive(t, first)
	require.Less(t, first, int64(1<<20))
	testkit.Plain(t, l, 5)
	require.Zero(t, bytesFor(3, 82))
}

func TestCountReportsADamagedCount(t *testing.T) {
	dir := t.TempDir()
	damaged := testkit.PlainBatch(t, 3, 5)
	damaged[60]-- // the number of records
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 2), damaged, testkit.PlainBatch(t, 6, 7))
	testkit.WriteLog(t, dir, 8, testkit.PlainBatch(t, 8, 8))
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	_, err := l.Count(t.Context(), 0, nil)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.EqualValues(t, 6, countOf(t, l, 0, &seglog.IterOptions{SkipDamaged: true}))
}

func TestCountRefusesWhatRecordsRefuses(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	testkit.Plain(t, l, 3)
	for _, opts := range []seglog.IterOptions{{Follow: true}, {To: -1}, {Isolation: 9}} {
		_, err := l.Count(t.Context(), 0, &opts)
		require.ErrorIs(t, err, seglog.ErrOption, fmt.Sprint(opts))
	}
	_, err := l.Count(t.Context(), 4, nil)
	require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = l.Count(ended, 0, nil)
	require.ErrorIs(t, err, context.Canceled)
	require.NoError(t, l.Close())
	_, err = l.Count(t.Context(), seglog.FromStart, nil)
	require.ErrorIs(t, err, seglog.ErrClosed)
}

func TestCountIsExactBesideTruncationsAndRetention(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{SegmentBytes: 400})
	w := testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	done := make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		for ctx.Err() == nil { // every record is aborted, or belongs to an open transaction
			n, err := l.Count(t.Context(), seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadCommitted})
			if n != 0 || err != nil {
				done <- fmt.Errorf("count %d, error %v", n, err)
				return
			}
		}
		done <- nil
	}()
	for i := range 20 {
		first := w.Send(3).BaseOffset
		require.NoError(t, l.TruncateTo(w.End(seglog.Abort).BaseOffset))
		w.End(seglog.Abort)
		if i%5 == 4 {
			testkit.DeleteBefore(t, l, first)
		}
	}
	stop()
	require.NoError(t, <-done)
}
