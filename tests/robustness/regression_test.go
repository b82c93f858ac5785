package robustness_test

import (
	"errors"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// Regression tests for bugs that were found in use.

// A replicated batch past the log end starts a new segment after a gap. If the append fails, the log must
// continue at its previous end offset.
func TestAFailedAppendAfterAGapKeepsTheLogEndOffset(t *testing.T) {
	for _, c := range []struct {
		name string
		// fail sets up an append at offset 100 that fails.
		fail func(t *testing.T, dir string) (vfs.FS, func(), []byte)
	}{
		{"the batches span more than an index can address", func(t *testing.T, dir string) (vfs.FS, func(), []byte) {
			return vfs.OS, func() {}, append(testkit.PlainBatch(t, 100, 100), testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 101 + math.MaxInt32}, testkit.At(101+math.MaxInt32, 1, "far"))...)
		}},
		{"the write fails", func(t *testing.T, dir string) (vfs.FS, func(), []byte) {
			failing := faultfs.New(vfs.OS)
			return failing, func() {
				failing.Fail(faultfs.Op(faultfs.Write).Name("*.log*").Since(failing.Calls()+1).Nth(1), syscall.ENOSPC)
			}, testkit.PlainBatch(t, 100, 100)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			fsys, arm, set := c.fail(t, dir)
			l := testkit.OpenLog(t, dir, seglog.Options{FS: fsys, SegmentBytes: 760})
			testkit.AppendEach(t, l, testkit.Many(10, 0)...)
			arm()
			_, err := l.AppendReplicated(set, nil)
			require.Error(t, err)
			require.NotErrorIs(t, err, seglog.ErrFailed)
			require.Equal(t, int64(10), l.Offsets().End)
			for l.Offsets().End < 151 {
				testkit.AppendEach(t, l, testkit.Many(1, l.Offsets().End)...)
			}
			_, err = l.Roll()
			require.NoError(t, err)
			require.Len(t, testkit.ReadAll(t, l, 0), 151)
			l = testkit.Reopen(t, l, seglog.Options{})
			require.Len(t, testkit.ReadAll(t, l, 0), 151)
		})
	}
}

// The indexes cannot be rebuilt if the .log file is truncated too. The log fails, but the process does not
// crash.
func TestALogFailsWhenItsFilesAreTruncatedExternally(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{IndexIntervalBytes: 1})
	testkit.AppendEach(t, l, testkit.Many(10, 1)...)
	require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".log"), 200))
	require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".index"), 0))
	require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".timeindex"), 0))
	for range 3 {
		_, err := l.Append(testkit.Many(1, 11), nil)
		require.ErrorIs(t, err, seglog.ErrFailed)
	}
	_, err := l.Roll()
	require.ErrorIs(t, err, seglog.ErrFailed)
	require.ErrorIs(t, testkit.Stats(t, l).Failed, seglog.ErrCorrupt, "Stats must report the cause")
}

// New appends restore the log end offset, so the iterator cannot rely on it to detect the truncation.
func TestAnIteratorDetectsThatItsRecordsWereTruncatedAndReplaced(t *testing.T) {
	for _, c := range []struct {
		name string
		cut  func(l *seglog.Log) error
		want *seglog.TruncationError // nil if the iteration continues
	}{
		{"truncated below the iterator and refilled", func(l *seglog.Log) error { return l.TruncateTo(5) },
			&seglog.TruncationError{Offset: 8, TruncatedTo: 5, End: 10}},
		{"truncated below the iterator, then above it", func(l *seglog.Log) error {
			return errors.Join(l.TruncateTo(6), refill(l, 10), l.TruncateTo(9))
		}, &seglog.TruncationError{Offset: 8, TruncatedTo: 6, End: 10}},
		{"fully truncated and restarted at the iterator", func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(8) },
			&seglog.TruncationError{Offset: 8, TruncatedTo: 0, End: 10}},
		{"truncated at the iterator", func(l *seglog.Log) error { return l.TruncateTo(8) }, nil},
		{"truncated 100 times above the iterator", func(l *seglog.Log) error {
			for range 100 {
				if err := errors.Join(l.TruncateTo(9), refill(l, 10)); err != nil {
					return err
				}
			}
			return nil
		}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
			testkit.AppendEach(t, l, testkit.Many(10, 0)...)
			var read []int64
			var end error
			for r, err := range l.Records(t.Context(), 0, nil) {
				if err != nil {
					end = err
					break
				}
				read = append(read, r.Offset)
				if r.Offset == 7 {
					require.NoError(t, errors.Join(c.cut(l), refill(l, 10)))
				}
			}
			if c.want == nil {
				require.NoError(t, end)
				require.Equal(t, testkit.Span(0, 9), read)
				return
			}
			require.Equal(t, testkit.Span(0, 7), read)
			var truncated *seglog.TruncationError
			require.ErrorAs(t, end, &truncated)
			require.Equal(t, c.want, truncated)
			require.Equal(t, 1, strings.Count(end.Error(), "records: "), end.Error())
			require.ErrorIs(t, end, seglog.ErrTruncated)
		})
	}
}

