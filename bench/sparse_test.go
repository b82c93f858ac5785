package bench

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// BenchmarkSparseIndex measures look-ups among single records without the position cache. Their floor is one
// pread of an index interval from the same files.
func BenchmarkSparseIndex(b *testing.B) {
	const records, interval = 500_000, 4096
	dir := filled(b, records, 1, 139, record.None) // 144 bytes with the key
	l := open(b, dir, seglog.Options{LookupBytes: -1})
	random := rand.New(rand.NewPCG(1, 2))
	buf := make([]byte, interval)
	files, sizes := logFiles(b, dir)
	pread := func() {
		i := random.IntN(len(files))
		if _, err := files[i].ReadAt(buf, random.Int64N(sizes[i]-interval)); err != nil {
			b.Fatal(err)
		}
	}
	get := func() {
		offset := random.Int64N(records)
		if r, _, err := l.GetBuffer(offset, buf); err != nil || r.Offset != offset {
			b.Fatal(r.Offset, err)
		}
	}
	byTime := func() {
		offset := random.Int64N(records)
		if at, _, err := l.OffsetForTime(1 + offset); err != nil || at.Offset != offset {
			b.Fatal(at.Offset, err)
		}
	}
	// The three take short turns, so that the medians hold on a busy machine too.
	var preads, gets, times turns
	for b.Loop() {
		preads.take(pread)
		gets.take(get)
		times.take(byTime)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(preads.median(), "ns/pread")
	b.ReportMetric(gets.median(), "ns/get")
	b.ReportMetric(times.median(), "ns/time")
	b.ReportMetric(gets.median()/preads.median(), "get/pread")
}

// turns has the nanoseconds that one call took in each turn.
type turns []float64

func (t *turns) take(call func()) {
	const calls = 100
	began := time.Now()
	for range calls {
		call()
	}
	*t = append(*t, float64(time.Since(began))/calls)
}

func (t *turns) median() float64 { return slices.Sorted(slices.Values(*t))[len(*t)/2] }

func logFiles(b *testing.B, dir string) (files []*os.File, sizes []int64) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.log")) // the pattern is valid
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { f.Close() })
		info, err := f.Stat()
		if err != nil {
			b.Fatal(err)
		}
		files = append(files, f)
		sizes = append(sizes, info.Size())
	}
	return files, sizes
}
