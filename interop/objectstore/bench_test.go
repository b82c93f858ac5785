package objectstore

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/remote"
)

var full = flag.Bool("full", false, "run the benchmarks at full size, and print their tables")

// size returns quick for the form that only checks that the benchmarks run.
func size[T any](quick, measured T) T {
	if *full {
		return measured
	}
	return quick
}

// distances are added to each request: none, and that of a service in the same region.
var distances = []time.Duration{0, 20 * time.Millisecond}

// benchmarks asserts no time. bench/others.md#shipping-and-restore has the method.
func benchmarks(t *testing.T, server *interop.S3Server) {
	t.Run("appends", func(t *testing.T) { benchAppends(t, server) })
	t.Run("requests", func(t *testing.T) { benchRequests(t, server) })
	t.Run("acknowledgements", func(t *testing.T) { benchAcknowledgements(t, server) })
	t.Run("restore", func(t *testing.T) { benchRestore(t, server) })
	t.Run("tiers", func(t *testing.T) { tieredBenchmarks(t, server) })
}

var prefixes atomic.Int64

func emptyStore(t *testing.T, server *interop.S3Server) remote.Store {
	return open(t, server.URL(fmt.Sprint("bench/", prefixes.Add(1))))
}

// openDir returns a new directory with n logs that the store, if there is one, has already.
func openDir(t *testing.T, n int, sync seglog.SyncPolicy, shipping seglog.RemoteOptions) (*seglog.Dir, []*seglog.Log) {
	opts := seglog.AppDirOptions()
	opts.Log.Sync, opts.Remote = sync, shipping
	d, err := seglog.OpenDir(t.TempDir(), opts)
	require.NoError(t, err)
	t.Cleanup(func() { d.Close() }) // after a failure
	logs := make([]*seglog.Log, n)
	for i := range logs {
		logs[i], err = d.EnsurePartition("bench", int32(i))
		require.NoError(t, err)
	}
	if shipping.Store != nil {
		require.NoError(t, d.Ship(t.Context()))
	}
	return d, logs
}

// discardDir closes and removes a directory whose shipping must not have failed.
func discardDir(t *testing.T, d *seglog.Dir) {
	stats := d.RemoteStats()
	require.NoError(t, errors.Join(stats.Err, stats.CleanupErr, d.Close(), os.RemoveAll(d.Path())))
	require.Zero(t, stats.FailedRequests)
}

func benchAppends(t *testing.T, server *interop.S3Server) {
	const bytesPerSecond, perAppend = 50_000_000, 10
	names := []string{"none", "none again", "discards the bytes", "SeaweedFS"}
	length, records := size(50*time.Millisecond, 3500*time.Millisecond), noise(perAppend)
	pause := time.Second * perAppend * recordBytes / bytesPerSecond
	results := interleave(len(names), func(i int) figures {
		shipping := seglog.RemoteOptions{Interval: size(10*time.Millisecond, 0)}
		switch names[i] {
		case "discards the bytes":
			shipping.Store = newDiscarding()
		case "SeaweedFS":
			shipping.Store = emptyStore(t, server)
		}
		took := make([]time.Duration, length/pause)
		touchFreeMemory(size(1<<20, 1<<30))
		peak := watchMemory()
		d, logs := openDir(t, 1, seglog.SyncNever, shipping)
		start, ours, its := time.Now(), cpuTime(os.Getpid()), cpuTime(server.Pid())
		for n := range took {
			time.Sleep(time.Until(start.Add(time.Duration(n) * pause))) // keeps the rate
			began := time.Now()
			_, err := logs[0].Append(records, nil)
			if took[n] = time.Since(began); err != nil {
				t.Fatal(err)
			}
		}
		seconds := time.Since(start).Seconds()
		f := figures{
			"rate": float64(len(took)) * perAppend * recordBytes / 1e6 / seconds, "memory": peak() / (1 << 20),
			"p50": quantile(took, 0.5) * 1e6, "p99": quantile(took, 0.99) * 1e6, "p99.9": quantile(took, 0.999) * 1e6,
			"ours": (cpuTime(os.Getpid()) - ours) / seconds, "its": (cpuTime(server.Pid()) - its) / seconds,
		}
		if shipping.Store != nil {
			require.NoError(t, d.Ship(t.Context()))
			require.Greater(t, d.RemoteStats().UploadedBytes, int64(len(took))*perAppend*recordBytes)
		}
		discardDir(t, d)
		return f
	})
	out := newTable("store", "MB/s", "p50, µs", "p99, µs", "p99 / without a store", "p99.9, µs", "extra memory, MiB", "cores, seglog", "cores, SeaweedFS")
	for i, f := range results {
		out.row("%s|%.0f|%.1f|%.0f|%.2f|%.0f|%.1f|%.2f|%.2f", names[i], f["rate"], f["p50"], f["p99"], f["p99"]/results[0]["p99"], f["p99.9"],
			f["memory"]-results[0]["memory"], f["ours"], f["its"])
	}
	out.print()
}