func refill(l *seglog.Log, end int64) error {
	for l.Offsets().End < end {
		if _, err := l.Append(testkit.Many(1, l.Offsets().End), nil); err != nil {
			return err
		}
	}
	return nil
}

// The log remembers a limited number of truncations. Later ones at higher offsets must not hide an earlier
// one.
func TestAnIteratorDetectsATruncationFollowedByManyOthers(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	var end error
	for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{To: 1000}) {
		if end = err; err != nil {
			break
		}
		if r.Offset == 7 {
			for to := int64(5); to < 200; to++ {
				require.NoError(t, errors.Join(refill(l, to+1), l.TruncateTo(to)))
			}
		}
	}
	require.ErrorIs(t, end, seglog.ErrTruncated)
}

func TestALostTimeIndexHidesNoRecordFromAReader(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.One(9000, strings.Repeat("x", 3000)))
	for i := range 20 {
		testkit.AppendEach(t, l, testkit.One(1000+int64(i), strings.Repeat("x", 3000)))
	}
	testkit.CloseLog(t, l)
	require.NoError(t, os.Remove(testkit.SegmentFile(dir, 0, ".timeindex")))
	require.Equal(t, int64(0), testkit.OffsetForTime(t, testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}), 9000))
}

func TestMaxOpenSegmentsHoldsAfterRefresh(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{SegmentBytes: 200, Sync: seglog.SyncNever})
	testkit.AppendEach(t, l, testkit.Many(400, 0)...)
	testkit.CloseLog(t, l)
	counting := faultfs.New(vfs.OS)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, MaxOpenSegments: 8, FS: counting})
	for range 2 {
		require.Len(t, testkit.ReadAll(t, r, 0), 400)
		require.LessOrEqual(t, counting.Open(), 9, "eight segments, and the one that comes next")
		require.NoError(t, r.Refresh())
	}
}

func TestStatsIsSafeDuringRefresh(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(1, 0)...)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	var both sync.WaitGroup
	both.Go(func() {
		for range 100 {
			if _, err := r.Stats(); err != nil {
				t.Error(err)
			}
		}
	})
	for range 100 {
		require.NoError(t, r.Refresh())
	}
	both.Wait()
}

func TestEventCallbacksMayCallTheLog(t *testing.T) {
	var l *seglog.Log
	events := 0
	l = testkit.OpenLog(t, t.TempDir(), seglog.Options{SegmentBytes: 300, Sync: seglog.SyncNever, Events: seglog.Events{
		Removed: func(seglog.RetentionResult) {
			if events++; events == 1 {
				require.NoError(t, l.DeleteBefore(15))
				require.NoError(t, l.TruncateTo(18))
			}
		},
	}})
	testkit.AppendEach(t, l, testkit.Many(20, 0)...)
	require.NoError(t, l.DeleteBefore(10))
	require.Equal(t, 2, events)
	require.Equal(t, testkit.Span(15, 17), spanOf(testkit.ReadAll(t, l, 15)))
}

