package dir_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

func numbersBelow(n int32) (numbers []int32) {
	for i := range n {
		numbers = append(numbers, i)
	}
	return numbers
}

// Creating, closing and deleting take 3 to 9 syncs for each partition, unless the syncs are shared.
func TestManyPartitionsShareTheirSyncs(t *testing.T) {
	const partitions = 200
	watch := vfs.Watched(nil)
	path := t.TempDir()
	opts := seglog.DirOptions{ManualMaintenance: true, FS: watch}
	group := vfs.NewSyncGroup(opts.FS, path)
	defer group.Close()
	counted := func(what string, do func() error) {
		before, _, _ := watch.Syncs()
		require.NoError(t, do(), what)
		after, _, _ := watch.Syncs()
		t.Logf("%s: %d syncs", what, after-before)
		if group != nil && vfs.FileLimit() >= 4096 {
			require.Less(t, after-before, uint64(partitions/2), what)
		} else {
			t.Logf("NOT COUNTED: %s cannot share the syncs of %s", runtime.GOOS, path)
		}
	}
	appendToAll := func(d *seglog.Dir, have int64) {
		never := seglog.SyncNever
		for n := range int32(partitions) {
			at, err := testkit.Partition(t, d, "wide", n).Append(testkit.Many(1, 1), &seglog.AppendOptions{Sync: &never})
			require.NoError(t, err)
			require.Equal(t, have, at.BaseOffset)
			require.Equal(t, [16]byte{7}, d.Incarnation("wide", n).TopicID)
		}
	}
	d, err := seglog.OpenDir(path, opts)
	require.NoError(t, err)
	counted("create", func() error {
		return d.CreatePartitions("wide", numbersBelow(partitions), &seglog.CreateOptions{TopicID: [16]byte{7}})
	})
	appendToAll(d, 0)
	counted("close", d.Close)

	d, err = seglog.OpenDir(path, opts)
	require.NoError(t, err)
	require.True(t, d.Stats().Clean)
	appendToAll(d, 1)
	counted("delete", func() error { return d.DeletePartitions("wide", numbersBelow(partitions)) })
	require.Empty(t, d.Partitions())
	require.NoError(t, d.Close())
}

// The files that all partitions share are written as often for 60 partitions as for 3.
func TestDeletingManyPartitionsWritesTheSharedFilesOnce(t *testing.T) {
	written := func(partitions int32) (syncs int, bytes int64) {
		disk := faultfs.New(crashfs.New(crashfs.Options{}))
		opts := dirOptions
		opts.FS, opts.MaxOpenSegments, opts.Log.SegmentBytes = disk, 0, 0
		d, err := seglog.OpenDir("logs", opts)
		require.NoError(t, err)
		defer d.Close()
		groups, err := offsetslog.Open(d, offsetslog.Options{Partitions: 1})
		require.NoError(t, err)
		defer groups.Close()
		require.NoError(t, d.CreatePartitions("wide", numbersBelow(partitions), nil))
		commit := offsetslog.CommitRequest{Group: "g"}
		for n := range partitions {
			commit.Offsets = append(commit.Offsets, offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "wide", Partition: n}})
		}
		require.NoError(t, groups.Commit(t.Context(), commit))
		require.NoError(t, d.Maintain(t.Context()))
		var mu sync.Mutex
		disk.Do(faultfs.Op(faultfs.Sync, faultfs.SyncDir, faultfs.Write), func(c faultfs.Call) error {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case strings.Contains(c.Name, "wide-"):
			case c.Kind == faultfs.Sync, c.Kind == faultfs.SyncDir:
				syncs++
			case c.Kind == faultfs.Write:
				bytes += c.Size
			}
			return nil
		})
		require.NoError(t, d.DeletePartitions("wide", numbersBelow(partitions)))
		disk.Clear()
		left, err := groups.Fetch(t.Context(), offsetslog.FetchRequest{Group: "g"})
		require.NoError(t, err)
		require.Empty(t, left)
		return syncs, bytes
	}
	fewSyncs, _ := written(3)
	syncs, bytes := written(60)
	require.Equal(t, fewSyncs, syncs)
	require.Less(t, bytes, int64(60*200), "a tombstone, a note and an identity for each partition")
}

func TestInvalidMultiPartitionChangeIsRejectedEntirely(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := dirOptions
	opts.FS = disk.FS()
	d, err := seglog.OpenDir("logs", opts)
	require.NoError(t, err)
	names := func() (all string) {
		for _, p := range d.Partitions() {
			all += fmt.Sprint(p.Partition)
		}
		return all
	}
	require.NoError(t, d.CreatePartitions("m", []int32{3, 1, 2}, nil))
	require.ErrorIs(t, d.CreatePartitions("m", []int32{0, 1}, nil), seglog.ErrPartitionExists)
	require.ErrorIs(t, d.CreatePartitions("m", []int32{4, 4}, nil), seglog.ErrPartitionExists)
	require.Error(t, d.CreatePartitions("m", []int32{4, -1}, nil))
	require.ErrorIs(t, d.DeletePartitions("m", []int32{1, 4}), seglog.ErrNoPartition)
	require.NoError(t, d.CreatePartitions("m", nil, nil))
	require.NoError(t, d.DeletePartitions("m", nil))
	require.Equal(t, "123", names())

	disk.Fail(logtest.Calls{Kind: logtest.Rename, Name: "m-2"}, syscall.EIO)
	require.ErrorIs(t, d.DeletePartitions("m", []int32{3, 1, 2, 1}), syscall.EIO)
	require.Equal(t, "12", names(), "a failure leaves no gap in the partition numbers")
	testkit.AppendEach(t, testkit.Partition(t, d, "m", 2), testkit.Many(1, 1)...)
	require.NoError(t, d.Close())
}
