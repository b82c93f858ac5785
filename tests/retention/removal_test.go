package retention_test

import (
	"bytes"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// onDisk returns the base offset of each .log file, followed by any suffix such as ".deleted".
func onDisk(t *testing.T, disk *logtest.Disk) []string {
	t.Helper()
	names, err := disk.ReadDir("log")
	require.NoError(t, err)
	found := []string{}
	for _, name := range names {
		if base, suffix, is := strings.Cut(name, ".log"); is {
			found = append(found, strings.TrimLeft(base[:len(base)-1], "0")+base[len(base)-1:]+suffix)
		}
	}
	return found
}

// Deleted records are immediately out of range for every reader, although their files are still being removed
// when DeleteBefore returns.
func TestDeletedRecordsAreUnreadableBeforeTheirFilesAreRemoved(t *testing.T) {
	testkit.RequireNoLeak(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	g := testkit.NewGate(disk.FS(), logtest.Remove, "*.log*")
	defer g.Open()
	var removed []seglog.RetentionResult
	l := testkit.OpenLog(t, "log", seglog.Options{FS: g, IndexIntervalBytes: 1, Events: seglog.Events{
		Removed: func(r seglog.RetentionResult) { removed = append(removed, r) }}})
	testkit.FiveSegments(t, l)
	was := testkit.Stats(t, l)
	next, stop := iter.Pull2(l.Records(t.Context(), 13, nil))
	defer stop()
	r, err, _ := next()
	require.NoError(t, err)
	require.EqualValues(t, 13, r.Offset)
	raw, stopRaw := iter.Pull2(l.Batches(t.Context(), 5, &seglog.IterOptions{Isolation: seglog.ReadCommitted}))
	defer stopRaw()
	_, err, _ = raw()
	require.NoError(t, err)
	before := testkit.Segments(t, l)

	require.NoError(t, l.DeleteBefore(35))
	<-g.Reached
	require.Len(t, onDisk(t, disk), 5)
	require.Equal(t, seglog.Offsets{Start: 35, Durable: 50, End: 50}, l.Offsets())
	for _, offset := range []int64{0, 5, 13, 14, 29, 30, 34} {
		_, err := l.Get(offset)
		requireOutOfRange(t, err, offset)
		_, err = l.Read(offset, 1<<20, nil)
		requireOutOfRange(t, err, offset)
		for _, err := range l.Records(t.Context(), offset, nil) {
			requireOutOfRange(t, err, offset)
		}
	}
	_, err, _ = next()
	requireOutOfRange(t, err, 14)
	_, err, _ = raw()
	requireOutOfRange(t, err, 6)
	require.Equal(t, testkit.Span(35, 49), testkit.OffsetsOf(testkit.ReadAll(t, l, 35)))
	require.EqualValues(t, 35, testkit.OffsetForTime(t, l, 0))

	gone := before[0].Size + before[1].Size + before[2].Size
	require.Equal(t, []seglog.RetentionResult{{Segments: 3, Bytes: gone, Start: 35}}, removed)
	now := testkit.Stats(t, l)
	require.Equal(t, was.Size-gone, now.Size)
	require.Equal(t, 2, now.Segments)
	require.Equal(t, []int64{30, 40}, testkit.Bases(t, l))

	// The records do not reappear after a power cut.
	for state := range disk.States(20, 1) {
		again := testkit.OpenLog(t, "log", seglog.Options{FS: state.FS(), SegmentIndexBytes: 4096})
		require.NoError(t, again.Sync())
		require.Equal(t, seglog.Offsets{Start: 35, Durable: 50, End: 50}, again.Offsets(), "%s", state)
		require.Equal(t, testkit.Span(35, 49), testkit.OffsetsOf(testkit.ReadAll(t, again, 35)))
		testkit.CloseLog(t, again)
	}

	g.Open()
	testkit.CloseLog(t, l)
	require.Equal(t, []string{"30", "40"}, onDisk(t, disk), "Close must finish removing the files")
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())
}

func requireOutOfRange(t *testing.T, err error, offset int64) {
	t.Helper()
	var outside *seglog.OffsetError
	require.ErrorAs(t, err, &outside)
	require.Equal(t, seglog.OffsetError{Offset: offset, Start: 35, End: 50}, *outside)
}

// Appends, reads and further deletions do not wait for the file removal. The calls in the table do.
func TestAppendsAndReadsDoNotWaitForFileRemoval(t *testing.T) {
	wait := map[string]func(l *seglog.Log) error{
		"DeleteBefore again": func(l *seglog.Log) error { return l.DeleteBefore(20) },
		"DeleteBefore below": func(l *seglog.Log) error { return l.DeleteBefore(0) },
		"ApplyRetention":     func(l *seglog.Log) error { _, err := l.ApplyRetention(t.Context()); return err },
		"TruncateTo":         func(l *seglog.Log) error { return l.TruncateTo(53) },
		"Close":              (*seglog.Log).Close,
	}
	for name, wait := range wait {
		t.Run(name, func(t *testing.T) {
			testkit.RequireNoLeak(t)
			disk := logtest.NewDisk(logtest.DiskOptions{})
			g := testkit.NewGate(disk.FS(), logtest.Remove, "*.log")
			defer g.Open()
			l := testkit.OpenLog(t, "log", seglog.Options{FS: g, RetentionTime: -1, SegmentIndexBytes: 4096})
			testkit.FiveSegments(t, l)
			require.NoError(t, l.DeleteBefore(10))
			<-g.Reached
			require.NoError(t, l.DeleteBefore(20))
			testkit.AppendEach(t, l, testkit.Many(3, 50)...)
			testkit.Roll(t, l)
			require.NoError(t, l.Sync())
			require.Equal(t, testkit.Span(20, 52), testkit.OffsetsOf(testkit.ReadAll(t, l, 20)))
			require.Equal(t, []string{"0", "10", "20", "30", "40", "53"}, onDisk(t, disk))

			done := make(chan error, 1)
			go func() { done <- wait(l) }()
			select {
			case err := <-done:
				require.Fail(t, "the call returned before the files were removed", "%v", err)
			default:
			}
			g.Open()
			require.NoError(t, <-done)
			require.Equal(t, []string{"20", "30", "40", "53"}, onDisk(t, disk))
			testkit.CloseLog(t, l)
		})
	}
}

// A segment that is being read is removed after the read finishes.
func TestADeletionDoesNotWaitForReaders(t *testing.T) {
	testkit.RequireNoLeak(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
	testkit.FiveSegments(t, l)
	testkit.CloseLog(t, l)
	g := testkit.NewGate(disk.FS(), logtest.Read, "*000.log")
	defer g.Open()
	l = testkit.OpenLog(t, "log", seglog.Options{FS: g, AheadBytes: -1, LookupBytes: -1})
	got := make(chan error, 1)
	go func() {
		_, err := l.Get(5)
		got <- err
	}()
	<-g.Reached
	require.NoError(t, l.DeleteBefore(35))
	_, err := l.Get(5)
	requireOutOfRange(t, err, 5)
	g.Open()
	requireOutOfRange(t, <-got, 5)
	testkit.CloseLog(t, l)
	require.Equal(t, []string{"30", "40"}, onDisk(t, disk))
}

// The files of the deleted segments are still on disk at the crash.
func TestDeletedRecordsStayDeletedAfterACrashDuringRemoval(t *testing.T) {
	for _, row := range []struct {
		name  string
		file  string
		found []string // the files on disk at the crash and after reopening
	}{
		{"before the first was removed", "*000.log", []string{"0", "10", "20", "30", "40"}},
		{"before the second was removed", "*010.log", []string{"10", "20", "30", "40"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			g := testkit.NewGate(disk.FS(), logtest.Remove, row.file)
			defer g.Open()
			l := testkit.OpenLog(t, "log", seglog.Options{FS: g})
			testkit.FiveSegments(t, l)
			require.NoError(t, l.DeleteBefore(35))
			<-g.Reached
			killed := disk.Kill()
			require.Equal(t, row.found, onDisk(t, killed))
			g.Open()
			testkit.CloseLog(t, l)

			again := testkit.OpenLog(t, "log", seglog.Options{FS: killed.FS()})
			require.Equal(t, row.found, onDisk(t, killed))
			require.NoError(t, again.Sync())
			require.Equal(t, seglog.Offsets{Start: 35, Durable: 50, End: 50}, again.Offsets())
			_, err := again.Get(34)
			requireOutOfRange(t, err, 34)
			require.NoError(t, again.DeleteBefore(35))
			require.Equal(t, []string{"30", "40"}, onDisk(t, killed), "repeating the call must finish the removal")
			require.Equal(t, testkit.Span(35, 49), testkit.OffsetsOf(testkit.ReadAll(t, again, 35)))
			testkit.CloseLog(t, again)
			report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: killed.FS(), Jobs: 1})
			require.NoError(t, err)
			require.Zero(t, report.Damage, "%v", report.Problems)
		})
	}
}

