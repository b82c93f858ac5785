package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/remote"
)

const (
	tierDistance = 20 * time.Millisecond
	perBatch     = 16
)

// tieredBenchmarks asserts the numbers of requests and bytes, and no time.
// bench/others.md#tiered-storage has the method.
func tieredBenchmarks(t *testing.T, server *interop.S3Server) {
	large := newOffloaded(t, server, 8, size(200<<10, 128<<20))
	many := newOffloaded(t, server, size(10, 5000), 130<<10)
	t.Run("look-ups", func(t *testing.T) { benchLookUps(t, large, many) })
	t.Run("scan", func(t *testing.T) { benchScan(t, large) })
	t.Run("memory", func(t *testing.T) { benchMemory(t, large, many) })
}

// offloaded is a closed log whose sealed segments are only in a store.
type offloaded struct {
	dir      string
	store    remote.Store
	segments []seglog.SegmentInfo
}

// timeOf returns the timestamp of the record at offset.
func timeOf(offset int64) int64 { return 1_700_000_000_000 + offset/4 }

func newOffloaded(t *testing.T, server *interop.S3Server, segments, segmentBytes int) offloaded {
	o := offloaded{dir: t.TempDir(), store: emptyStore(t, server)}
	opts := seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1}
	l, err := seglog.Open(o.dir, opts)
	require.NoError(t, err)
	records := noise(perBatch)
	for range segments {
		for range segmentBytes / perBatch / recordBytes {
			for i := range records {
				records[i].Timestamp = timeOf(l.Offsets().End + int64(i))
			}
			_, err := l.Append(records, nil)
			require.NoError(t, err)
		}
		_, err := l.Roll()
		require.NoError(t, err)
	}
	require.NoError(t, l.Close())
	opts.Tiered, opts.LocalRetentionTime, opts.Remote.Store = true, time.Second, o.store
	l, err = seglog.Open(o.dir, opts)
	require.NoError(t, err)
	require.NoError(t, l.Offload(t.Context()))
	require.Equal(t, segments, l.Tiers().OffloadedSegments)
	o.segments, err = l.Segments()
	require.NoError(t, errors.Join(err, l.Close()))
	o.segments = o.segments[:segments]
	return o
}

// open returns the log with an empty cache on the disk. A size of 0 selects the default.
func (o offloaded) open(t *testing.T, store remote.Store, cacheBytes int64) *seglog.Log {
	l, err := seglog.Open(o.dir, seglog.Options{Remote: seglog.RemoteOptions{Store: store, NoShipping: true, CacheBytes: cacheBytes}})
	require.NoError(t, err)
	return l
}