// benchRequests runs both directories at the same time, because it counts and does not time.
func benchRequests(t *testing.T, server *interop.S3Server) {
	partitions, records := []int{1, size(10, 1000)}, noise(1)
	var dirs []*seglog.Dir
	var logs [][]*seglog.Log
	var before []seglog.RemoteStats
	for _, n := range partitions {
		d, its := openDir(t, n, seglog.SyncNever, seglog.RemoteOptions{Store: emptyStore(t, server), Interval: size(10*time.Millisecond, 0)})
		dirs, logs = append(dirs, d), append(logs, its)
	}
	for _, d := range dirs {
		before = append(before, d.RemoteStats())
	}
	start, rounds, pause := time.Now(), size(3, 40), size(20*time.Millisecond, 500*time.Millisecond)
	for n := range rounds {
		for i := range partitions[1] { // both get the same records
			for _, logs := range logs {
				_, err := logs[i%len(logs)].Append(records, nil)
				require.NoError(t, err)
			}
		}
		time.Sleep(time.Until(start.Add(time.Duration(n+1) * pause))) // keeps the rate
	}
	out, seconds := newTable("busy partitions", "requests per second", "appended MB/s", "uploaded MB/s"), time.Since(start).Seconds()
	appended := float64(rounds*partitions[1]*recordBytes) / 1e6 / seconds
	for i, d := range dirs {
		stats := d.RemoteStats()
		out.row("%d|%.2f|%.2f|%.2f", partitions[i], float64(stats.Requests-before[i].Requests)/seconds, appended, float64(stats.UploadedBytes-before[i].UploadedBytes)/1e6/seconds)
	}
	for i, d := range dirs {
		require.NoError(t, d.Ship(t.Context()))
		require.Greater(t, d.RemoteStats().Requests, before[i].Requests)
		discardDir(t, d)
	}
	out.print()
}

