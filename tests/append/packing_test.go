package append_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

var all = &seglog.PackOptions{Active: true}

func appendSingles(l *seglog.Log, n int) {
	for i := range n {
		must(l.Append([]seglog.Record{{Timestamp: 1000, Key: fmt.Append(nil, i), Value: []byte("a value that repeats")}}, nil))
	}
}

func sendAs(l *seglog.Log, p seglog.Producer) {
	must(l.Append([]seglog.Record{{Value: []byte("v")}}, &seglog.AppendOptions{Producer: &p}))
}

// each applies `fact` to every batch, and returns the results.
func each[T any](l *seglog.Log, fact func(record.Batch) T) (facts []T) {
	for b, err := range l.Batches(ctx, seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		facts = append(facts, fact(must(b, err)))
	}
	return facts
}

func counts(l *seglog.Log) string { return fmt.Sprint(each(l, record.Batch.Count)) }

func TestPackMergesOnlyEligibleBatches(t *testing.T) {
	for name, c := range map[string]struct {
		write func(*seglog.Log)
		want  string
	}{
		"the last five of each producer stay": {func(l *seglog.Log) {
			for i := range int32(16) {
				sendAs(l, seglog.Producer{ID: int64(i % 2), Sequence: i / 2})
			}
		}, "[6 1 1 1 1 1 1 1 1 1 1]"},
		"an open transaction leaves its segment unpacked": {func(l *seglog.Log) {
			appendSingles(l, 2)
			must(l.Roll())
			appendSingles(l, 2)
			sendAs(l, seglog.Producer{Transactional: true})
		}, "[2 1 1 1]"},
		"a finished transaction is merged": {func(l *seglog.Log) {
			for i := range int32(8) {
				sendAs(l, seglog.Producer{Sequence: i, Transactional: true})
			}
			must(l.EndTransaction(seglog.Producer{}, seglog.Abort, nil))
		}, "[3 1 1 1 1 1 1]"},
		"deleted records stay hidden": {func(l *seglog.Log) {
			appendSingles(l, 10)
			must(0, l.DeleteBefore(4))
		}, "[6]"},
		"a gap stays between batches": {func(l *seglog.Log) {
			appendSingles(l, 3)
			must(l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 7}, testkit.At(7, 1, "v")), nil))
			appendSingles(l, 1)
		}, "[3 2]"},
		"an empty log": {func(*seglog.Log) {}, "[]"},
	} {
		h := newHistory(t, 0, nil)
		c.write(h.Log)
		must(h.Pack(ctx, all))
		require.Equal(t, c.want, counts(h.Log), name)
		require.Empty(t, must(h.Pack(ctx, all)).Segments, name)
	}
}

func TestPackedBatchesKeepTheLimitsOfTheLog(t *testing.T) {
	h := newHistory(t, 0, func(o *seglog.Options) { o.MaxMessageBytes = 400 })
	appendSingles(h.Log, 20)
	must(h.Pack(ctx, &seglog.PackOptions{Active: true, BatchBytes: math.MaxInt}))
	require.Equal(t, "[8 7 5]", counts(h.Log))

	h = newHistory(t, 0, func(o *seglog.Options) { o.MaxDecompressedBytes, o.PackCompression = 300, record.Zstd })
	appendSingles(h.Log, 6)
	must(h.Append([]seglog.Record{{Value: make([]byte, 301)}}, nil))
	must(h.Append([]seglog.Record{{Value: testkit.Noise(200)}}, nil))
	must(h.Pack(ctx, all))
	require.Equal(t, []record.Codec{record.Zstd, record.None, record.None}, each(h.Log, record.Batch.Codec))
	require.Len(t, committed(h.Log), 8)
}

func TestAReaderOfBatchesGetsNoRecordTwice(t *testing.T) {
	h := newHistory(t, 0, nil)
	appendSingles(h.Log, 10)
	var got [][2]int64
	for b, err := range h.Batches(ctx, 0, nil) {
		if got = append(got, [2]int64{must(b, err).BaseOffset(), int64(b.Count())}); len(got) == 2 {
			must(h.Pack(ctx, all))
		}
	}
	require.Equal(t, [][2]int64{{0, 1}, {1, 1}, {2, 8}}, got)
}

func TestPackingKafkaLogsPreservesRecords(t *testing.T) {
	t.Parallel()
	packed := 0
	for i, first := range must(filepath.Glob(testkit.SegmentFile(testkit.Kafka("*", "*-0"), 0, ".log"))) {
		dir := filepath.Dir(first)
		if !testkit.InSample(i) {
			continue
		}
		l := testkit.OpenLog(t, testkit.CopyDir(t, dir, filepath.Join(t.TempDir(), "t-0")), testkit.Quick)
		want, visible := stored(l, math.MaxInt64), committed(l)
		packed += len(must(l.Pack(ctx, all)).Segments)
		require.Equal(t, want, stored(l, math.MaxInt64), dir)
		require.Equal(t, visible, committed(l), dir)
	}
	require.Positive(t, packed)
}

