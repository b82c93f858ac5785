package remote_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/remote"
)

func TestABackupOfAnOpenDirStoresTheHealthyPartitions(t *testing.T) {
	losses := []string{"segment", "directory"}
	if runtime.GOOS != "windows" { // an open file cannot be removed there
		losses = append(losses, "segment of an open log")
	}
	for _, lost := range losses {
		for _, earlier := range []int64{0, 6} {
			path, opts := t.TempDir(), seglog.AppDirOptions()
			opts.Log.SegmentBytes, opts.Log.SegmentIndexBytes, opts.Log.Sync = 1000, 1024, seglog.SyncNever
			store, err := remote.NewDirectory(t.TempDir(), nil)
			require.NoError(t, err)
			d, err := seglog.OpenDir(path, opts)
			require.NoError(t, err)
			write := func(topic string) {
				l, err := d.EnsurePartition(topic, 0)
				require.NoError(t, err)
				for range 6 {
					_, err = l.Append([]seglog.Record{{Value: make([]byte, 600)}}, nil)
					require.NoError(t, err)
				}
			}
			write("bad")
			write("good")
			if earlier > 0 {
				_, err = d.BackupTo(t.Context(), store, seglog.BackupOptions{})
				require.NoError(t, err)
			}
			write("bad")
			victim := filepath.Join(path, "bad-0", "00000000000000000008.log")
			require.FileExists(t, victim)
			if lost == "directory" {
				victim = filepath.Dir(victim)
			}
			if lost == "segment of an open log" {
				require.NoError(t, os.Remove(victim))
			} else {
				require.NoError(t, d.Close())
				require.NoError(t, os.RemoveAll(victim))
				d, err = seglog.OpenDir(path, opts)
				require.NoError(t, err)
			}
			write("good")

			res, err := d.BackupTo(t.Context(), store, seglog.BackupOptions{})
			if lost == "directory" {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, seglog.ErrCorrupt, lost)
				require.ErrorContains(t, err, "bad-0", lost)
			}
			require.Equal(t, []string{"bad-0"}, res.Absent, "%s: %v", lost, err)
			_ = d.Close() // it may report the loss

			target := t.TempDir()
			point, err := seglog.RestoreFrom(t.Context(), store, target, seglog.RestoreFromOptions{})
			require.NoError(t, err, lost)
			require.Equal(t, []string{"bad-0"}, point.LeftOut, lost)
			require.Equal(t, earlier, point.Logs["bad-0"].End, lost)
			good := testkit.OpenLog(t, filepath.Join(target, "good-0"), seglog.Options{ReadOnly: true})
			require.Len(t, testkit.ReadAll(t, good, 0), 12, lost)
		}
	}
}

func TestDirBackupFailsWithoutALostPartition(t *testing.T) {
	path, target := t.TempDir(), t.TempDir()
	d := testkit.OpenDir(t, path, seglog.AppDirOptions())
	for _, topic := range []string{"bad", "good"} {
		testkit.Put(t, testkit.Create(t, d, topic, 0), "key", "value")
	}
	require.NoError(t, d.Close())
	require.NoError(t, os.RemoveAll(filepath.Join(path, "bad-0")))

	d = testkit.OpenDir(t, path, seglog.AppDirOptions())
	res, err := d.Backup(t.Context(), target)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.ErrorContains(t, err, "bad-0")
	require.EqualValues(t, 1, res.Logs["good-0"].End)

	require.NoError(t, d.DeletePartition("bad", 0))
	_, err = d.Backup(t.Context(), target)
	require.NoError(t, err)
}
