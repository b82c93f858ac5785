package dir_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestAFolderWithOnlyOtherFilesIsNoPartition(t *testing.T) {
	root := t.TempDir()
	d := testkit.OpenDir(t, root, testkit.Manual)
	testkit.Create(t, d, "q", 0)
	require.NoError(t, d.Close())
	files := map[string]string{"q-2026": "notes.txt", "backup-20270110": "meta.properties", "q-1": "2026.log"}
	for folder, file := range files {
		require.NoError(t, os.Mkdir(filepath.Join(root, folder), 0o755))
		testkit.WriteFile(t, filepath.Join(root, folder, file), []byte("text"))
	}

	for _, opts := range []seglog.DirOptions{{ReadOnly: true}, testkit.Manual} {
		d = testkit.OpenDir(t, root, opts)
		require.Equal(t, map[string]int32{"q": 1}, d.PartitionCounts())
		require.Len(t, d.Leftovers(), len(files))
	}
	require.ErrorIs(t, d.DeletePartition("q", 2026), seglog.ErrNoPartition)
	_, err := d.EnsurePartition("q", 1)
	require.ErrorContains(t, err, filepath.Join(root, "q-1"))
	require.NoError(t, d.Maintain(t.Context()))
	require.NoError(t, d.Close())
	for folder, file := range files {
		require.Equal(t, []string{file}, testkit.Names(t, filepath.Join(root, folder)))
	}
}

// Such a folder is the mount point of a disk that is not mounted.
func TestARecordedPartitionWithOnlyOtherFilesStaysAPartition(t *testing.T) {
	for _, listed := range []bool{true, false} {
		root := t.TempDir()
		d := testkit.OpenDir(t, root, testkit.Manual)
		testkit.Plain(t, testkit.Create(t, d, "q", 0), 3)
		require.NoError(t, d.Close())
		require.NoError(t, os.RemoveAll(filepath.Join(root, "q-0")))
		require.NoError(t, os.MkdirAll(filepath.Join(root, "q-0", "lost+found"), 0o755))
		if !listed { // the checkpoints still have it
			require.NoError(t, os.Remove(filepath.Join(root, "seglog.partitions")))
		}
		d = testkit.OpenDir(t, root, testkit.Manual)
		require.Empty(t, d.Leftovers())
	}
}

func TestADeletedPartitionLeavesTheTargetOfItsLink(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a link needs a privilege")
	}
	root, target := t.TempDir(), filepath.Join(t.TempDir(), "q-0")
	opts := testkit.Manual
	opts.Log.FileDeleteDelay = -1
	d := testkit.OpenDir(t, root, opts)
	testkit.Plain(t, testkit.Create(t, d, "q", 0), 3)
	require.NoError(t, d.Close())
	require.NoError(t, os.Rename(filepath.Join(root, "q-0"), target))
	require.NoError(t, os.Symlink(target, filepath.Join(root, "q-0")))

	d = testkit.OpenDir(t, root, opts)
	require.NoError(t, d.DeletePartition("q", 0))
	require.NoError(t, d.Maintain(t.Context()))
	left, err := filepath.Glob(filepath.Join(root, "q-0*"))
	require.NoError(t, err)
	require.Empty(t, left)
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, target, seglog.Options{ReadOnly: true}), 0), 3)
}
