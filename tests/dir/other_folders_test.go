package dir_test

import (
	"os"
	"path/filepath"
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
