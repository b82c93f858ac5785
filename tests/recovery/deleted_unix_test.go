//go:build unix

package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// deletions are ways to lose the active segment of a log. Each gets the log's directory.
var deletions = map[string]func(dir string) error{
	"the parent":    func(dir string) error { return os.RemoveAll(filepath.Dir(dir)) },
	"the directory": os.RemoveAll,
	"the segment":   func(dir string) error { return os.Remove(testkit.SegmentFile(dir, 0, ".log")) },
	"replaced by a copy": func(dir string) error {
		path := testkit.SegmentFile(dir, 0, ".log")
		data, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path+".copy", data, 0o644)
		}
		if err == nil {
			err = os.Rename(path+".copy", path)
		}
		return err
	},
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
	for name, remove := range deletions {
		t.Run(name, func(t *testing.T) {
			l, err := seglog.Open(filepath.Join(t.TempDir(), "data", "log"), seglog.Options{})
			require.NoError(t, err)
			testkit.AppendEach(t, l, testkit.Many(3, 1)...)
			require.NoError(t, remove(l.Dir()))
			requireRefusesAppends(t, l)
			require.ErrorIs(t, l.Close(), seglog.ErrFailed)
		})
		for _, journal := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, journal %v", name, journal), func(t *testing.T) {
				d, err := seglog.OpenDir(filepath.Join(t.TempDir(), "data"), seglog.DirOptions{Journal: journal, ManualMaintenance: true})
				require.NoError(t, err)
				l := testkit.Create(t, d, "t", 0)
				testkit.AppendEach(t, l, testkit.Many(3, 1)...)
				require.NoError(t, d.CheckFiles())
				require.NoError(t, remove(l.Dir()))
				requireRefusesAppends(t, l)
				require.ErrorIs(t, d.CheckFiles(), seglog.ErrMoved)
				require.ErrorIs(t, d.Close(), seglog.ErrFailed)
			})
		}
	}
}

func TestALogWithClosedFilesFindsThemDeleted(t *testing.T) {
	for _, idle := range []bool{false, true} {
		d, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{MaxOpenSegments: 1, ManualMaintenance: true})
		require.NoError(t, err)
		l := testkit.Create(t, d, "t", 0)
		testkit.AppendEach(t, l, testkit.Many(1, 1)...)
		for n := range int32(4) { // they close the files of l
			testkit.AppendEach(t, testkit.Create(t, d, "other", n), testkit.Many(1, 1)...)
		}
		require.NoError(t, os.RemoveAll(l.Dir()))
		if idle {
			require.ErrorIs(t, d.CheckFiles(), seglog.ErrFailed)
		}
		requireRefusesAppends(t, l)
		testkit.AppendEach(t, testkit.Partition(t, d, "other", 0), testkit.Many(1, 1)...)
		require.ErrorIs(t, d.Close(), seglog.ErrFailed)
	}
}

func TestADeletedJournalAcknowledgesNothing(t *testing.T) {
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

func TestADirFindsADeletedFileThatIsNeverSynced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}})
		require.NoError(t, err)
		l := testkit.Create(t, d, "t", 0)
		testkit.AppendEach(t, l, testkit.Many(1, 1)...)
		require.NoError(t, os.RemoveAll(l.Dir()))
		time.Sleep(6 * time.Second) // of the test's clock
		requireRefusesAppends(t, l)
		require.ErrorIs(t, d.Close(), seglog.ErrFailed)
	})
}

func TestCheckFilesFindsAMovedDirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := testkit.OpenDir(t, path, testkit.Manual)
	require.NoError(t, os.Rename(path, path+".old"))
	require.ErrorIs(t, d.CheckFiles(), seglog.ErrMoved)
	require.NoError(t, os.Rename(path+".old", path))
	require.NoError(t, d.CheckFiles())
}
