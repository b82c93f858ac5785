package dir_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

const wasDeleted = "this partition was deleted"

// forEachKindOfTopic runs a test for a topic without an id, and for one that has the same id each time it is created.
func forEachKindOfTopic(t *testing.T, test func(t *testing.T, opts *seglog.CreateOptions)) {
	t.Run("without an id", func(t *testing.T) { test(t, nil) })
	t.Run("with an id", func(t *testing.T) { test(t, &seglog.CreateOptions{TopicID: [16]byte{1}}) })
}

func TestTheFolderOfADeletedPartitionIsNoPartition(t *testing.T) {
	forEachKindOfTopic(t, func(t *testing.T, opts *seglog.CreateOptions) {
		root, moved := t.TempDir(), t.TempDir()
		d := testkit.OpenDir(t, root, testkit.Manual)
		testkit.Create(t, d, "other", 0)
		require.NoError(t, d.CreatePartitions("q", []int32{0, 1}, opts))
		testkit.Plain(t, testkit.Partition(t, d, "q", 1), 3)
		syncTree(t, root, moved)
		for range 2 { // the copy is not of the last deleted log
			require.NoError(t, d.DeletePartitions("q", []int32{0, 1}))
			require.NoError(t, d.CreatePartitions("q", []int32{0, 1}, opts))
		}
		require.NoError(t, d.DeletePartition("q", 1))
		for n := range int32(70) { // so many that seglog.partitions drops their lines
			testkit.Create(t, d, "many", n)
			require.NoError(t, d.DeletePartition("many", n))
		}
		require.NoError(t, d.Close())
		require.NotContains(t, string(testkit.ReadFile(t, filepath.Join(root, "seglog.partitions"))), "q-1")
		syncTree(t, root, moved)

		back := filepath.Join(moved, "q-1")
		before := testkit.Traces(t, back)
		for _, readOnly := range []bool{true, false} {
			_, err := seglog.Open(back, seglog.Options{ReadOnly: readOnly})
			require.ErrorContains(t, err, wasDeleted)
			d = testkit.OpenDir(t, moved, seglog.DirOptions{ReadOnly: readOnly, ManualMaintenance: true})
			require.EqualValues(t, 1, d.PartitionCounts()["q"])
			require.Contains(t, fmt.Sprint(d.Leftovers()), wasDeleted)
			require.NoError(t, d.Close())
		}
		report, err := seglog.Verify(t.Context(), back, seglog.VerifyOptions{})
		require.NoError(t, err)
		require.Equal(t, "partition_deleted", report.Problems[0].Kind)

		d = testkit.OpenDir(t, moved, testkit.Manual)
		_, err = d.EnsurePartition("q", 1)
		require.ErrorContains(t, err, wasDeleted)
		require.NoError(t, d.Maintain(t.Context()))
		require.Len(t, d.HealthProblems(), 1)
		testkit.RequireUntouched(t, back, before)

		require.NoError(t, os.Rename(back, filepath.Join(t.TempDir(), "q-1")))
		require.Empty(t, d.HealthProblems())
		testkit.Create(t, d, "q", 1)
	})
}

func TestAnotherFolderInThePlaceOfADeletedOneIsAPartition(t *testing.T) {
	for name, create := range map[string]func(t *testing.T, root string, opts *seglog.CreateOptions){
		"of a single log": func(t *testing.T, root string, _ *seglog.CreateOptions) {
			l := testkit.OpenLog(t, filepath.Join(root, "q-0"), seglog.Options{})
			testkit.Plain(t, l, 1)
			testkit.CloseLog(t, l)
		},
		"of a creation that was not listed": func(t *testing.T, root string, opts *seglog.CreateOptions) {
			path := filepath.Join(root, "seglog.partitions")
			list := testkit.ReadFile(t, path)
			d := testkit.OpenDir(t, root, testkit.Manual)
			l, err := d.CreatePartition("q", 0, opts)
			require.NoError(t, err)
			testkit.Plain(t, l, 1)
			require.NoError(t, d.Close())
			testkit.WriteFile(t, path, list)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachKindOfTopic(t, func(t *testing.T, opts *seglog.CreateOptions) {
				d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
				require.NoError(t, d.CreatePartitions("q", []int32{0}, opts))
				require.NoError(t, d.DeletePartition("q", 0))
				require.NoError(t, d.Close())
				create(t, d.Path(), opts)
				d = testkit.OpenDir(t, d.Path(), testkit.Manual)
				require.EqualValues(t, 1, testkit.Partition(t, d, "q", 0).Offsets().End)
				require.Empty(t, d.HealthProblems())
			})
		})
	}
}

func TestABrokerMayCreateADeletedPartitionAgainWithItsID(t *testing.T) {
	root := brokerDir(t, "4.3.1")
	d := testkit.OpenDir(t, root, testkit.Manual)
	p := d.Partitions()[len(d.Partitions())-1]
	path := filepath.Join(root, p.Name)
	require.FileExists(t, filepath.Join(path, layout.PartitionMetadataName))
	replica := testkit.CopyDir(t, path, t.TempDir())
	require.NoError(t, d.DeletePartition(p.Topic, p.Partition))
	require.NoError(t, d.Close())
	testkit.CopyDir(t, replica, path)
	testkit.Partition(t, testkit.OpenDir(t, root, testkit.Manual), p.Topic, p.Partition)
}

func TestACrashInADeletionOrACreationLeavesNoRefusedFolder(t *testing.T) {
	forEachKindOfTopic(t, func(t *testing.T, opts *seglog.CreateOptions) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		d := testkit.OpenDir(t, "data", seglog.DirOptions{FS: disk.FS(), ManualMaintenance: true})
		require.NoError(t, d.CreatePartitions("q", []int32{0, 1}, opts))
		crashes := 0
		disk.OnCrash(3, 1, nil, func(c logtest.Crash) {
			crashes++
			d, err := seglog.OpenDir("data", seglog.DirOptions{FS: c.Disk.FS(), ManualMaintenance: true})
			require.NoError(t, err, c)
			require.NotContains(t, fmt.Sprint(d.Leftovers()), wasDeleted, c)
			require.NoError(t, d.Close())
		})
		require.NoError(t, d.DeletePartitions("q", []int32{0, 1}))
		require.NoError(t, d.CreatePartitions("q", []int32{0, 1}, opts))
		require.NoError(t, d.DeletePartitions("q", []int32{0, 1}))
		require.Greater(t, crashes, 50)
	})
}
