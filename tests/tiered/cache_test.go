package tiered_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// fill appends batches of 16 KB, and returns their size.
func fill(t *testing.T, l *seglog.Log, batches int) int64 {
	records := []seglog.Record{{Value: testkit.Noise(8_000)}, {Value: testkit.Noise(8_000)}}
	for range batches {
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
	testkit.Roll(t, l)
	require.NoError(t, l.Offload(t.Context()))
	return l.Tiers().OffloadedBytes
}

func cacheSize(t *testing.T, dir string) (size int64) {
	entries, _ := os.ReadDir(filepath.Join(dir, "remote-log-index-cache"))
	for _, e := range entries {
		size += testkit.FileSize(t, filepath.Join(dir, "remote-log-index-cache", e.Name()))
	}
	return size
}

func TestAScanReadsAheadInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := simstore.New()
		l := testkit.OpenLog(t, t.TempDir(), tieredOptions(store.Client(), 1<<20))
		size := fill(t, l, 2_000)
		store.Latency = 20 * time.Millisecond
		for range l.Records(t.Context(), 0, nil) {
			break
		}
		synctest.Wait()
		require.Less(t, l.RemoteStats().Reads.Bytes, int64(2<<20), "a scan that ends at once")

		began := time.Now()
		require.Len(t, contents(t, l, 0, seglog.ReadUncommitted), 4_000)
		reads := l.RemoteStats().Reads
		require.Less(t, time.Since(began), time.Duration(reads.Requests)*store.Latency/4, "on the bubble's clock")
		require.InEpsilon(t, size, reads.Bytes, 0.02)
	})
}

func TestManyConsumersShareASmallCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions, batches, limit = 24, 64, 2 << 20
		store := simstore.New()
		opts := seglog.DirOptions{Log: tieredOptions(nil, 400_000), Remote: seglog.RemoteOptions{Store: store.Client(), CacheBytes: limit}}
		opts.Log.Remote = seglog.RemoteOptions{}
		d := testkit.OpenDir(t, t.TempDir(), opts)
		ready := make(chan struct{}, 1)
		next, total := map[*seglog.Log]int64{}, int64(0)
		for n := range int32(partitions) {
			l := testkit.Create(t, d, "orders", n)
			next[l], total = 0, total+fill(t, l, batches)
			l.Notify(ready)
		}
		store.Latency = 20 * time.Millisecond
		for began := time.Now(); len(next) > 0; {
			pending := 0
			for l, offset := range next {
				res, err := l.Read(offset, 100_000, &seglog.ReadOptions{NoWait: true})
				require.NoError(t, err)
				if next[l] = res.NextOffset; res.Pending {
					pending++
				} else if res.NextOffset == 2*batches {
					delete(next, l)
				}
			}
			synctest.Wait()
			require.LessOrEqual(t, cacheSize(t, d.Path()), int64(limit))
			if pending > 0 && pending == len(next) {
				select {
				case <-ready:
				case <-time.After(500 * time.Millisecond): // a fetch's max.wait.ms
				}
			}
			require.Less(t, time.Since(began), 10*time.Second, "on the bubble's clock")
		}
		require.Less(t, d.RemoteStats().Reads.Bytes, 2*total)
		require.NoError(t, d.Close())
		require.NoDirExists(t, filepath.Join(d.Path(), "remote-log-index-cache"))
	})
}

// The consumer abandons partly read ranges and read-ahead data, and is woken only by Notify.
func TestSeekingConsumerDoesNotWaitForAbandonedReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := simstore.New()
		opts := tieredOptions(store.Client(), 64<<20)
		opts.Remote.CacheBytes = 4 << 20
		l := testkit.OpenLog(t, t.TempDir(), opts)
		for range 16 {
			testkit.AppendEach(t, l, seglog.Record{Value: make([]byte, 600_000)})
		}
		testkit.Roll(t, l)
		require.Greater(t, fill(t, l, 1), 2*opts.Remote.CacheBytes)
		ready := make(chan struct{}, 1)
		l.Notify(ready)
		store.Latency = 20 * time.Millisecond
		for offset := int64(14); offset >= 0; offset -= 2 {
			deadline := time.After(time.Second) // on the bubble's clock
			for {
				res, err := l.Read(offset, 1_190_000, &seglog.ReadOptions{NoWait: true})
				require.NoError(t, err)
				if !res.Pending {
					require.Greater(t, res.NextOffset, offset)
					break
				}
				select {
				case <-ready:
				case <-deadline:
					require.FailNow(t, "no records", "at offset %d", offset)
				}
			}
			synctest.Wait()
			require.LessOrEqual(t, cacheSize(t, l.Dir()), opts.Remote.CacheBytes)
		}
		testkit.CloseLog(t, l)
	})
}

func TestRemoteRecordsAreReadableWhenTheCacheCannotBeWritten(t *testing.T) {
	w := newTwins(t, 1, 20_000)
	w.write(100, 2_000)
	w.offload()
	testkit.WriteFile(t, filepath.Join(w.tiered.Dir(), "remote-log-index-cache"), nil) // a file, where the directory belongs
	w.requireSameReads(w.tiered)
}

func TestCacheIsNotWrittenWhenTheDiskIsNearlyFull(t *testing.T) {
	const capacity = 1 << 30
	disk := logtest.NewDisk(logtest.DiskOptions{Capacity: capacity})
	opts := tieredOptions(simstore.New().Client(), 1<<20)
	opts.FS, opts.SegmentIndexBytes = disk.FS(), 4096
	l := testkit.OpenLog(t, "/orders-0", opts)
	seal(t, l, 5, 2000)
	require.NoError(t, l.Offload(t.Context()))
	cached := func() int {
		files, _ := disk.ReadDir("/orders-0/remote-log-index-cache") // it is created with its first file
		return len(files)
	}
	disk.SetCapacity(100 << 20)
	require.Len(t, testkit.ReadAll(t, l, 0), 5)
	require.Zero(t, cached())

	disk.SetCapacity(capacity)
	l = testkit.Reopen(t, l, opts)
	require.Len(t, testkit.ReadAll(t, l, 0), 5)
	require.NotZero(t, cached())
}
