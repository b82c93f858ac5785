package erase_test

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// dirWithVictims has a topic whose partitions each have the victim at offset 1 of 3.
func dirWithVictims(t *testing.T, opts seglog.DirOptions, partitions int32) *seglog.Dir {
	opts.Log, opts.ManualMaintenance = small, true
	d := testkit.OpenDir(t, "data", opts)
	for n := range partitions {
		fill(t, testkit.Create(t, d, "t", n), 3, 1, 1)
	}
	return d
}

// listingFS counts how often the log directory is listed.
type listingFS struct {
	vfs.FS
	listings atomic.Int64
}

func (f *listingFS) ReadDir(name string) ([]fs.DirEntry, error) {
	if filepath.Base(name) == "data" {
		f.listings.Add(1)
	}
	return f.FS.ReadDir(name)
}

func TestErasingFromManyPartitionsSharesTheWork(t *testing.T) {
	type work struct {
		listings, points int64
		waited           time.Duration // on the test's own clock
	}
	measure := func(partitions int32) (w work) {
		synctest.Test(t, func(t *testing.T) {
			fsys, store := &listingFS{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}, simstore.New()
			client := store.Client()
			d := dirWithVictims(t, seglog.DirOptions{FS: fsys, Remote: seglog.RemoteOptions{Store: client, Window: testkit.RemoteWindow}}, partitions)
			require.NoError(t, d.Ship(t.Context()))
			fsys.listings.Store(0)
			began, requests := time.Now(), len(client.Requests())
			res, err := d.Erase(t.Context(), d.Partitions(), byKey("absent", victim))
			require.NoError(t, err)
			w = work{listings: fsys.listings.Load(), waited: time.Since(began)}
			for _, r := range client.Requests()[requests:] { // these objects describe the whole directory
				if strings.HasPrefix(r.Key, "entries/") || strings.HasPrefix(r.Key, "snapshots/") {
					w.points++
				}
			}

			require.Equal(t, []int64{0, int64(partitions)}, res.KeyRecords)
			require.Len(t, res.Partitions, int(partitions))
			for _, p := range res.Partitions {
				require.Equal(t, []int64{1}, offsetsOf(p.EraseResult))
				require.False(t, p.Remains.Until.IsZero())
			}
			requireGone(t, fsys, "data")
			restored := logtest.NewDisk(logtest.DiskOptions{}).FS()
			_, err = seglog.RestoreFrom(t.Context(), store.Clone().Client(), "copy", seglog.RestoreFromOptions{FS: restored})
			require.NoError(t, err)
			requireGone(t, restored, "copy")
		})
		return w
	}
	require.Equal(t, measure(2), measure(20))
}

func TestAFailureInOnePartitionStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := logtest.NewDisk(logtest.DiskOptions{}).FS()
		d := dirWithVictims(t, seglog.DirOptions{FS: fsys}, 3)
		require.NoError(t, vfs.WriteFileAtomic(fsys, "data/t-0/notes.txt", []byte(victim)))
		require.NoError(t, vfs.WriteFileAtomic(fsys, "data/t-2.tar", nil))
		partitions := d.Partitions()
		testkit.Create(t, d, "t.g.dead", 0)
		testkit.Create(t, d, "t2.g.dead", 0)
		partitions[1].Partition = 9

		res, err := d.Erase(t.Context(), partitions, byKey(victim))
		require.ErrorIs(t, err, seglog.ErrEraseRefused)
		require.ErrorIs(t, err, seglog.ErrNoPartition)
		require.ErrorIs(t, res.Partitions[0].Err, seglog.ErrEraseRefused)
		require.ErrorIs(t, res.Partitions[1].Err, seglog.ErrNoPartition)
		require.NoError(t, res.Partitions[2].Err)
		require.Equal(t, []string{filepath.Join("data", "t-2.tar")}, res.Partitions[2].Remains.Files)
		require.Equal(t, []string{"t.g.dead"}, res.Partitions[2].Remains.Topics)
		requireGone(t, fsys, "data/t-2")
	})
}

func TestNoPartitionSucceedsUntilTheStoreHasTheErasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := simstore.New().Client()
		d := dirWithVictims(t, seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), Remote: seglog.RemoteOptions{Store: client}}, 2)
		require.NoError(t, d.Ship(t.Context()))
		client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
		res, err := d.Erase(t.Context(), d.Partitions(), byKey(victim))
		client.SetFaults(nil)
		require.ErrorIs(t, err, seglog.ErrNotShipped)
		require.Len(t, res.Partitions, 2)
		for _, p := range res.Partitions {
			require.ErrorIs(t, p.Err, seglog.ErrNotShipped)
			require.EqualValues(t, 1, p.Records)
		}
	})
}

func TestDirEraseRefusesBadChoicesAndAnEndedContext(t *testing.T) {
	d := dirWithVictims(t, seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}, 2)
	for _, opts := range []*seglog.EraseOptions{nil, byOffset(1)} {
		_, err := d.Erase(t.Context(), d.Partitions(), opts)
		require.ErrorIs(t, err, seglog.ErrOption)
	}
	_, err := d.Erase(t.Context(), nil, byKey(victim))
	require.ErrorIs(t, err, seglog.ErrOption)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = d.Erase(ended, d.Partitions(), byKey(victim))
	require.ErrorIs(t, err, context.Canceled)
	require.Len(t, stored(t, testkit.Partition(t, d, "t", 0)), 3)
}

// With more keys than the log has room for, Erase reads the log instead of the key index. It prunes the index all the same.
func TestManyKeysAreErasedFromASmallIndexedLog(t *testing.T) {
	opts := small
	opts.FS, opts.KeyIndex = logtest.NewDisk(logtest.DiskOptions{}).FS(), true
	l := testkit.OpenLog(t, "log", opts)
	fill(t, l, 30, 1, 4, 25)
	keys := []string{victim}
	for i := range 1000 {
		keys = append(keys, fmt.Sprint("absent-", i))
	}
	require.Equal(t, []int64{4, 25}, offsetsOf(erase(t, l, byKey(keys...))))
	requireGone(t, opts.FS, "log")
	require.Empty(t, offsetsOf(erase(t, l, dry(byKey(victim)))))
}