// The error is logged immediately and returned by the next DeleteBefore. No record is lost.
func TestAFailedBackgroundRemovalIsReported(t *testing.T) {
	for _, kind := range []logtest.Kind{logtest.Remove, logtest.SyncDir} {
		t.Run(string(kind), func(t *testing.T) {
			testkit.RequireNoLeak(t)
			disk := logtest.NewDisk(logtest.DiskOptions{})
			logged := make(chan string, 10)
			logger := slog.New(slog.NewTextHandler(lines(logged), &slog.HandlerOptions{Level: slog.LevelError}))
			g := testkit.NewGate(disk.FS(), logtest.Remove, "*000.log")
			defer g.Open()
			flushed := make(chan int64, 4)
			events := seglog.Events{Sealed: func(next int64) { flushed <- next }}
			l := testkit.OpenLog(t, "log", seglog.Options{FS: g, Logger: logger, Events: events})
			testkit.FiveSegments(t, l)
			for <-flushed != 40 { // removing unflushed segments needs an fsync, whose failure would fail the log
			}
			require.NoError(t, l.DeleteBefore(20))
			<-g.Reached
			name := map[logtest.Kind]string{logtest.Remove: "*.index", logtest.SyncDir: "log"}[kind]
			disk.Fail(logtest.Calls{Kind: kind, Name: name}, syscall.EIO)
			g.Open()
			text := <-logged
			require.Contains(t, text, "cannot delete the files of removed segments")
			require.Contains(t, text, syscall.EIO.Error())
			require.Equal(t, seglog.Offsets{Start: 20, Durable: 50, End: 50}, l.Offsets())
			require.Nil(t, testkit.Stats(t, l).Failed)
			testkit.AppendEach(t, l, testkit.Many(1, 50)...)
			require.Equal(t, testkit.Span(20, 50), testkit.OffsetsOf(testkit.ReadAll(t, l, 20)))

			if kind != logtest.SyncDir { // a new log start cannot be persisted without SyncDir
				require.ErrorIs(t, l.DeleteBefore(35), syscall.EIO, "DeleteBefore must retry the removal and wait for it")
				require.EqualValues(t, 35, l.Offsets().Start, "the log start must still advance")
			}
			require.ErrorIs(t, l.DeleteBefore(0), syscall.EIO)
			killed := disk.Kill()
			start := l.Offsets().Start
			disk.Heal()
			require.NoError(t, l.DeleteBefore(0))
			testkit.CloseLog(t, l)
			names, err := disk.ReadDir("log")
			require.NoError(t, err)
			require.NotContains(t, strings.Join(names, " "), "000.index")

			again := testkit.OpenLog(t, "log", seglog.Options{FS: killed.FS()})
			require.NoError(t, again.Sync())
			require.Equal(t, seglog.Offsets{Start: start, Durable: 51, End: 51}, again.Offsets())
			testkit.CloseLog(t, again)
		})
	}
}

