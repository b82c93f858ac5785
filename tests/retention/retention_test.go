package retention_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// seg describes a segment to create.
type seg struct {
	records int64
	size    int // of the .log file; 0 means any size
	age     time.Duration
}

// logOf returns a log with the given segments, the last of which is active. A segment with a size gets a
// single batch of one record.
func logOf(t testing.TB, opts seglog.Options, segs ...seg) *seglog.Log {
	t.Helper()
	opts.Sync = seglog.SyncNever
	opts.SegmentAge = 100 * 365 * testkit.Day
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
	for i, s := range segs {
		if i > 0 {
			_, err := l.Roll()
			require.NoError(t, err)
		}
		ts := time.Now().Add(-s.age).UnixMilli()
		switch {
		case s.size > 0:
			_, err := l.AppendReplicated(testkit.BatchOfSize(t, s.size, l.Offsets().End, ts), nil)
			require.NoError(t, err)
		default:
			for range s.records {
				testkit.AppendEach(t, l, testkit.One(ts, "r"))
			}
		}
	}
	return l
}

func retain(t testing.TB, l *seglog.Log) seglog.RetentionResult {
	t.Helper()
	res, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Equal(t, l.Offsets().Start, res.Start)
	return res
}

func TestRetentionRunTwiceRemovesNothingMore(t *testing.T) {
	tests := []struct {
		name  string
		opts  seglog.Options
		segs  []seg
		start int64 // passed to DeleteBefore before retention runs
		want  int64 // log start afterwards
	}{
		{"the log start exposes expired segments",
			seglog.Options{RetentionTime: testkit.Day},
			[]seg{{records: 5}, {records: 5, age: 2 * testkit.Day}, {records: 5, age: 2 * testkit.Day}, {records: 5}}, 5, 15},
		{"removal by size exposes an expired segment",
			seglog.Options{RetentionTime: testkit.Day, RetentionBytes: 1000},
			[]seg{{size: 400}, {size: 400, age: 2 * testkit.Day}, {size: 400}, {size: 300}}, 0, 2},
		{"removal by age satisfies the size limit",
			seglog.Options{RetentionTime: testkit.Day, RetentionBytes: 1000},
			[]seg{{size: 400, age: 2 * testkit.Day}, {size: 400, age: 2 * testkit.Day}, {size: 400}, {size: 300}}, 0, 2},
		{"nothing to do",
			seglog.Options{RetentionTime: testkit.Day, RetentionBytes: 10000},
			[]seg{{size: 400}, {size: 400}}, 0, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := logOf(t, tt.opts, tt.segs...)
			// A segment is below the log start if the next segment's base offset is at or below it.
			require.NoError(t, l.DeleteBefore(tt.start))
			require.Equal(t, tt.want, retain(t, l).Start)
			second := retain(t, l)
			require.Zero(t, second.Segments)
			require.Equal(t, tt.want, second.Start)
		})
	}
}

func TestRetentionBySizeKeepsAtLeastRetentionBytes(t *testing.T) {
	tests := []struct {
		name  string
		limit int64
		sizes []int
		want  []int64
	}{
		{"only whole segments over the limit", 1000, []int{400, 400, 400, 300}, []int64{1, 2, 3}},
		{"exactly the limit", 1000, []int{400, 300, 300}, []int64{0, 1, 2}},
		{"exactly one segment over the limit", 1000, []int{400, 400, 600}, []int64{1, 2}},
		{"one byte less than a segment over the limit", 1000, []int{400, 400, 599}, []int64{0, 1, 2}},
		{"no limit", -1, []int{400, 400, 400}, []int64{0, 1, 2}},
		{"a limit of one byte", 1, []int{400, 400, 400}, []int64{2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var segs []seg
			for _, size := range tt.sizes {
				segs = append(segs, seg{size: size})
			}
			l := logOf(t, seglog.Options{RetentionBytes: tt.limit}, segs...)
			before, err := l.Size()
			require.NoError(t, err)
			res := retain(t, l)
			require.Equal(t, tt.want, testkit.Bases(t, l))
			after, err := l.Size()
			require.NoError(t, err)
			require.Equal(t, before-after, res.Bytes)
			require.Equal(t, len(tt.sizes)-len(tt.want), res.Segments)
		})
	}
}

