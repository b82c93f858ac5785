package dir_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/stretchr/testify/require"
)

func TestTopicsThatDifferInCaseNeverShareADirectory(t *testing.T) {
	path := t.TempDir()
	d := testkit.OpenDir(t, path, seglog.DirOptions{})
	testkit.Put(t, testkit.Create(t, d, "orders", 0), "k", "v")
	_, distinct := os.Stat(filepath.Join(path, "Orders-0"))
	for n := range int32(2) {
		l, err := d.EnsurePartition("Orders", n)
		if distinct == nil {
			require.ErrorContains(t, err, "differs only in case")
			continue
		}
		require.NoError(t, err)
		require.Zero(t, l.Offsets().End)
	}
	testkit.Create(t, d, "orders", 1)
}

func TestTopicNamedLikeADeviceIsRejectedOnlyOnWindows(t *testing.T) {
	_, err := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{}).CreatePartition("aux.events", 0, nil)
	if runtime.GOOS == "windows" && err != nil { // Windows 11 allows the name
		require.ErrorContains(t, err, "for a device")
		return
	}
	require.NoError(t, err)
}

// Windows cannot rename a directory that contains an open file. Wine can, so the test uses a simulated
// disk.
func TestDirectoriesAreRenamedWithNothingOpenInThem(t *testing.T) {
	fsys := logtest.NewDisk(logtest.DiskOptions{WindowsLike: true}).FS()
	opts := seglog.DirOptions{FS: fsys, Journal: true, JournalBytes: 8 << 10, Log: seglog.Options{KeyIndex: true, SegmentBytes: 500}}
	d := testkit.OpenDir(t, "logs", opts)
	l := testkit.Create(t, d, "a", 0)
	for range 30 {
		testkit.Put(t, l, "k", "v")
	}
	_, found, err := l.LatestByKey(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.True(t, found)
	_, err = d.Backup(t.Context(), "backup")
	require.NoError(t, err)

	reader := testkit.OpenLog(t, l.Dir(), seglog.Options{FS: fsys, ReadOnly: true})
	require.Len(t, testkit.ReadAll(t, reader, 0), 30)
	require.ErrorContains(t, d.DeletePartition("a", 0), "in use")
	l = testkit.Partition(t, d, "a", 0)
	testkit.Put(t, l, "k", "v")
	require.Len(t, testkit.ReadAll(t, l, 0), 31, "a refused deletion loses no records")
	require.NoError(t, reader.Close())
	require.NoError(t, d.DeletePartition("a", 0))

	_, err = seglog.Restore(t.Context(), "backup", "restored", &seglog.RestoreOptions{FS: fsys})
	require.NoError(t, err)
	require.Len(t, testkit.ReadAll(t, testkit.Partition(t, testkit.OpenDir(t, "restored", opts), "a", 0), 0), 30)
}
