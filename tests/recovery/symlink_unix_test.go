//go:build unix

package recovery_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// linkTo creates a symlink and its parent directory.
func linkTo(t *testing.T, target, link string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(link), 0o755))
	require.NoError(t, os.Symlink(target, link))
}

func TestABrokersLockCoversASymlinkedPartition(t *testing.T) {
	for name, place := range map[string]struct{ partition, link string }{
		"a link into the log directory":            {"data/orders-0", "elsewhere/p"},
		"a link to another disk":                   {"disk/orders-0", "data/orders-0"},
		"a link from one log directory to another": {"data/orders-0", "other/orders-0"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			partition, link := filepath.Join(root, place.partition), filepath.Join(root, place.link)
			testkit.WriteLog(t, partition, 0, testkit.PlainBatch(t, 0, 4))
			linkTo(t, partition, link)
			for _, dir := range []string{"data", "other"} {
				require.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
				testkit.WriteFile(t, filepath.Join(root, dir, "meta.properties"), []byte("version=1\n"))
			}
			broker, err := vfs.OS.Lock(filepath.Join(root, "data", ".lock"), vfs.Exclusive)
			require.NoError(t, err)
			before := testkit.Traces(t, partition)
			t.Chdir(link)
			for _, path := range []string{link, "."} {
				for _, apply := range []bool{false, true} {
					_, err = seglog.Repair(t.Context(), path, seglog.RepairOptions{Apply: apply})
					require.ErrorIs(t, err, seglog.ErrLocked)
					_, err = seglog.Reindex(t.Context(), path, seglog.ReindexOptions{DryRun: !apply})
					require.ErrorIs(t, err, seglog.ErrLocked)
				}
				_, err = seglog.Open(path, testkit.Quick)
				require.ErrorIs(t, err, seglog.ErrLocked)
			}
			testkit.RequireUntouched(t, partition, before)

			require.NoError(t, broker.Close())
			marker := filepath.Join(root, "data", ".kafka_cleanshutdown")
			testkit.WriteFile(t, marker, nil)
			testkit.OpenLog(t, link, testkit.Quick)
			require.NoFileExists(t, marker)
		})
	}
}

// The checkpoint in the target's log directory sets the log start offset to 3.
func TestASymlinkedLogUsesTheCheckpointsOfItsTarget(t *testing.T) {
	root := t.TempDir()
	partition, link := filepath.Join(root, "data", "orders-0"), filepath.Join(root, "p")
	testkit.WriteLog(t, partition, 0, testkit.PlainBatch(t, 0, 4))
	linkTo(t, partition, link)
	testkit.WriteFile(t, filepath.Join(root, "data", "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 5\n"))
	testkit.WriteFile(t, filepath.Join(root, "data", "log-start-offset-checkpoint"), []byte("0\n1\norders 0 3\n"))
	require.Equal(t, int64(3), testkit.OpenLog(t, link, testkit.Quick).Offsets().Start)
}

// Kafka follows a symlink to a partition on another disk. A Dir that ignored it would drop the partition's
// checkpoint entries.
func TestADirFollowsSymlinksToPartitions(t *testing.T) {
	root := t.TempDir()
	data, moved := filepath.Join(root, "data"), filepath.Join(root, "disk", "orders-0")
	d := testkit.OpenDir(t, data, testkit.Manual)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(5, 1)...)
	require.NoError(t, l.DeleteBefore(2))
	require.NoError(t, d.Close())
	require.NoError(t, os.Mkdir(filepath.Dir(moved), 0o755))
	require.NoError(t, os.Rename(filepath.Join(data, "orders-0"), moved))
	linkTo(t, moved, filepath.Join(data, "orders-0"))

	d = testkit.OpenDir(t, data, testkit.Manual)
	require.Equal(t, testkit.Span(2, 4), testkit.OffsetsOf(testkit.ReadAll(t, testkit.Partition(t, d, "orders", 0), 2)))
	require.NoError(t, d.Close())
	require.Contains(t, string(testkit.ReadFile(t, filepath.Join(data, "log-start-offset-checkpoint"))), "orders 0 2\n")

	d = testkit.OpenDir(t, data, testkit.Manual)
	require.NoError(t, d.DeletePartition("orders", 0))
	require.NoError(t, d.Close())
	d = testkit.OpenDir(t, data, testkit.Manual)
	require.NoError(t, d.Maintain(t.Context()))
	require.Empty(t, d.Leftovers())
	require.NotEmpty(t, testkit.Names(t, moved), "the target of the link stays")
}

func TestADirRefusesASymlinkToAPartitionOfARunningBroker(t *testing.T) {
	root := t.TempDir()
	data, theirs := filepath.Join(root, "data"), filepath.Join(root, "theirs")
	testkit.WriteLog(t, filepath.Join(theirs, "orders-0"), 0, testkit.PlainBatch(t, 0, 4))
	testkit.WriteFile(t, filepath.Join(theirs, "meta.properties"), []byte("version=1\n"))
	linkTo(t, filepath.Join(theirs, "orders-0"), filepath.Join(data, "orders-0"))
	broker, err := vfs.OS.Lock(filepath.Join(theirs, ".lock"), vfs.Exclusive)
	require.NoError(t, err)
	d := testkit.OpenDir(t, data, testkit.Manual)
	_, err = d.Partition("orders", 0)
	require.ErrorIs(t, err, seglog.ErrLocked)
	require.NoError(t, broker.Close())
	require.Equal(t, int64(5), testkit.Partition(t, d, "orders", 0).Offsets().End)
}

// The Dir's lock would not stop a process that opens the partition by its real path.
func TestASymlinkedPartitionOfADirHasItsOwnLock(t *testing.T) {
	root := t.TempDir()
	real := filepath.Join(root, "disk", "orders-0")
	testkit.WriteLog(t, real, 0, testkit.PlainBatch(t, 0, 4))
	linkTo(t, real, filepath.Join(root, "data", "orders-0"))
	d := testkit.OpenDir(t, filepath.Join(root, "data"), testkit.Manual)
	l := testkit.Partition(t, d, "orders", 0)
	_, err := seglog.Open(real, seglog.Options{})
	require.ErrorIs(t, err, seglog.ErrLocked)
	require.NoError(t, l.Close())
	require.Equal(t, int64(5), testkit.Partition(t, d, "orders", 0).Offsets().End, "it can be opened again")
	require.NoError(t, d.Close())
	require.NoError(t, testkit.OpenLog(t, real, seglog.Options{}).Close())
}

func TestRecoverRejectsADestinationSymlinkedIntoItsSource(t *testing.T) {
	root := t.TempDir()
	real, link := filepath.Join(root, "data", "orders-0"), filepath.Join(root, "p")
	testkit.WriteLog(t, real, 0, testkit.PlainBatch(t, 0, 4))
	testkit.WriteFile(t, filepath.Join(root, "data", "meta.properties"), []byte("version=1\n"))
	linkTo(t, real, link)
	for _, source := range []string{link, real} {
		_, err := seglog.Recover(t.Context(), source, filepath.Join(link, "new-0"), seglog.RecoverOptions{})
		require.ErrorContains(t, err, "is inside the directory being recovered")
	}
}
