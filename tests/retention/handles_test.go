package retention_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// The number of open file descriptors is bounded, however many segments there are.
func TestSegmentsThatAreNotUsedAreClosed(t *testing.T) {
	opts := seglog.Options{SegmentBytes: 200, Sync: seglog.SyncNever, MaxOpenSegments: 8}
	l, err := seglog.Open(filepath.Join(t.TempDir(), "orders-0"), opts)
	require.NoError(t, err)
	for i := range 400 {
		_, err := l.Append([]seglog.Record{{Value: make([]byte, 50), Timestamp: int64(1000 + i)}}, nil)
		require.NoError(t, err)
	}
	segments, err := l.Segments()
	require.NoError(t, err)
	require.Greater(t, len(segments), 100)
	before := openFiles(t)
	for round := range int64(3) {
		for i := range int64(400) {
			r, err := l.Get((i*37 + round) % 400)
			require.NoError(t, err)
			require.Equal(t, 1000+r.Offset, r.Timestamp)
		}
		_, found, err := l.OffsetForTime(1399)
		require.NoError(t, err)
		require.True(t, found)
		require.LessOrEqual(t, openFiles(t), before+12)
	}
	require.NoError(t, l.Close())
}

// A writer that is faster than the disk does not run out of descriptors.
func TestAWriterWaitsForFlushesWhenTooManyFilesAreOpen(t *testing.T) {
	opts := testkit.Quick
	opts.SegmentBytes, opts.MaxOpenSegments = 200, 8
	l := testkit.OpenLog(t, t.TempDir(), opts)
	before, most := openFiles(t), 0
	for range 500 {
		_, err := l.Append(testkit.Many(1, 100), nil)
		require.NoError(t, err)
		most = max(most, openFiles(t))
	}
	require.LessOrEqual(t, most, before+3*(8+1+2), "the limit includes the precreated next segment")
}

// Recovery of many unflushed segments does not run out of descriptors either.
func TestRecoveryClosesEachSegmentAfterScanningIt(t *testing.T) {
	stuck := make(chan struct{})
	l := testkit.OpenLog(t, t.TempDir(), testkit.StuckFlush(stuck))
	testkit.RollOften(t, l, 0, 100)
	to := testkit.Crash(t, l)
	close(stuck)
	testkit.CloseLog(t, l)

	opts, most := testkit.Quick, 0
	before := openFiles(t)
	opts.MaxOpenSegments = 5
	opts.FS = &openHook{FS: vfs.OS, hook: func() { most = max(most, openFiles(t)) }}
	l = testkit.OpenLog(t, to, opts)
	require.Greater(t, testkit.Stats(t, l).Recovery.Scanned, 90)
	require.LessOrEqual(t, most, before+3*5)
	require.EqualValues(t, 100, l.Offsets().End)
}

// openHook calls hook before each file is opened.
type openHook struct {
	vfs.FS
	hook func()
}

func (h *openHook) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	h.hook()
	return h.FS.OpenFile(name, flag, perm)
}

// openFiles returns the number of file descriptors of this process, or 0 if the OS does not list them.
func openFiles(t *testing.T) int {
	t.Helper()
	if runtime.GOOS != "linux" { // Wine shows /proc too, very slowly
		return 0
	}
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0
	}
	return len(entries)
}
