package recovery_test

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// deletable returns the real file system, or the simulated one on Windows, which does not remove
// a directory with open files.
func deletable(t *testing.T) (fsys vfs.FS, path string) {
	if runtime.GOOS == "windows" {
		return logtest.NewDisk(logtest.DiskOptions{}).FS(), filepath.FromSlash("/data")
	}
	return vfs.OS, filepath.Join(t.TempDir(), "data")
}

// deletions returns ways to delete the active segment of a log. Each takes the log's directory.
func deletions() map[string]func(fsys vfs.FS, dir string) error {
	ways := map[string]func(vfs.FS, string) error{
		"the parent":    func(fsys vfs.FS, dir string) error { return vfs.RemoveTree(fsys, filepath.Dir(dir)) },
		"the directory": vfs.RemoveTree,
		"the segment":   func(fsys vfs.FS, dir string) error { return fsys.Remove(testkit.SegmentFile(dir, 0, ".log")) },
	}
	if runtime.GOOS != "windows" { // the simulated disk has no inode numbers
		ways["replaced by a copy"] = func(fsys vfs.FS, dir string) error {
			path := testkit.SegmentFile(dir, 0, ".log")
			data, err := vfs.ReadFile(fsys, path, 1<<30)
			if err != nil {
				return err
			}
			return vfs.WriteFileAtomic(fsys, path, data)
		}
	}
	return ways
}

func requireRefusesAppends(t *testing.T, l *seglog.Log) {
	t.Helper()
	durable := l.Offsets().Durable
	for range 2 {
		_, err := l.Append(testkit.Many(1, 1), nil)
		require.ErrorIs(t, err, seglog.ErrFailed)
		require.ErrorIs(t, err, seglog.ErrMoved)
	}
	require.Equal(t, durable, l.Offsets().Durable)
	require.ErrorContains(t, testkit.Stats(t, l).Failed, "00000000000000000000.log was deleted")
}

func TestNoAppendIsAcknowledgedIntoADeletedFile(t *testing.T) {
	for name, remove := range deletions() {
		t.Run(name, func(t *testing.T) {
			fsys, path := deletable(t)
			l, err := seglog.Open(filepath.Join(path, "log"), seglog.Options{FS: fsys})
			require.NoError(t, err)
			testkit.AppendEach(t, l, testkit.Many(3, 1)...)
			require.NoError(t, remove(fsys, l.Dir()))
			requireRefusesAppends(t, l)
			require.ErrorIs(t, l.Close(), seglog.ErrFailed)
		})
		// With a journal, the deletion is tested before both an even and an odd fsync, because every fsync
		// must check.
		for appends, journal := range map[int]bool{2: false, 3: true, 4: true} {
			t.Run(fmt.Sprintf("%s, journal %v, %d appends", name, journal, appends), func(t *testing.T) {
				fsys, path := deletable(t)
				d, err := seglog.OpenDir(path, seglog.DirOptions{FS: fsys, Journal: journal, ManualMaintenance: true})
				require.NoError(t, err)
				l := testkit.Create(t, d, "t", 0)
				testkit.AppendEach(t, l, testkit.Many(appends, 1)...)
				require.NoError(t, d.CheckFiles())
				require.NoError(t, remove(fsys, l.Dir()))
				requireRefusesAppends(t, l)
				require.ErrorIs(t, d.CheckFiles(), seglog.ErrMoved)
				require.ErrorIs(t, d.Close(), seglog.ErrFailed)
			})
		}
	}
}

func TestDeletionIsDetectedWhileTheFilesOfALogAreClosed(t *testing.T) {
	for _, idle := range []bool{false, true} {
		fsys, path := deletable(t)
		d, err := seglog.OpenDir(path, seglog.DirOptions{FS: fsys, MaxOpenSegments: 1, ManualMaintenance: true})
		require.NoError(t, err)
		l := testkit.Create(t, d, "t", 0)
		testkit.AppendEach(t, l, testkit.Many(1, 1)...)
		for n := range int32(4) { // MaxOpenSegments makes these close the files of l
			testkit.AppendEach(t, testkit.Create(t, d, "other", n), testkit.Many(1, 1)...)
		}
		require.NoError(t, vfs.RemoveTree(fsys, l.Dir()))
		if idle {
			require.ErrorIs(t, d.CheckFiles(), seglog.ErrFailed)
		}
		requireRefusesAppends(t, l)
		testkit.AppendEach(t, testkit.Partition(t, d, "other", 0), testkit.Many(1, 1)...)
		require.ErrorIs(t, d.Close(), seglog.ErrFailed)
	}
}

func TestAppendsStayDurableAfterTheJournalIsDeleted(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.DirOptions{FS: disk.FS(), Journal: true, ManualMaintenance: true}
	l := testkit.Create(t, testkit.OpenDir(t, "/data", opts), "t", 0)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	require.NoError(t, vfs.RemoveTree(disk.FS(), "/data/"+layout.JournalDirName))
	require.NoError(t, disk.FS().SyncDir("/data"))
	testkit.AppendEach(t, l, testkit.Many(2, 1)...)
	for state := range disk.States(20, 1) {
		opts.FS = state.FS()
		require.EqualValues(t, 5, testkit.Partition(t, testkit.OpenDir(t, "/data", opts), "t", 0).Offsets().End)
	}
}

func TestADirDetectsADeletedSegmentWithSyncNever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys, path := deletable(t)
		d, err := seglog.OpenDir(path, seglog.DirOptions{FS: fsys, Log: seglog.Options{Sync: seglog.SyncNever}})
		require.NoError(t, err)
		l := testkit.Create(t, d, "t", 0)
		testkit.AppendEach(t, l, testkit.Many(1, 1)...)
		require.NoError(t, vfs.RemoveTree(fsys, l.Dir()))
		time.Sleep(6 * time.Second) // synctest's fake clock
		requireRefusesAppends(t, l)
		require.ErrorIs(t, d.Close(), seglog.ErrFailed)
	})
}
