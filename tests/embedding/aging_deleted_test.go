package embedding_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
)

func churn(t *testing.T, d *seglog.Dir, prefix string, topics int) {
	for n := range topics {
		topic := fmt.Sprint(prefix, n)
		ensure(t, d, topic)
		require.NoError(t, d.DeletePartition(topic, 0))
	}
	time.Sleep(time.Second)
}

func listSize(t *testing.T, dir string) int {
	return int(testkit.FileSize(t, filepath.Join(dir, partitionlist.FileName)))
}

func TestDeletedTopicsLeaveNothingBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.OpenDir(t, t.TempDir(), dirOptions())
		require.NoError(t, d.AlterTopic("first0", map[string]string{"retention.ms": "5000"}))
		churn(t, d, "first", 70)
		before := int(memory().HeapAlloc)
		churn(t, d, "second", 300)
		each := (int(memory().HeapAlloc) - before) / 300
		t.Logf("%d bytes of heap for each topic", each)
		assert.Less(t, each, 500)
		assert.Less(t, listSize(t, d.Path()), 10_000)
		assert.Equal(t, 5*time.Second, d.TopicOptions("first0").RetentionTime, "settings outlive the partitions")
	})
}

func TestAnOpenShrinksTheListOfAnEarlierRelease(t *testing.T) {
	path := t.TempDir()
	list, err := partitionlist.Read(vfs.OS, path)
	require.NoError(t, err)
	var names []string
	for n := range effort.Quick(1000, 100_000) {
		names = append(names, fmt.Sprintf("job%d-0", n))
	}
	require.NoError(t, list.Change(names, func(string, partitionlist.Entry) partitionlist.Entry {
		return partitionlist.Entry{State: partitionlist.Gone}
	}))
	before := listSize(t, path)
	testkit.OpenDir(t, path, dirOptions())
	t.Logf("%d bytes before, %d after", before, listSize(t, path))
	require.Less(t, listSize(t, path), 500)
}

func TestABackupTellsAForgottenDeletionFromALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, path := newStore(), t.TempDir()
		run := func(do func(*seglog.Dir)) seglog.BackupResult {
			d := testkit.OpenDir(t, path, dirOptions())
			do(d)
			require.NoError(t, d.Close())
			res, err := seglog.BackupTo(t.Context(), path, store, seglog.BackupOptions{})
			require.NoError(t, err)
			return res
		}
		run(func(d *seglog.Dir) {
			for _, topic := range []string{"kept", "deleted", "lost"} {
				put(t, ensure(t, d, topic), "key", "value")
			}
			churn(t, d, "a", 70)
		})
		older := t.TempDir()
		require.NoError(t, os.CopyFS(older, os.DirFS(path)))
		run(func(d *seglog.Dir) { put(t, ensure(t, d, "newer"), "key", "value") })
		require.NoError(t, os.RemoveAll(path))
		require.NoError(t, os.CopyFS(path, os.DirFS(older)))
		require.Equal(t, []string{"newer-0"}, run(func(*seglog.Dir) {}).Absent)

		require.NoError(t, os.RemoveAll(filepath.Join(path, "lost-0")))
		res := run(func(d *seglog.Dir) {
			require.NoError(t, d.DeletePartition("deleted", 0))
			churn(t, d, "b", 70)
		})
		require.False(t, onDisk(t, path, "deleted-0"))
		require.Equal(t, []string{"lost-0", "newer-0"}, res.Absent)
		require.Equal(t, []string{"kept-0", "lost-0", "newer-0"}, slices.Sorted(maps.Keys(res.Logs)))

		require.NoError(t, os.RemoveAll(path))
		res = run(func(d *seglog.Dir) {
			ensure(t, d, "other")
			churn(t, d, "c", 70)
		})
		require.Equal(t, []string{"kept-0", "lost-0", "newer-0"}, res.Absent)
	})
}

func TestTheListKeepsADeletedPartitionThatAShareGroupKnows(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), dirOptions())
	known := [16]byte{1, 3}
	put(t, ensure(t, d, "__share_group_state"), "group"+string(known[:])+"rest", "state")
	for n := range byte(70) {
		topic := fmt.Sprint("job", n)
		require.NoError(t, d.CreatePartitions(topic, []int32{0}, &seglog.CreateOptions{TopicID: [16]byte{1, n}}))
		require.NoError(t, d.DeletePartition(topic, 0))
	}
	list, err := partitionlist.Read(vfs.OS, d.Path())
	require.NoError(t, err)
	require.Equal(t, partitionlist.Gone, list.Get("job3-0").State)
	require.Equal(t, partitionlist.Unlisted, list.Get("job4-0").State)
}