// lines is an io.Writer that sends each line to a channel.
type lines chan<- string

func (l lines) Write(p []byte) (int, error) {
	l <- string(bytes.TrimSpace(p))
	return len(p), nil
}

// Close retries the removal and returns the error if it fails again. The log is still closed cleanly, and the
// next DeleteBefore removes the files.
func TestCloseReportsFilesThatItCouldNotRemove(t *testing.T) {
	testkit.RequireNoLeak(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
	testkit.FiveSegments(t, l)
	disk.Fail(logtest.Calls{Kind: logtest.Remove, Name: "*.log"}, syscall.EIO)
	require.NoError(t, l.DeleteBefore(20))
	require.ErrorIs(t, l.Close(), syscall.EIO)
	require.ErrorIs(t, l.Close(), syscall.EIO, "a second Close must return the same error")
	require.Equal(t, []string{"0", "10", "20", "30", "40"}, onDisk(t, disk))
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())
	disk.Heal()
	l = testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS()})
	require.True(t, testkit.Stats(t, l).Recovery.Clean)
	require.Equal(t, seglog.Offsets{Start: 20, Durable: 50, End: 50}, l.Offsets())
	require.NoError(t, l.DeleteBefore(20))
	require.Equal(t, []string{"20", "30", "40"}, onDisk(t, disk))
	testkit.CloseLog(t, l)
}

// After an append has failed with ErrNoSpace, DeleteBefore removes the files synchronously.
func TestADeletionOnAFullDiskFreesSpaceBeforeItReturns(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS(), AheadBytes: -1})
	testkit.FiveSegments(t, l)
	for start := range int64(4) {
		disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*.log"}, syscall.ENOSPC)
		_, err := l.Append(testkit.Many(1, 1), nil)
		require.ErrorIs(t, err, seglog.ErrNoSpace)
		disk.Heal()
		require.NoError(t, l.DeleteBefore(10*(start+1)))
		require.Len(t, onDisk(t, disk), int(4-start))
	}
	testkit.AppendEach(t, l, testkit.Many(1, 50)...)
	testkit.CloseLog(t, l)
}

