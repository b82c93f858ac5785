package append_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// openPreallocated opens a log and appends until it has preallocated space. If the file system does not support
// mmap writes, it skips the test.
func openPreallocated(t *testing.T, opts seglog.Options) (l *seglog.Log, file string) {
	t.Helper()
	dir := t.TempDir()
	var system unix.Statfs_t
	require.NoError(t, unix.Statfs(dir, &system))
	if !slices.Contains([]uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC}, uint32(system.Type)) {
		t.Skipf("%s is not on ext4, xfs or tmpfs", dir)
	}
	l = testkit.OpenLog(t, filepath.Join(dir, "orders-0"), opts)
	testkit.AppendEach(t, l, testkit.Many(300, 1000)...)
	file = testkit.SegmentFile(l.Dir(), 0, ".log")
	require.Greater(t, testkit.FileSize(t, file), testkit.Stats(t, l).Size, "nothing was preallocated")
	return l, file
}

// Another process truncates the file under the writer's mmap. The next append returns an error, or at the latest
// the next fsync does. The process does not crash, and the log works again after reopening.
func TestExternalTruncationFailsMmapWriter(t *testing.T) {
	for _, row := range []struct {
		name string
		left func(size int64) int64
	}{
		{"to nothing", func(int64) int64 { return 0 }},
		{"to a page", func(int64) int64 { return 4096 }},
		{"in the last batch's length", func(size int64) int64 { return size - 80 }},
		{"in the last batch", func(size int64) int64 { return size - 3 }},
	} {
		t.Run(row.name, func(t *testing.T) {
			l, file := openPreallocated(t, seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, AheadBytes: 32 << 10})
			left := row.left(testkit.Stats(t, l).Size)
			require.NoError(t, os.Truncate(file, left))
			_, err := l.Append(testkit.Many(1, 2000), nil)
			if err == nil {
				err = l.Sync()
			}
			require.ErrorIs(t, err, seglog.ErrFailed)
			require.ErrorIs(t, testkit.Stats(t, l).Failed, seglog.ErrCorrupt)
			_, err = l.Append(testkit.Many(1, 2000), nil)
			require.ErrorIs(t, err, seglog.ErrFailed)
			l.Close()
			require.LessOrEqual(t, testkit.FileSize(t, file), max(left, 1), "the file is not extended")

			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			end := l.Offsets().End
			require.Less(t, end, int64(301))
			require.Equal(t, testkit.Span(0, end-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
			testkit.AppendEach(t, l, testkit.Many(5, 3000)...)
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, l.Dir())
		})
	}
}

func TestForeignBytesPastEndFailAppendAndAreKept(t *testing.T) {
	for _, row := range []struct {
		name   string
		usedUp bool
	}{{"in the preallocated space", false}, {"where the next append preallocates", true}} {
		t.Run(row.name, func(t *testing.T) {
			l, file := openPreallocated(t, seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, AheadBytes: 32 << 10})
			for size := int64(0); row.usedUp && testkit.FileSize(t, file)-testkit.Stats(t, l).Size >= size; {
				before := testkit.Stats(t, l).Size
				testkit.AppendEach(t, l, testkit.Many(1, 2000)...)
				size = testkit.Stats(t, l).Size - before
			}
			end := l.Offsets().End
			f, err := os.OpenFile(file, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = f.WriteAt(testkit.PlainBatch(t, end, end+1), testkit.Stats(t, l).Size)
			require.NoError(t, err)
			require.NoError(t, f.Close())
			_, err = l.Append(testkit.Many(1, 2000), nil)
			require.ErrorIs(t, err, seglog.ErrFailed)
			l.Close()
			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			require.EqualValues(t, end+2, l.Offsets().End)
		})
	}
}

// A read-only log and a copy of the files both have every record that was appended through the mmap.
func TestMmapAppendsAreVisibleInFile(t *testing.T) {
	l, _ := openPreallocated(t, seglog.Options{AheadBytes: 16 << 10, TimestampAfterMax: -1})
	for i := range 20 {
		testkit.AppendEach(t, l, testkit.Many(30, int64(2000+i))...)
		end := l.Offsets().End
		view := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
		require.Equal(t, end, view.Offsets().End)
		require.Equal(t, testkit.ReadAll(t, l, 0), testkit.ReadAll(t, view, 0))
		testkit.CloseLog(t, view)
	}
	copied := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
	require.Equal(t, testkit.ReadAll(t, l, 0), testkit.ReadAll(t, copied, 0))
}