func benchLookUps(t *testing.T, logs ...offloaded) {
	kinds := []struct {
		name string
		find func(l *seglog.Log, offset int64)
	}{
		{"offset", func(l *seglog.Log, offset int64) {
			r, err := l.Get(offset)
			require.NoError(t, err)
			require.Equal(t, [2]int64{offset, timeOf(offset)}, [2]int64{r.Offset, r.Timestamp})
		}},
		{"time", func(l *seglog.Log, offset int64) {
			at, _, err := l.OffsetForTime(timeOf(offset))
			require.NoError(t, err)
			require.Equal(t, offset/4*4, at.Offset)
		}},
	}
	out := newTable("segments", "by", "index", "requests, most", "KiB of indexes, most", "KiB of records, most", "p50, ms", "plain GET p50, ms", "p50 / GET")
	random := rand.New(rand.NewPCG(1, 2))
	for _, o := range logs {
		store := &distant{Store: o.store, delay: size(0, tierDistance)}
		for _, kind := range kinds {
			var took [3][]time.Duration // cold, with a cached index, and the floor
			var requests, bytes [2]int64
			var indexes int64
			for range size(2, 40) {
				l, s := o.open(t, store, 0), o.segments[random.IntN(len(o.segments))]
				// The two look-ups are in different quarters of the segment, so the cache has none of the second one's records.
				quarter := (s.NextOffset - s.BaseOffset) / 4
				index := int64(len(readAll(t, o.store, s.Object[:len(s.Object)-len(".log")]+".indexes", 0, 1<<30)))
				for i, offset := range []int64{s.BaseOffset + random.Int64N(quarter), s.NextOffset - 1 - random.Int64N(quarter)} {
					before, start := l.RemoteStats().Reads, time.Now()
					kind.find(l, offset)
					took[i] = append(took[i], time.Since(start))
					after := l.RemoteStats().Reads
					requests[i], bytes[i] = max(requests[i], after.Requests-before.Requests), max(bytes[i], after.Bytes-before.Bytes-index*int64(1-i))
				}
				start := time.Now()
				readAll(t, store, s.Object, random.Int64N(s.Size-32<<10), 32<<10)
				took[2], indexes = append(took[2], time.Since(start)), max(indexes, index)
				require.NoError(t, l.Close())
			}
			require.Equal(t, [2]int64{2, 1}, requests)
			require.LessOrEqual(t, max(bytes[0], bytes[1]), int64(64<<10+perBatch*recordBytes))
			for i, index := range []string{"cold", "cached"} {
				p50, floor := quantile(took[i], 0.5)*1e3, quantile(took[2], 0.5)*1e3
				out.row("%d of %.1f MB|%s|%s|%d|%.1f|%.0f|%.1f|%.1f|%.2f", len(o.segments), float64(o.segments[0].Size)/1e6, kind.name, index,
					requests[i], float64(indexes*int64(1-i))/1024, float64(bytes[i])/1024, p50, floor, p50/floor)
			}
		}
	}
	out.print()
}

func readAll(t *testing.T, store remote.Store, key string, position, length int64) []byte {
	r, err := store.Read(t.Context(), key, position, length)
	require.NoError(t, err)
	defer r.Close()
	data, err := io.ReadAll(r)
	require.NoError(t, err)
	return data
}

func benchScan(t *testing.T, o offloaded) {
	store := &distant{Store: o.store, delay: size(0, tierDistance)}
	var objects []remote.Object
	var total int64
	for _, s := range o.segments {
		objects, total = append(objects, remote.Object{Key: s.Object, Size: s.Size}), total+s.Size
	}
	end := o.segments[len(o.segments)-1].NextOffset
	records := func(l *seglog.Log, _ string) {
		var next int64
		for r, err := range l.Records(t.Context(), 0, nil) {
			if err != nil || r.Offset != next {
				t.Fatal(r.Offset, next, err)
			}
			next++
		}
		require.Equal(t, end, next)
	}
	fetches := func(l *seglog.Log, _ string) {
		ready, opts := make(chan struct{}, 1), &seglog.ReadOptions{NoWait: true, Buffer: make([]byte, 1<<20)}
		l.Notify(ready)
		var bytes int64
		for next := int64(0); next < end; {
			res, err := l.Read(next, 1<<20, opts)
			require.NoError(t, err)
			if next, bytes = res.NextOffset, bytes+int64(len(res.Batches)); res.Pending {
				<-ready
			}
		}
		require.Equal(t, total, bytes)
	}
	const smallCache = 192 << 20 // the smallest that allows the full read-ahead
	variants := []struct {
		name  string
		cache int64
		read  func(l *seglog.Log, dir string)
	}{
		{"plain download into files", 0, func(_ *seglog.Log, dir string) {
			_, err := download(t.Context(), store, objects, dir, false)
			require.NoError(t, err)
		}},
		{"plain download into files, in ranges of 4 MiB", 0, func(_ *seglog.Log, dir string) {
			require.NoError(t, downloadRanges(t.Context(), store, objects, dir))
		}},
		{"plain download that discards the bytes", 0, func(*seglog.Log, string) { discard(t, store, objects) }},
		{"`Records`, filling the cache", 0, records},
		{"`Records`, five times the cache", smallCache, records},
		{"`Read` as a fetch, filling the cache", 0, fetches},
		{"`Read` as a fetch, five times the cache", smallCache, fetches},
	}
	results := interleave(len(variants), func(i int) figures {
		l, dir := o.open(t, store, variants[i].cache), t.TempDir()
		touchFreeMemory(size(1<<20, 3<<29))
		start := time.Now()
		variants[i].read(l, dir)
		f := figures{"rate": float64(total) / 1e6 / time.Since(start).Seconds()}
		require.LessOrEqual(t, l.RemoteStats().Reads.Bytes, total+total/20, "a scan downloads each byte about once")
		require.NoError(t, errors.Join(l.Close(), os.RemoveAll(dir)))
		return f
	})
	out := newTable("reader", "MB/s", "÷ download into files", "÷ download in ranges", "÷ download that discards")
	for i, f := range results {
		out.row("%s|%.0f|%.2f|%.2f|%.2f", variants[i].name, f["rate"], f["rate"]/results[0]["rate"], f["rate"]/results[1]["rate"], f["rate"]/results[2]["rate"])
	}
	out.print()
}