func spanOf(records []seglog.Record) (offsets []int64) {
	for _, r := range records {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

func TestTheStartIsNeverAboveTheDurableOffset(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	require.NoError(t, l.DeleteBefore(8))
	at := l.Offsets()
	require.EqualValues(t, 8, at.Start)
	require.GreaterOrEqual(t, at.Durable, at.Start)
}

func TestOpenRejectsAnInvalidCompressionLevel(t *testing.T) {
	_, err := seglog.Open(t.TempDir(), seglog.Options{Compression: record.Gzip, CompressionLevel: 99})
	require.EqualError(t, errors.Unwrap(err), "option CompressionLevel is 99, want 0 or a level that gzip has")
	require.ErrorIs(t, err, seglog.ErrOption)
}

// A reader in another process finds out that files are gone when it opens them.
func TestAReaderBesideAWriterGetsOutOfRangeForDeletedRecords(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{SegmentBytes: 300, Sync: seglog.SyncNever})
	testkit.AppendEach(t, l, testkit.Many(30, 0)...)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	late := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	testkit.DeleteBefore(t, l, 20)
	_, err := r.Get(5)
	var outside *seglog.OffsetError
	require.ErrorAs(t, err, &outside)
	require.Equal(t, &seglog.OffsetError{Offset: 5, Start: 20, End: 30}, outside)
	for _, err := range late.Records(t.Context(), 0, nil) {
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	}
}

// A truncation by another process is not reported as corruption.
func TestAReaderBesideAWriterDetectsATruncation(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 100)...)
	open := func() *seglog.Log { return testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}) }
	get, read, records, within, time := open(), open(), open(), open(), open()
	require.NoError(t, l.TruncateTo(5))

	var outside *seglog.OffsetError
	_, err := get.Get(7)
	require.ErrorAs(t, err, &outside)
	require.Equal(t, &seglog.OffsetError{Offset: 7, Start: 0, End: 5}, outside)
	rec, err := get.Get(4)
	require.NoError(t, err)
	require.Equal(t, "value 104", string(rec.Value))
	_, err = read.Read(7, 1<<20, nil)
	require.ErrorAs(t, err, &outside)
	require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, records, 0)))
	for _, err := range within.Records(t.Context(), 7, nil) {
		require.ErrorIs(t, err, seglog.ErrTruncated)
	}
	_, found, err := time.OffsetForTime(108)
	require.NoError(t, err)
	require.False(t, found)
}

// The records appended after the truncation have different values and batch sizes.
func TestAReaderBesideAWriterReadsNewRecordsAfterATruncation(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	require.NoError(t, l.TruncateTo(5))
	testkit.AppendEach(t, l, testkit.One(100, "short"), testkit.One(101, strings.Repeat("longer", 50)), testkit.One(102, strings.Repeat("long", 40)))
	for offset := int64(0); offset < 8; offset++ {
		want, err := l.Get(offset)
		require.NoError(t, err)
		got, err := r.Get(offset)
		require.NoError(t, err, "offset %d", offset)
		require.Equal(t, want, got)
	}
	_, err := r.Get(9)
	require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
}

// If new records have replaced the truncated ones, the reader detects it from the start of the new leader
// epoch.
func TestAReaderBesideAWriterDetectsAnOverwrittenTruncation(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	readTo := func(last int64) func() (seglog.Record, error, bool) {
		next, stop := iter.Pull2(r.Records(t.Context(), 0, &seglog.IterOptions{Follow: true}))
		t.Cleanup(stop)
		for offset := range last + 1 {
			rec, err, _ := next()
			require.NoError(t, err)
			require.Equal(t, offset, rec.Offset)
		}
		return next
	}
	above, below := readTo(9), readTo(4)
	require.NoError(t, l.TruncateTo(5))
	require.NoError(t, l.SetLeaderEpoch(1))
	testkit.AppendEach(t, l, testkit.Many(8, 100)...)
	require.NoError(t, r.Refresh())
	_, err, _ := above()
	var truncated *seglog.TruncationError
	require.ErrorAs(t, err, &truncated)
	rec, err, _ := below()
	require.NoError(t, err)
	require.Equal(t, "value 100", string(rec.Value))

	again := readTo(12)
	require.NoError(t, l.SetLeaderEpoch(2))
	testkit.AppendEach(t, l, testkit.One(200, "goes on"))
	require.NoError(t, r.Refresh())
	rec, err, _ = again()
	require.NoError(t, err, "a new epoch alone is not a truncation")
	require.Equal(t, "goes on", string(rec.Value))
}