// Conformance rows 250, 251, 254, 255 and 261, from Kafka's UnifiedLogTest and LogManagerTest.
func TestRetentionFollowsKafka(t *testing.T) {
	const batch = 61 + 7 + 1 // bytes: header, record, value
	old := 2 * testkit.Day
	tests := []struct {
		name string
		opts seglog.Options
		segs []seg
		from int64 // DeleteBefore
		want []int64
	}{
		{"250: two of three by size", seglog.Options{RetentionBytes: 10 * batch},
			[]seg{{records: 5}, {records: 5}, {records: 5}}, 0, []int64{5, 10}},
		{"250: all three by size", seglog.Options{RetentionBytes: 15 * batch},
			[]seg{{records: 5}, {records: 5}, {records: 5}}, 0, []int64{0, 5, 10}},
		{"251: all expired", seglog.Options{RetentionTime: testkit.Day},
			[]seg{{records: 5, age: old}, {records: 5, age: old}}, 0, []int64{10}},
		{"all expired, the last one empty", seglog.Options{RetentionTime: testkit.Day},
			[]seg{{records: 5, age: old}, {records: 5, age: old}, {}}, 0, []int64{10}},
		{"none expired", seglog.Options{RetentionTime: testkit.Day},
			[]seg{{records: 5}, {records: 5}}, 0, []int64{0, 5}},
		{"kept for ever", seglog.Options{RetentionTime: -1},
			[]seg{{records: 5, age: 3000 * testkit.Day}, {records: 5}}, 0, []int64{0, 5}},
		{"a week", seglog.Options{RetentionTime: testkit.Week},
			[]seg{{records: 5, age: 8 * testkit.Day}, {records: 5, age: 6 * testkit.Day}, {records: 5}}, 0, []int64{5, 10}},
		{"an expired segment after an unexpired one", seglog.Options{RetentionTime: testkit.Day},
			[]seg{{records: 5}, {records: 5, age: old}, {records: 5}}, 0, []int64{0, 5, 10}},
		{"254: log start 1", seglog.Options{}, []seg{{records: 5}, {records: 5}, {records: 5}}, 1, []int64{0, 5, 10}},
		{"254: log start 6", seglog.Options{}, []seg{{records: 5}, {records: 5}, {records: 5}}, 6, []int64{5, 10}},
		{"254: log start 5, at a segment's base", seglog.Options{}, []seg{{records: 5}, {records: 5}, {records: 5}}, 5, []int64{5, 10}},
		{"254: log start 15, the end", seglog.Options{}, []seg{{records: 5}, {records: 5}, {records: 5}}, 15, []int64{10}},
		{"255: log start unblocks time", seglog.Options{RetentionTime: testkit.Day},
			[]seg{{records: 1}, {records: 1, age: old}, {records: 1}}, 1, []int64{2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := logOf(t, tt.opts, tt.segs...)
			end := l.Offsets().End
			require.NoError(t, l.DeleteBefore(tt.from))
			retain(t, l)
			require.Equal(t, tt.want, testkit.Bases(t, l))
			require.Equal(t, end, l.Offsets().End)
			require.Equal(t, max(tt.from, tt.want[0]), l.Offsets().Start)
			require.Equal(t, testkit.Span(l.Offsets().Start, end-1), testkit.OffsetsOf(testkit.ReadAll(t, l, l.Offsets().Start)))
			at, err := l.Append(testkit.Many(1, 1), nil)
			require.NoError(t, err)
			require.Equal(t, end, at.BaseOffset)

			was := l.Offsets()
			l = testkit.Reopen(t, l, tt.opts)
			require.Equal(t, was.Start, l.Offsets().Start)
			require.Equal(t, was.End, l.Offsets().End)
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, l.Dir())
		})
	}
}

// Conformance row 260.
func TestDeleteBeforeMovesTheStartOnlyForwardAndWithinTheLog(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	_, err := l.Append(testkit.Many(25, 1), nil)
	require.NoError(t, err)
	for _, o := range []int64{26, 1 << 40, -1} {
		err := l.DeleteBefore(o)
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
		var out *seglog.OffsetError
		require.ErrorAs(t, err, &out)
		require.Equal(t, seglog.OffsetError{Offset: o, Start: 0, End: 25}, *out)
	}
	require.NoError(t, l.DeleteBefore(10))
	require.NoError(t, l.DeleteBefore(5), "an offset below the log start is a no-op")
	require.Equal(t, int64(10), l.Offsets().Start)

	// The log start is inside a batch. Read returns the whole batch, but Records and Get omit the deleted
	// records.
	require.Equal(t, testkit.Span(10, 24), testkit.OffsetsOf(testkit.ReadAll(t, l, 10)))
	_, err = l.Get(9)
	require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	res, err := l.Read(10, 1<<20, nil)
	require.NoError(t, err)
	require.Equal(t, testkit.BatchesOf(t, l.Dir(), 0)[0].Bytes(), res.Batches)

	// The log start survives a crash and a clean close.
	again := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
	require.Equal(t, int64(10), again.Offsets().Start)
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Equal(t, int64(10), l.Offsets().Start)
	require.NoError(t, l.DeleteBefore(25))
	require.Empty(t, testkit.ReadAll(t, l, 25))
	require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, 1))
	require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
}