// downloadRanges makes the requests of a scan: twelve at a time, for consecutive ranges.
func downloadRanges(ctx context.Context, store remote.Store, objects []remote.Object, dir string) error {
	const rangeBytes = 4 << 20
	errs := make([]error, 12)
	var wg sync.WaitGroup
	for worker := range errs {
		wg.Go(func() {
			f, err := os.Create(filepath.Join(dir, fmt.Sprint(worker)))
			n, buf := 0, make([]byte, 256<<10)
			for _, o := range objects {
				for at := int64(0); at < o.Size && err == nil; at, n = at+rangeBytes, n+1 {
					if n%len(errs) != worker {
						continue
					}
					var r io.ReadCloser
					if r, err = store.Read(ctx, o.Key, at, rangeBytes); err == nil {
						_, err = io.CopyBuffer(struct{ io.Writer }{f}, r, buf)
						err = errors.Join(err, r.Close())
					}
				}
			}
			errs[worker] = errors.Join(err, f.Close())
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// discard downloads all objects at the same time.
func discard(t *testing.T, store remote.Store, objects []remote.Object) {
	errs := make([]error, len(objects))
	var wg sync.WaitGroup
	for i, o := range objects {
		wg.Go(func() {
			var r io.ReadCloser
			if r, errs[i] = store.Read(t.Context(), o.Key, 0, o.Size); errs[i] == nil {
				_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, r, make([]byte, 256<<10))
				errs[i] = errors.Join(err, r.Close())
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
}

// benchMemory compares the live heap of two open logs that ship, and differ in their number of segments.
func benchMemory(t *testing.T, few, many offloaded) {
	live := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	logs := []offloaded{few, many}
	results := interleave(len(logs), func(i int) figures {
		before := live()
		l, err := seglog.Open(logs[i].dir, seglog.Options{RetentionTime: -1, Tiered: true, Remote: seglog.RemoteOptions{Store: logs[i].store}})
		require.NoError(t, err)
		require.NoError(t, l.Offload(t.Context()))
		for _, s := range logs[i].segments[:8] {
			_, err := l.Get(s.BaseOffset)
			require.NoError(t, err)
		}
		f := figures{"heap": live() - before, "MB": float64(l.Tiers().OffloadedBytes) / 1e6}
		require.NoError(t, l.Close())
		return f
	})
	out := newTable("offloaded segments", "MB", "live heap, KiB", "bytes for each further segment")
	out.row("%d|%.0f|%.0f|", len(few.segments), results[0]["MB"], results[0]["heap"]/1024)
	out.row("%d|%.0f|%.0f|%.0f", len(many.segments), results[1]["MB"], results[1]["heap"]/1024,
		(results[1]["heap"]-results[0]["heap"])/float64(len(many.segments)-len(few.segments)))
	out.print()
}