// Corruption that is still there after a refresh is real, and is reported.
func TestAReadOnlyLogReportsEachCorruptBatchOnce(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenSized(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	path := testkit.SegmentFile(dir, 0, ".log")
	size := testkit.FileSize(t, path) / 10
	content := testkit.ReadFile(t, path)
	for _, victim := range []int64{3, 7} {
		content[(victim+1)*size-2] ^= 1
	}
	testkit.WriteFile(t, path, content)
	found, damage := testkit.OffsetsFrom(t, r, 0)
	require.Equal(t, testkit.Spans(testkit.Span(0, 2), testkit.Span(4, 6), testkit.Span(8, 9)), found)
	require.Len(t, damage, 2)
	_, err := r.Get(3)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
}

// The file is truncated at several positions after the record.
func TestTheLastCompleteRecordOfATruncatedFileIsReadable(t *testing.T) {
	for _, more := range []int64{0, 1, 16, 17, 60} {
		dir := t.TempDir()
		l := testkit.OpenSized(t, dir, testkit.Quick)
		testkit.AppendEach(t, l, testkit.Many(10, 0)...)
		path := testkit.SegmentFile(dir, 0, ".log")
		require.NoError(t, os.Truncate(path, testkit.FileSize(t, path)/2+more))
		rec, err := l.Get(4)
		require.NoError(t, err, "%d bytes after it", more)
		require.Equal(t, "value 4", string(rec.Value))
		found, damage := testkit.OffsetsFrom(t, l, 0)
		require.Equal(t, testkit.Span(0, 4), found)
		require.NotEmpty(t, damage)
	}
}

// readDirHookFS calls a function once, after a directory was listed.
type readDirHookFS struct {
	vfs.FS
	after func()
}

func (f *readDirHookFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := f.FS.ReadDir(name)
	if after := f.after; after != nil {
		f.after = nil
		after()
	}
	return entries, err
}

// A writer may remove segments after a reader has listed them. After a roll, that includes the last listed
// one.
func TestALogIsOpenedBesideAWriterThatDeletes(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{SegmentBytes: 300, Sync: seglog.SyncNever})
	testkit.AppendEach(t, l, testkit.Many(30, 0)...)
	appendAndDelete := func() {
		testkit.AppendEach(t, l, testkit.Many(10, 100)...)
		testkit.DeleteBefore(t, l, l.Offsets().End-1)
	}
	fsys := &readDirHookFS{FS: vfs.OS, after: appendAndDelete}
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, FS: fsys})
	require.Equal(t, testkit.Span(39, 39), testkit.OffsetsOf(testkit.ReadAll(t, r, r.Offsets().Start)))

	fsys.after = appendAndDelete
	require.NoError(t, r.Refresh())
	require.Equal(t, testkit.Span(49, 49), testkit.OffsetsOf(testkit.ReadAll(t, r, r.Offsets().Start)))
	_, err := seglog.Open(filepath.Join(dir, "nowhere"), seglog.Options{ReadOnly: true})
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// If a concurrent truncation removes the record, Get returns an OffsetError and never a GapError.
func TestGetDuringATruncationNeverReportsAGap(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever})
	var stop atomic.Bool
	done := make(chan error)
	go func() {
		var err error
		for err == nil && !stop.Load() {
			for i := l.Offsets().End; i < 50 && err == nil; i++ {
				_, err = l.Append(testkit.Many(1, i), nil)
			}
			err = errors.Join(err, l.TruncateTo(10))
		}
		done <- err
	}()
	for range 50_000 {
		if _, err := l.Get(30); err != nil {
			var outside *seglog.OffsetError
			require.ErrorAs(t, err, &outside)
		}
	}
	stop.Store(true)
	require.NoError(t, <-done)
}