func TestAnIteratorInARemovedSegmentGetsErrOffsetOutOfRange(t *testing.T) {
	testkit.RequireNoLeak(t)
	l := logOf(t, seglog.Options{RetentionTime: testkit.Day}, seg{records: 500, age: 2 * testkit.Day}, seg{records: 5})
	n := int64(0)
	for r, err := range l.Records(t.Context(), 0, nil) {
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
			var out *seglog.OffsetError
			require.ErrorAs(t, err, &out)
			require.Equal(t, int64(500), out.Start)
			require.Equal(t, n, out.Offset)
			break
		}
		require.Equal(t, n, r.Offset)
		require.Equal(t, "r", string(r.Value))
		if n++; n == 3 {
			require.Equal(t, 1, retain(t, l).Segments)
			require.NoFileExists(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
		}
	}
	require.GreaterOrEqual(t, n, int64(3))
	require.Less(t, n, int64(500), "the iteration must end with the error")
	require.Equal(t, testkit.Span(500, 504), testkit.OffsetsOf(testkit.ReadAll(t, l, 500)))
}

func TestCloseReturnsWhileAnIterationIsOpen(t *testing.T) {
	testkit.RequireNoLeak(t)
	l := logOf(t, seglog.Options{RetentionTime: testkit.Day}, seg{records: 5, age: 2 * testkit.Day}, seg{records: 5})
	n := 0
	for _, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Follow: true}) {
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrClosed)
			n = -1
			break
		}
		if n++; n == 2 {
			testkit.CloseLog(t, l)
			testkit.CloseLog(t, l) // a second Close does nothing
		}
	}
	require.Equal(t, -1, n)
	_, err := l.Get(6)
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = l.Append(testkit.Many(1, 1), nil)
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = l.ApplyRetention(t.Context())
	require.ErrorIs(t, err, seglog.ErrClosed)
	require.ErrorIs(t, l.Wait(t.Context(), 100), seglog.ErrClosed)
	_, err = l.Read(6, 100, nil)
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = l.Roll()
	require.ErrorIs(t, err, seglog.ErrClosed)
	require.ErrorIs(t, l.TruncateTo(1), seglog.ErrClosed)
	require.ErrorIs(t, l.DeleteBefore(1), seglog.ErrClosed)
	require.ErrorIs(t, l.Sync(), seglog.ErrClosed)
	_, _, err = l.OffsetForTime(1)
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = l.Stats()
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = l.Size()
	require.ErrorIs(t, err, seglog.ErrClosed)
	_, err = l.Segments()
	require.ErrorIs(t, err, seglog.ErrClosed)
}

func TestRetentionStopsWhenItsContextIsCancelled(t *testing.T) {
	l := logOf(t, seglog.Options{RetentionTime: testkit.Day}, seg{records: 5, age: 2 * testkit.Day}, seg{records: 5})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := l.ApplyRetention(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, []int64{0, 5}, testkit.Bases(t, l))
}

func TestDeletingUpToTheEndLosesNoConcurrentAppend(t *testing.T) {
	testkit.RequireNoLeak(t)
	opts := testkit.Quick
	opts.SegmentAge = 7 * time.Millisecond
	l := testkit.OpenLog(t, t.TempDir(), opts)
	rounds := 300 * *testkit.RaceRounds
	var done atomic.Bool
	var others sync.WaitGroup
	others.Go(func() {
		for !done.Load() {
			if _, err := l.Roll(); err != nil {
				t.Error(err)
			}
		}
	})
	others.Go(func() {
		for !done.Load() {
			if err := l.DeleteBefore(l.Offsets().End); err != nil {
				t.Error(err)
			}
		}
	})
	last := int64(-1)
	for round := range int64(rounds) {
		res, err := l.Append(testkit.Many(5, round*5+1), nil) // the timestamps also trigger rolls by age
		require.NoError(t, err)
		require.Equal(t, last+1, res.BaseOffset)
		last = res.LastOffset
		for o := res.BaseOffset; o <= res.LastOffset; o++ {
			r, err := l.Get(o)
			switch {
			case err == nil:
				require.Equal(t, o+1, r.Timestamp)
			case errors.Is(err, seglog.ErrOffsetOutOfRange):
				require.Greater(t, l.Offsets().Start, o)
			default:
				require.NoError(t, err)
			}
		}
	}
	done.Store(true)
	others.Wait()
	at := l.Offsets()
	require.Equal(t, int64(rounds*5), at.End)
	require.Equal(t, testkit.Span(at.Start, at.End-1), testkit.OffsetsOf(testkit.ReadAll(t, l, at.Start)))
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Equal(t, at.End, l.Offsets().End)
	require.Equal(t, at.Start, l.Offsets().Start)
	files, err := filepath.Glob(filepath.Join(l.Dir(), "*.log*"))
	require.NoError(t, err)
	require.Len(t, files, len(testkit.Bases(t, l)), "%q", files)
}