// A Dir keeps files for file.delete.delay.ms after it renames them to .deleted.
func TestDirMaintenanceRemovesTheFilesOfDeletedSegments(t *testing.T) {
	opts := testkit.Manual
	opts.Log.FileDeleteDelay = -1
	d := testkit.OpenDir(t, t.TempDir(), opts)
	l := testkit.Create(t, d, "topic", 0)
	testkit.FiveSegments(t, l)
	require.NoError(t, l.DeleteBefore(20))
	require.Equal(t, []int64{20, 30, 40}, testkit.Bases(t, l))
	require.NoError(t, d.Maintain(t.Context()))
	for _, base := range []int64{0, 10} {
		require.NoFileExists(t, testkit.SegmentFile(l.Dir(), base, ".log"))
		require.NoFileExists(t, testkit.SegmentFile(l.Dir(), base, ".log")+".deleted")
	}
	require.Equal(t, testkit.Span(20, 49), testkit.OffsetsOf(testkit.ReadAll(t, l, 20)))

	require.NoError(t, l.DeleteBefore(30))
	require.NoError(t, l.Close())
	require.FileExists(t, testkit.SegmentFile(l.Dir(), 20, ".log")+".deleted")
	require.NoError(t, d.Maintain(t.Context()))
	require.NoFileExists(t, testkit.SegmentFile(l.Dir(), 20, ".log")+".deleted")
	require.NoError(t, d.Close())
}

// Segments that await removal have open files, so an unbounded backlog would exhaust the file descriptors.
func TestDeleteBeforeBlocksWhenTooManyRemovalsArePending(t *testing.T) {
	testkit.RequireNoLeak(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	g := testkit.NewGate(disk.FS(), logtest.Remove, "*.log*")
	defer g.Open()
	l := testkit.OpenLog(t, "log", seglog.Options{FS: g, Sync: seglog.SyncNever})
	const left = 17 // the number of calls that return without waiting
	for i := range int64(left + 2) {
		if i > 0 {
			testkit.Roll(t, l)
		}
		testkit.AppendEach(t, l, testkit.Many(1, i)...)
	}
	for i := range int64(left) {
		require.NoError(t, l.DeleteBefore(i+1))
	}
	require.Len(t, onDisk(t, disk), left+2)
	done := make(chan error)
	go func() { done <- l.DeleteBefore(left + 1) }()
	require.Eventually(t, func() bool { return l.Offsets().Start == left+1 }, time.Minute, time.Millisecond,
		"the call has checked the backlog once the log start moves")
	g.Open()
	require.NoError(t, <-done)
	require.Equal(t, []string{fmt.Sprint(left + 1)}, onDisk(t, disk))
	testkit.CloseLog(t, l)
}

// A synced append treats the segments that retention is removing as already synced. The append must survive
// even if a power cut brings back part of them.
func TestAnAppendDuringRetentionSurvivesAPowerCut(t *testing.T) {
	effort.Slow(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	g := testkit.NewGate(disk.FS(), logtest.Remove, "*000.log")
	defer g.Open()
	l := testkit.OpenLog(t, "log", seglog.Options{FS: g, AheadBytes: -1, RetentionTime: time.Millisecond, SegmentIndexBytes: 4096})
	disk.Fail(logtest.Calls{Kind: logtest.Flush, Onwards: true}, syscall.EIO) // the background flush after the roll fails
	never := seglog.SyncNever
	_, err := l.Append([]seglog.Record{{Timestamp: 1, Value: testkit.Noise(9000)}}, &seglog.AppendOptions{Sync: &never})
	require.NoError(t, err)
	testkit.Roll(t, l)
	removed := make(chan error, 1)
	go func() {
		_, err := l.ApplyRetention(t.Context())
		removed <- err
	}()
	<-g.Reached
	at, err := l.Append([]seglog.Record{{Timestamp: time.Now().UnixMilli(), Value: []byte("recent")}}, nil)
	require.NoError(t, err)
	for state := range disk.States(50, 1) {
		again, err := seglog.Open("log", seglog.Options{FS: state.FS(), SegmentIndexBytes: 4096})
		require.NoError(t, err)
		r, err := again.Get(at.BaseOffset)
		require.NoError(t, err)
		require.Equal(t, "recent", string(r.Value))
		require.NoError(t, again.Close())
	}
	disk.Heal()
	g.Open()
	require.NoError(t, <-removed)
	require.NoError(t, l.Close())
}

func TestARemovalDoesNotWaitForTheFlushOfLaterSegments(t *testing.T) {
	gate := testkit.NewGate(vfs.OS, logtest.Sync, "00000000000000000001.log")
	defer gate.Open()
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{FS: gate, Sync: seglog.SyncNever, SegmentIndexBytes: 1024})
	testkit.Plain(t, l, 1)
	testkit.Roll(t, l)
	testkit.WaitForRecoveryPoint(t, l, 1)
	testkit.Plain(t, l, 1)
	testkit.Roll(t, l)
	<-gate.Reached
	require.NoError(t, l.DeleteBefore(1))
	testkit.Eventually(t, func() bool { return !slices.Contains(testkit.Names(t, l.Dir()), "00000000000000000000.log") })
}