// A corrupt index entry that points into a neighbouring batch must not make the lookup skip earlier records.
func TestAFlippedBitInAnIndexOffsetDoesNotChangeOffsetForTime(t *testing.T) {
	effort.Slow(t)
	flip := func(t *testing.T, path string, size, at int, from byte) {
		testkit.Edit(t, path, func(b []byte) []byte {
			for i := 0; i < len(b); i += size {
				if b[i+at] == from {
					b[i+at] ^= 1
					return b
				}
			}
			require.Fail(t, "no such entry")
			return nil
		})
	}
	for name, tt := range map[string]struct {
		batch, interval int
		timestamp       func(i int) int64
		flip            func(t *testing.T, dir string)
		ask, want       int64
	}{
		"offset index": {7, 300, func(i int) int64 {
			if i >= 21 && i < 35 {
				return 1021
			}
			return 1000 + int64(i)
		}, func(t *testing.T, dir string) { flip(t, testkit.SegmentFile(dir, 0, ".index"), 8, 3, 20) }, 1021, 21},
		"time index": {1, 1, func(i int) int64 { return 1000 + int64(i/2*2) },
			func(t *testing.T, dir string) { flip(t, testkit.SegmentFile(dir, 0, ".timeindex"), 12, 11, 4) }, 1004, 4},
	} {
		t.Run(name, func(t *testing.T) {
			opts := seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: tt.interval}
			l := testkit.OpenLog(t, t.TempDir(), opts)
			for first := 0; first < 42; first += tt.batch {
				var records []seglog.Record
				for i := range tt.batch {
					records = append(records, seglog.Record{Timestamp: tt.timestamp(first + i), Value: []byte("0123456")})
				}
				_, err := l.Append(records, nil)
				require.NoError(t, err)
			}
			testkit.Roll(t, l)
			testkit.CloseLog(t, l)
			tt.flip(t, l.Dir())
			for _, lookup := range []int64{-1, 0} {
				for _, readOnly := range []bool{true, false} {
					opts.LookupBytes, opts.ReadOnly = lookup, readOnly
					l := testkit.OpenLog(t, l.Dir(), opts)
					require.Equal(t, tt.want, testkit.OffsetForTime(t, l, tt.ask), "LookupBytes %d, read-only %v", lookup, readOnly)
					testkit.CloseLog(t, l)
				}
			}
		})
	}
}

// The new batches have the same record bytes as the truncated ones, but a different base timestamp.
func TestAReadOnlyLogReturnsNoStaleTimestampsAfterATruncation(t *testing.T) {
	dir := t.TempDir()
	w := testkit.OpenLog(t, dir, seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: 1})
	fill := func(timestamp int64) {
		for range 3 {
			_, err := w.Append([]seglog.Record{{Timestamp: timestamp, Value: []byte("a")}, {Timestamp: timestamp + 1, Value: []byte("b")}}, nil)
			require.NoError(t, err)
		}
	}
	fill(1000)
	r := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	for range 2 {
		for offset := range int64(6) {
			_, err := r.Get(offset)
			require.NoError(t, err)
		}
	}
	require.NoError(t, w.TruncateTo(0))
	fill(500_000)
	for offset := range int64(6) {
		want, err := w.Get(offset)
		require.NoError(t, err)
		got, err := r.Get(offset)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestAnExcessiveLookupBytesIsRejected(t *testing.T) {
	_, err := seglog.Open(t.TempDir(), seglog.Options{LookupBytes: math.MaxInt64})
	require.ErrorContains(t, err, "LookupBytes")
	_, err = seglog.OpenDir(t.TempDir(), seglog.DirOptions{LookupBytes: math.MaxInt64})
	require.ErrorContains(t, err, "LookupBytes")
}

// A tool that copies a log may fsync the files but not the directory.
func TestOpenFsyncsTheDirectoryOfACopiedLog(t *testing.T) {
	from := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: from.FS()})
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	require.NoError(t, l.DeleteBefore(3))
	testkit.CloseLog(t, l)
	disk := crashfs.New(crashfs.Options{})
	require.NoError(t, disk.MkdirAll("log", 0o755))
	require.NoError(t, disk.SyncDir("/"))
	names, err := from.ReadDir("log")
	require.NoError(t, err)
	for _, name := range names {
		data, err := from.ReadFile("log/" + name)
		require.NoError(t, err)
		f, err := disk.OpenFile("log/"+name, os.O_CREATE|os.O_RDWR, 0o644)
		require.NoError(t, err)
		_, err = vfs.WriteFull(f, data, 0)
		require.NoError(t, err)
		require.NoError(t, f.Sync())
		require.NoError(t, f.Close())
	}
	l = testkit.OpenLog(t, "log", seglog.Options{FS: disk})
	require.True(t, testkit.Stats(t, l).Recovery.Clean)
	testkit.AppendEach(t, l, testkit.Many(1, 10)...)
	require.NoError(t, l.DeleteBefore(5))
	for state := range disk.States(64, 1) {
		after := testkit.OpenLog(t, "log", seglog.Options{FS: state.FS()})
		require.Equal(t, testkit.Span(5, 10), testkit.OffsetsOf(testkit.ReadAll(t, after, 5)), "%s", state)
		require.Equal(t, int64(5), after.Offsets().Start, "%s", state)
		testkit.CloseLog(t, after)
	}
}

