package tiered_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// seal appends n segments of one record each.
func seal(t *testing.T, l *seglog.Log, n, bytes int) {
	t.Helper()
	for range n {
		_, err := l.Append([]seglog.Record{{Key: fmt.Append(nil, l.Offsets().End), Value: make([]byte, bytes)}}, nil)
		require.NoError(t, err)
		testkit.Roll(t, l)
	}
}

// damageKeepingTime changes one byte of a file, as a failing disk does.
func damageKeepingTime(t *testing.T, path string, position int) {
	info, err := os.Stat(path)
	require.NoError(t, err)
	testkit.Edit(t, path, func(b []byte) []byte { b[position]++; return b })
	require.NoError(t, os.Chtimes(path, info.ModTime(), info.ModTime()))
}

// inBackground returns the options of a tiered log that works in the background, on a simulated disk.
func inBackground(client *simstore.Client, disk *logtest.Disk) seglog.Options {
	opts := tieredOptions(client, 1<<20)
	opts.FS, opts.Remote.Interval = disk.FS(), time.Second
	return opts
}

func TestAWriterThatNeverPausesDoesNotStopSnapshots(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		store := simstore.New()
		store.Latency = 300 * time.Millisecond
		opts := inBackground(store.Client(), logtest.NewDisk(logtest.DiskOptions{}))
		opts.Remote.Window = time.Minute
		l := testkit.OpenLog(t, "/orders-0", opts)
		seen := map[string]bool{}
		for i := 0; len(seen) < 4; i++ {
			require.Less(t, i, 400, "the snapshots so far: %v", seen)
			seal(t, l, 1, 10)
			time.Sleep(500 * time.Millisecond) // simulated time
			for key := range store.Objects() {
				if strings.HasPrefix(key, "snapshots/") {
					seen[key] = true
				}
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, l.Offload(ctx))
	})
}

func TestPartitionsAreTieredInParallel(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		store := simstore.New()
		store.Latency = 100 * time.Millisecond
		opts := seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), Log: tieredOptions(nil, 1<<20)}
		opts.Log.Remote, opts.Remote = seglog.RemoteOptions{}, seglog.RemoteOptions{Store: store.Client()}
		d := testkit.OpenDir(t, "/data", opts)
		for i := range int32(40) {
			l := testkit.Create(t, d, "orders", i)
			seal(t, l, 1, 10)
			testkit.Plain(t, l, 1)
		}
		time.Sleep(10 * time.Second) // simulated time; one partition after the other would take 16 seconds
		for i := range int32(40) {
			require.Equal(t, 1, testkit.Partition(t, d, "orders", i).Tiers().OffloadedSegments, "partition %d", i)
		}
	})
}

func TestOffloadingResumesOnADiskThatFilledDuringAnOutage(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const capacity = 1 << 30
		client, disk := simstore.New().Client(), logtest.NewDisk(logtest.DiskOptions{Capacity: capacity})
		l := testkit.OpenLog(t, "/orders-0", inBackground(client, disk))
		require.NoError(t, l.Offload(t.Context()))
		client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
		seal(t, l, 100, 2000)
		testkit.Plain(t, l, 1)
		synctest.Wait()
		free, err := disk.FS().FreeSpace("/orders-0")
		require.NoError(t, err)
		disk.SetCapacity(capacity - free)
		client.SetFaults(nil)
		time.Sleep(time.Minute) // simulated time
		require.NoError(t, l.RemoteStats().TierErr)
		require.Equal(t, 100, l.Tiers().OffloadedSegments)

		opts := inBackground(client, disk.Kill())
		opts.ReadOnly = true
		require.Equal(t, testkit.Span(0, 100), testkit.OffsetsOf(testkit.ReadAll(t, testkit.OpenLog(t, "/orders-0", opts), 0)))
	})
}

func TestASegmentThatCannotBeTieredIsReported(t *testing.T) {
	for _, merged := range []bool{false, true} {
		client := simstore.New().Client()
		var away atomic.Bool
		client.SetFaults(func(r simstore.Request) simstore.Fault {
			if away.Load() && strings.HasPrefix(r.Key, "segments/") {
				return simstore.Hang
			}
			return simstore.None
		})
		opts := tieredOptions(client, 1<<20)
		opts.RemoteCopyDisabled = true
		l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
		away.Store(!merged)
		for range 5 { // a segment that was shipped while it was active has to be merged
			testkit.AppendEach(t, l, seglog.Record{Value: make([]byte, 20_000)})
			require.NoError(t, l.Ship(t.Context()))
			testkit.Roll(t, l)
		}
		require.NoError(t, l.Ship(t.Context()))
		if merged {
			require.NoError(t, l.Offload(t.Context()))
		}
		require.NoError(t, l.Close())
		away.Store(false)
		damageKeepingTime(t, testkit.SegmentFile(l.Dir(), 0, ".log"), 10_000)
		opts.RemoteCopyDisabled = false
		l = testkit.OpenLog(t, l.Dir(), opts)
		require.ErrorContains(t, l.Offload(t.Context()), "00000000000000000000.log")
		require.Error(t, l.RemoteStats().TierErr)

		before := len(client.Requests())
		require.Error(t, l.Offload(t.Context()))
		require.Less(t, len(client.Requests())-before, 3, "the later segments are not uploaded at each attempt")
	}
}

func TestPackingDelaysTieringOnlyWithinTheLocalLimits(t *testing.T) {
	opts := tieredOptions(simstore.New().Client(), 1<<20)
	opts.Pack = true
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for i := range int64(30) { // the last batches of a producer are not packed until it expires
		_, err := l.AppendContext(t.Context(), testkit.Recent(1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: i}})
		require.NoError(t, err)
		if i%10 == 8 {
			testkit.Roll(t, l)
		}
	}
	require.NoError(t, l.Offload(t.Context()))
	require.Equal(t, 3, l.Tiers().OffloadedSegments)
}

func TestNoWaitReadLargerThanTheCacheCompletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := simstore.New()
		store.Latency = 20 * time.Millisecond
		opts := tieredOptions(store.Client(), 8<<20)
		opts.Remote.CacheBytes = 1 << 20
		l := testkit.OpenLog(t, t.TempDir(), opts)
		for range 4 {
			testkit.AppendEach(t, l, seglog.Record{Value: make([]byte, 600_000)})
		}
		seal(t, l, 2, 10)
		require.NoError(t, l.Offload(t.Context()))
		ready := make(chan struct{}, 1)
		l.Notify(ready)
		for offset, began := int64(1), time.Now(); offset < 5; {
			require.Less(t, time.Since(began), time.Minute, "offset %d, in simulated time", offset)
			res, err := l.Read(offset, 1<<20, &seglog.ReadOptions{NoWait: true})
			require.NoError(t, err)
			if offset = res.NextOffset; res.Pending {
				<-ready
			}
		}
	})
}
