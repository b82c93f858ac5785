package remote_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/remote"
)

// backedUpOnce returns a directory that does not ship, with 30 records in three sealed segments, and a store with
// its backup.
func backedUpOnce(t *testing.T) (dir string, store remote.Store) {
	dir, store = t.TempDir(), simstore.New().Client()
	d := testkit.OpenDir(t, dir, testkit.Manual)
	l, err := d.CreatePartition("orders", 0, &seglog.CreateOptions{TopicID: [16]byte{1}})
	require.NoError(t, err)
	for range 3 {
		testkit.AppendEach(t, l, testkit.Many(10, 1)...)
		testkit.Roll(t, l)
	}
	_, err = d.BackupTo(t.Context(), store, seglog.BackupOptions{})
	require.NoError(t, err)
	require.NoError(t, d.Close())
	return dir, store
}

func TestOnlyARecreatedPartitionReplacesItsOneTimeBackup(t *testing.T) {
	for _, how := range []string{"deleted", "removed", "emptied"} {
		t.Run(how, func(t *testing.T) {
			dir, store := backedUpOnce(t)
			partition := filepath.Join(dir, "orders-0")
			if how != "deleted" {
				require.NoError(t, os.RemoveAll(partition))
			}
			if how == "emptied" {
				require.NoError(t, os.Mkdir(partition, 0o755))
			}
			d := testkit.OpenDir(t, dir, testkit.Manual)
			if how == "deleted" {
				require.NoError(t, d.DeletePartition("orders", 0))
			}
			var err error
			if how == "deleted" {
				_, err = d.CreatePartition("orders", 0, &seglog.CreateOptions{TopicID: [16]byte{2}})
			} else {
				_, err = d.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
			}
			require.NoError(t, err)
			testkit.AppendEach(t, testkit.Partition(t, d, "orders", 0), testkit.Many(5, 1)...)

			res, err := d.BackupTo(t.Context(), store, seglog.BackupOptions{})
			require.NoError(t, err)
			require.Equal(t, how == "deleted", len(res.Recreated) == 1, "a repaired partition continues its offsets")
			restored := t.TempDir()
			_, err = seglog.RestoreFrom(t.Context(), store, restored, seglog.RestoreFromOptions{})
			require.NoError(t, err)
			require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, filepath.Join(restored, "orders-0"), testkit.Quick), seglog.FromStart), 5)
		})
	}
}

func TestARepairFetchesFromAOneTimeBackup(t *testing.T) {
	effort.Slow(t)
	dir, store := backedUpOnce(t)
	partition := filepath.Join(dir, "orders-0")
	require.NoError(t, os.Remove(testkit.SegmentFile(partition, 10, ".log")))
	report, err := seglog.Repair(t.Context(), partition, seglog.RepairOptions{Apply: true, Remote: store})
	require.NoError(t, err)
	require.Empty(t, report.Gaps)
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, partition, testkit.Quick), 0), 30)
}

func TestARepairKeepsASplitBatchThatTheStoreHasWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withTieredAndPlain(t)
		require.NoError(t, w.open())
		at, err := w.log("plain", 0).Append(testkit.Many(3, time.Now().UnixMilli()), nil)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		l := testkit.OpenLog(t, "data/plain-0", seglog.Options{FS: w.disk.FS(), SegmentIndexBytes: 4096})
		require.NoError(t, l.TruncateTo(at.LastOffset))
		testkit.CloseLog(t, l)
		_, err = seglog.Repair(t.Context(), "data/plain-0", seglog.RepairOptions{Apply: true, FS: w.disk.FS(), Remote: w.client})
		require.NoError(t, err)
		require.Empty(t, w.filesOf("plain-0", ".cut"))
		require.NoError(t, w.open())
		require.Equal(t, at.LastOffset, w.log("plain", 0).Offsets().End)
		w.ship()
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
	})
}