// repeat calls do from several goroutines for a time, and returns how long each call took.
func repeat(t *testing.T, goroutines int, length time.Duration, do func() error) []time.Duration {
	took, errs, start := make([][]time.Duration, goroutines), make([]error, goroutines), time.Now()
	var wg sync.WaitGroup
	for i := range goroutines {
		wg.Go(func() {
			for errs[i] == nil && (took[i] == nil || time.Since(start) < length) {
				began := time.Now()
				errs[i] = do()
				took[i] = append(took[i], time.Since(began))
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
	return slices.Concat(took...)
}

func benchAcknowledgements(t *testing.T, server *interop.S3Server) {
	writers, length, records := []int{1, 16}, size(20*time.Millisecond, time.Second), noise(1)
	results := interleave(len(distances)*len(writers), func(i int) figures {
		store := &distant{Store: emptyStore(t, server), delay: distances[i/len(writers)]}
		d, logs := openDir(t, 1, seglog.SyncAlways, seglog.RemoteOptions{Store: store, Sync: true})
		before := d.RemoteStats()
		acks := repeat(t, writers[i%len(writers)], length, func() error {
			_, err := logs[0].Append(records, nil)
			return err
		})
		after := d.RemoteStats()
		requests, uploaded := after.Requests-before.Requests, after.UploadedBytes-before.UploadedBytes
		require.Greater(t, uploaded, int64(len(acks))*recordBytes)
		discardDir(t, d)

		object := random(int(uploaded / requests))
		puts := repeat(t, 1, length/2, func() error {
			store.travel()
			_, err := server.Client.PutObject(t.Context(), &awss3.PutObjectInput{
				Bucket: aws.String(s3test.Bucket), Key: aws.String(fmt.Sprint("plain/", prefixes.Add(1))), Body: bytes.NewReader(object),
			})
			return err
		})
		return figures{
			"p50": quantile(acks, 0.5) * 1e3, "p99": quantile(acks, 0.99) * 1e3, "put": quantile(puts, 0.5) * 1e3,
			"bytes": float64(len(object)), "shared": float64(len(acks)) / float64(requests),
		}
	})
	out := newTable("added to each request", "writers", "acknowledgement p50, ms", "p99, ms", "plain PUT p50, ms", "p50 / PUT", "bytes per PUT", "appends per PUT")
	for i, f := range results {
		out.row("%d ms|%d|%.1f|%.1f|%.1f|%.2f|%.0f|%.1f", distances[i/len(writers)].Milliseconds(), writers[i%len(writers)],
			f["p50"], f["p99"], f["put"], f["p50"]/f["put"], f["bytes"], f["shared"])
	}
	out.print()
}

func benchRestore(t *testing.T, server *interop.S3Server) {
	source, records, appends := emptyStore(t, server), noise(100), size(5, 1000)
	d, logs := openDir(t, 4, seglog.SyncNever, seglog.RemoteOptions{})
	for i := range appends * len(logs) {
		_, err := logs[i%len(logs)].Append(records, nil)
		require.NoError(t, err)
	}
	require.NoError(t, d.Close())
	opts := seglog.AppDirOptions()
	opts.Remote = seglog.RemoteOptions{Store: source, Sync: true}
	d, err := seglog.OpenDir(d.Path(), opts)
	require.NoError(t, err)
	discardDir(t, d)

	objects := storetest.List(t, source, "", "")
	results := interleave(len(distances), func(i int) figures {
		store, target := &distant{Store: source, delay: distances[i]}, t.TempDir()
		start := time.Now()
		_, err := seglog.RestoreFrom(t.Context(), store, target, seglog.RestoreFromOptions{})
		restoring := time.Since(start)
		require.NoError(t, err)
		restored, err := seglog.OpenDir(target, seglog.AppDirOptions())
		require.NoError(t, err)
		for n := range logs {
			l, err := restored.Partition("bench", int32(n))
			require.NoError(t, err)
			require.EqualValues(t, appends*len(records), l.Offsets().End)
		}
		discardDir(t, restored)

		read := slices.DeleteFunc(slices.Clone(objects), func(o remote.Object) bool { _, ok := store.read.Load(o.Key); return !ok })
		target, start = t.TempDir(), time.Now()
		total, err := download(t.Context(), store, read, target, true)
		plain := time.Since(start)
		require.NoError(t, errors.Join(err, os.RemoveAll(target)))
		require.Greater(t, total, int64(appends*len(logs)*len(records)*recordBytes))
		return figures{"MB": float64(total) / 1e6, "objects": float64(len(read)), "restore": restoring.Seconds(), "plain": plain.Seconds()}
	})
	out := newTable("added to each request", "MB", "objects", "restore, MB/s", "plain download, MB/s", "restore / download")
	for i, f := range results {
		out.row("%d ms|%.0f|%.0f|%.0f|%.0f|%.2f", distances[i].Milliseconds(), f["MB"], f["objects"], f["MB"]/f["restore"], f["MB"]/f["plain"], f["plain"]/f["restore"])
	}
	out.print()
}

// download copies objects into files, eight at a time as a restore does.
func download(ctx context.Context, store remote.Store, objects []remote.Object, dir string, fsync bool) (int64, error) {
	var next, total atomic.Int64
	one := func(i int64, buf []byte) error {
		r, err := store.Read(ctx, objects[i].Key, 0, objects[i].Size)
		if err != nil {
			return err
		}
		defer r.Close()
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(i)))
		if err != nil {
			return err
		}
		n, err := io.CopyBuffer(struct{ io.Writer }{f}, r, buf) // File.ReadFrom would take a smaller buffer
		total.Add(n)
		if err == nil && fsync {
			err = f.Sync()
		}
		return errors.Join(err, f.Close())
	}
	var errs [8]error
	var wg sync.WaitGroup
	for worker := range errs {
		wg.Go(func() {
			buf := make([]byte, 256<<10)
			for i := next.Add(1) - 1; i < int64(len(objects)) && errs[worker] == nil; i = next.Add(1) - 1 {
				errs[worker] = one(i, buf)
			}
		})
	}
	wg.Wait()
	return total.Load(), errors.Join(errs[:]...)
}