// The crash may happen after any number of the segment's files were renamed to .deleted.
func TestOpenFinishesARemovalThatACrashInterrupted(t *testing.T) {
	suffixes := []string{".log", ".index", ".timeindex"}
	for renamed := range len(suffixes) + 1 {
		t.Run(fmt.Sprint(renamed), func(t *testing.T) {
			dir := testkit.SealedAndActive(t, 1000)
			testkit.RemoveState(t, dir) // imitate a broker, because seglog records a removal before it renames files
			require.NoError(t, os.Remove(filepath.Join(dir, "seglog.manifest")))
			for _, s := range suffixes[:renamed] {
				path := testkit.SegmentFile(dir, 0, s)
				require.NoError(t, os.Rename(path, path+".deleted"))
			}
			l := testkit.OpenLog(t, dir, testkit.Dense)
			want := testkit.Span(0, 19)
			if renamed > 0 {
				want = testkit.Span(10, 19)
			}
			require.Equal(t, want, testkit.OffsetsOf(testkit.ReadAll(t, l, want[0])))
			require.Equal(t, want[0], l.Offsets().Start)
			leftovers, err := filepath.Glob(filepath.Join(dir, "*.deleted"))
			require.NoError(t, err)
			require.Empty(t, leftovers)
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, dir)
		})
	}
}

// A segment's age is that of its newest record. It expires when the age exceeds retention.ms, not when it
// equals it (Kafka's UnifiedLog.deleteRetentionMsBreachedSegments).
func TestASegmentExpiresOneMillisecondAfterTheRetentionTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keep = time.Hour
		disk := logtest.NewDisk(logtest.DiskOptions{})
		l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS(), RetentionTime: keep, TimestampAfterMax: -1})
		testkit.AppendEach(t, l, testkit.One(time.Now().UnixMilli(), "old"))
		_, err := l.Roll()
		require.NoError(t, err)
		testkit.AppendEach(t, l, testkit.One(time.Now().Add(2*keep).UnixMilli(), "new"))
		time.Sleep(keep) // synctest's fake clock
		res, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Zero(t, res.Segments)
		time.Sleep(time.Millisecond) // synctest's fake clock
		res, err = l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, res.Segments)
		testkit.CloseLog(t, l)
	})
}

// afterStat calls do once, after the first Stat of a .log file.
type afterStat struct {
	vfs.FS
	do *atomic.Pointer[func()]
}

func (f afterStat) Stat(name string) (fs.FileInfo, error) {
	info, err := f.FS.Stat(name)
	if filepath.Ext(name) == ".log" {
		if do := f.do.Swap(nil); do != nil {
			(*do)()
		}
	}
	return info, err
}

// Retention finds the active segment expired. Before it removes the segment, a writer appends to it
// and rolls.
func TestRetentionKeepsASegmentThatGrewAndWasSealedMeanwhile(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	fsys := afterStat{disk.FS(), new(atomic.Pointer[func()])}
	l := testkit.OpenLog(t, "log", seglog.Options{FS: fsys, RetentionTime: time.Hour, AheadBytes: -1})
	testkit.AppendEach(t, l, seglog.Record{Timestamp: record.NoTimestamp, Value: []byte("old")}) // so retention calls Stat
	require.NoError(t, disk.FS().SetModTime(testkit.SegmentFile("log", 0, ".log"), time.Now().Add(-2*time.Hour)))
	write := func() {
		testkit.AppendEach(t, l, seglog.Record{Value: []byte("new")})
		testkit.Roll(t, l)
	}
	fsys.do.Store(&write)
	removed, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Zero(t, removed.Segments)
	require.Equal(t, []int64{0, 1}, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}

func TestDeleteBeforeNamesTheHighWatermarkThatStopsIt(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true})
	testkit.AppendEach(t, l, testkit.Many(5, 1)...)
	for offset, text := range map[int64]string{
		3:  "delete before offset 3: offset 3 is above the high watermark 0; the log holds [0, 5)",
		6:  "delete before offset 6: offset 6 is above the high watermark 0; the log holds [0, 5)",
		-1: "delete before offset -1: offset -1 is negative; the log holds [0, 5)",
	} {
		err := l.DeleteBefore(offset)
		require.EqualError(t, err, text)
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
		var outside *seglog.OffsetError
		require.ErrorAs(t, err, &outside)
		require.Equal(t, seglog.OffsetError{Offset: offset}, *outside)
	}
}