func TestALogWhoseDirectoryFailedToSyncOnceSurvivesAPowerCut(t *testing.T) {
	effort.Slow(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS(), SegmentIndexBytes: 4096}
	disk.Fail(logtest.Calls{Kind: logtest.SyncDir, Nth: 1}, io.ErrShortWrite)
	_, err := seglog.Open("data/orders-0", opts)
	require.ErrorIs(t, err, io.ErrShortWrite)
	testkit.Plain(t, testkit.OpenLog(t, "data/orders-0", opts), 1)
	for after := range disk.States(10, 1) {
		opts.FS = after.FS()
		require.EqualValues(t, 1, testkit.OpenLog(t, "data/orders-0", opts).Offsets().End, after)
	}
}

// A failed fsync leaves its write visible, so neither the roll at a gap nor its undoing is known to have happened.
func TestALogOpensAfterItsDiskHasFailedDuringARollAtAGap(t *testing.T) {
	var failures int
	for _, kind := range []logtest.Kind{logtest.Sync, logtest.Write, logtest.Create, logtest.SyncDir} {
		for _, cause := range []error{syscall.ENOSPC, syscall.EIO} {
			for calls, hit := (logtest.Calls{Kind: kind, Nth: 1, Onwards: true}), true; hit; calls.Nth++ {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				l, err := seglog.Open("log", seglog.Options{FS: disk.FS(), SegmentBytes: 760})
				require.NoError(t, err)
				testkit.AppendEach(t, l, testkit.Many(10, 0)...)
				require.NoError(t, l.Sync())
				before := testkit.ReadAll(t, l, 0)
				disk.Fail(calls, cause)
				_, failure := l.AppendReplicated(testkit.PlainBatch(t, 100, 100), nil)
				hit = disk.Failed() > 0
				killed := disk.Kill()
				_ = l.Close() // the disk still fails

				l, err = seglog.Open("log", seglog.Options{FS: killed.FS()})
				require.NoError(t, err, "%+v: %v", calls, cause)
				counts := []int{11}
				if errors.Is(failure, seglog.ErrUnconfirmed) || errors.Is(failure, seglog.ErrFailed) {
					counts, failures = []int{10, 11}, failures+1
				} else if failure != nil {
					counts = []int{10}
				}
				got := testkit.ReadAll(t, l, 0)
				require.Contains(t, counts, len(got), "%+v: %v", calls, cause)
				require.Equal(t, before, got[:10])
				for _, r := range got[10:] {
					require.EqualValues(t, 100, r.Offset)
				}
				require.NoError(t, l.Close())
			}
		}
	}
	require.Greater(t, failures, 10)
}
