package remote_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/remote"
)

// switchable is a store whose uploads can be made to fail.
type switchable struct {
	remote.Store
	away atomic.Bool
}

func (s *switchable) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	if s.away.Load() {
		return errors.New("away")
	}
	return s.Store.Create(ctx, key, body, size)
}

// The backlog fits in neither one entry nor one pack, and spans more files than a shipment keeps open.
func TestALargeBacklogCatchesUpInLittleMemory(t *testing.T) {
	effort.Slow(t)
	root := t.TempDir()
	directory, err := remote.NewDirectory(filepath.Join(root, "store"), nil)
	require.NoError(t, err)
	store := &switchable{Store: directory}
	opts := seglog.AppDirOptions()
	opts.Log.SegmentBytes, opts.Log.SegmentIndexBytes, opts.Log.Sync = 9<<20, 1<<16, seglog.SyncNever
	opts.Remote = seglog.RemoteOptions{Store: store, Interval: 10 * time.Millisecond}
	d := testkit.OpenDir(t, filepath.Join(root, "data"), opts)
	const partitions = 90
	value := func(partition int32, offset int64) []byte {
		return bytes.Repeat(fmt.Appendf(nil, "%04d%06d", partition, offset), 50_000)
	}
	fill := func(n int32, end int64) {
		l, err := d.EnsurePartition("orders", n)
		require.NoError(t, err)
		for offset := l.Offsets().End; offset < end; offset++ {
			_, err := l.Append([]seglog.Record{{Value: value(n, offset)}}, nil)
			require.NoError(t, err)
		}
	}
	endOf := func(n int32) int64 { return map[bool]int64{true: 50, false: 2}[n < 3] }
	fill(0, 12) // most of one segment, and a little of another
	fill(1, 2)
	require.NoError(t, d.Ship(t.Context()))
	store.away.Store(true)
	for n := range int32(partitions) {
		fill(n, endOf(n))
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	store.away.Store(false)
	require.NoError(t, d.Ship(t.Context()))
	runtime.ReadMemStats(&after)
	require.Greater(t, d.RemoteStats().UploadedBytes, int64(150<<20))
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(48<<20))
	require.NoError(t, d.Close())

	_, err = seglog.RestoreFrom(t.Context(), store, filepath.Join(root, "copy"), seglog.RestoreFromOptions{})
	require.NoError(t, err)
	copied := testkit.OpenDir(t, filepath.Join(root, "copy"), seglog.DirOptions{ReadOnly: true})
	for n := range int32(partitions) {
		records := testkit.ReadAll(t, testkit.Partition(t, copied, "orders", n), 0)
		require.Len(t, records, int(endOf(n)))
		for _, r := range records {
			require.True(t, bytes.Equal(value(n, r.Offset), r.Value), "partition %d, offset %d", n, r.Offset)
		}
	}
}

// The workload is a burst of entries, then one per second, and then one every 20 minutes.
func TestTheDefaultWindowKeepsADay(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) {
			defaultSizes(o)
			o.Remote.Interval = effort.Size(10*time.Second, 0)
		})
		l := w.log("orders", 0)
		type point struct {
			at  time.Time
			end int64
		}
		var points []point
		change := func(pause time.Duration) {
			w.write(l, 1)
			w.ship()
			points = append(points, point{time.Now(), l.Offsets().End})
			advanceClock(pause)
		}
		for range 1040 {
			change(time.Millisecond)
		}
		advanceClock(15 * time.Second)
		snapshots, _ := storeBytes(w.store, "snapshots/")
		require.Equal(t, 2, snapshots, "the first one, and one after 1,000 entries")
		for range 260 {
			change(time.Second)
		}
		snapshots, _ = storeBytes(w.store, "snapshots/")
		require.Equal(t, 4, snapshots, "one for every 100 entries")
		for range 90 {
			change(20 * time.Minute)
		}
		for _, p := range points[1290:] {
			got, err := seglog.RestoreFrom(t.Context(), w.store.Client(), "", seglog.RestoreFromOptions{At: p.at, DryRun: true})
			switch age := time.Since(p.at); {
			case age <= 24*time.Hour:
				require.NoError(t, err)
				require.Equal(t, p.end, got.Logs["orders-0"].End)
			case age > 27*time.Hour:
				require.ErrorIs(t, err, seglog.ErrNoPoint)
			}
		}
		requireValidBackup(t, w.store)
	})
}