func TestPackSkipsOnlyCorruptSegment(t *testing.T) {
	h := newHistory(t, 0, nil)
	appendSingles(h.Log, 50)
	require.NoError(t, h.Close())
	path := testkit.SegmentFile("log", 0, ".log")
	data := must(h.disk.ReadFile(path))
	data[len(data)-2] ^= 1
	require.NoError(t, h.disk.WriteFile(path, data))
	h.reopen()
	res, err := h.Pack(ctx, &seglog.PackOptions{Active: true, BatchBytes: 200})
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.Len(t, res.Segments, 1)
	require.Equal(t, data, must(h.disk.ReadFile(path)))
	require.NotContains(t, fmt.Sprint(h.disk.ReadDir("log")), ".cleaned")
}

func TestPackRejectsInvalidOptionsAndStates(t *testing.T) {
	refused := func(ctx context.Context, h *history, o *seglog.PackOptions, want error) {
		t.Helper()
		_, err := h.Pack(ctx, o)
		require.ErrorIs(t, err, want)
	}
	refused(ctx, newHistory(t, 0, func(o *seglog.Options) { o.Replicated = true }), nil, seglog.ErrOption)
	h := newHistory(t, 0, nil)
	appendSingles(h.Log, 3)
	for _, o := range []seglog.PackOptions{{Compression: 9}, {BatchBytes: -1}, {BytesPerSecond: -1}} {
		refused(ctx, h, &o, seglog.ErrOption)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	refused(ended, h, all, context.Canceled)
	h.opts.ReadOnly = true
	h.reopen()
	refused(ctx, h, all, seglog.ErrReadOnly)
	require.EqualValues(t, 1, must(h.Pack(ctx, &seglog.PackOptions{DryRun: true, Active: true})).After.Batches)
	require.Equal(t, "[1 1 1]", counts(h.Log))
	require.NoError(t, h.Close())
	refused(ctx, h, all, seglog.ErrClosed)
}

// The sleeps move the fake clock of synctest.
func TestBackgroundPackingRevisitsDeferredBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var events atomic.Int64
		h := newHistory(t, 0, func(o *seglog.Options) {
			o.Pack, o.ProducerIDExpiration, o.Events.Packed = true, time.Minute, func(seglog.PackResult) { events.Add(1) }
		})
		appendSingles(h.Log, 4)
		sendAs(h.Log, seglog.Producer{ID: 1})
		sendAs(h.Log, seglog.Producer{ID: 2})
		must(h.Roll())
		appendSingles(h.Log, 2)
		time.Sleep(2 * time.Second) // on the test's own clock
		require.Equal(t, "[4 1 1 1 1]", counts(h.Log))
		h.reopen()
		time.Sleep(2 * time.Minute) // on the test's own clock
		require.Equal(t, "[6 1 1]", counts(h.Log))
		require.EqualValues(t, 2, events.Load())

		h.disk.Fail(logtest.Calls{Kind: logtest.OpenFile, Name: "*00000.log"}, io.ErrNoProgress)
		h.reopen()
		time.Sleep(time.Minute) // on the test's own clock
		require.Zero(t, h.disk.Failed(), "a packed segment is not read again")
		_, err := h.Pack(ctx, nil)
		require.ErrorIs(t, err, io.ErrNoProgress)
	})
}

func TestDirPacksOnlyTopicsWithPackEnabled(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: seglog.AppOptions(), InitialTaskDelay: time.Millisecond, CleanerBackoff: time.Millisecond})
	require.NoError(t, d.StoreTopicSettings("dense", map[string]string{"seglog.pack": "true", "compression.type": "snappy"}))
	other, dense := testkit.Create(t, d, "as-is", 0), testkit.Create(t, d, "dense", 0)
	for _, l := range []*seglog.Log{other, dense} {
		appendSingles(l, 3)
		must(l.Roll())
	}
	testkit.Eventually(t, func() bool { return counts(dense) == "[3]" })
	require.Equal(t, []record.Codec{record.Snappy}, each(dense, record.Batch.Codec))
	require.NoError(t, d.Clean(ctx))
	require.Equal(t, "[1 1 1]", counts(other))
	require.NoError(t, d.StoreTopicSettings("as-is", map[string]string{"seglog.pack": "true"}))
	require.NoError(t, d.Clean(ctx))
	require.Equal(t, "[3]", counts(other))
}
