// Command application measures what the key index and the size limit cost appends, and what
// the index gives. The variants take turns, and the median round counts.
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/seglog/seglog"
)

var (
	records = flag.Int("records", 2_000_000, "records in each round")
	rounds  = flag.Int("rounds", 7, "rounds of each variant")
)

const keys = 200_000

var variants = []struct {
	name     string
	index    bool
	maxBytes int64 // negative: the writer keeps that size by itself
}{
	{"plain", false, 0},
	{"plain again", false, 0},
	{"`KeyIndex`", true, 0},
	{"`MaxBytes`, not reached", false, 1 << 40},
	{"`DeleteBefore` at 128 MiB", false, -128 << 20},
	{"`MaxBytes` of 128 MiB", false, 128 << 20},
}

// result has the columns of the table.
type result [5]float64

func main() {
	flag.Parse()
	fmt.Println("| records per append | options | ns per record | with the last sync | first look-up, ms | later look-ups, µs | index, bytes per record |")
	fmt.Println("| ---: | --- | ---: | ---: | ---: | ---: | ---: |")
	for _, batch := range []int{1, 100} {
		results := make([][]result, len(variants))
		for range max(1, *rounds) {
			for i, v := range variants {
				opts := seglog.AppOptions()
				opts.Sync, opts.KeyIndex, opts.MaxBytes = seglog.SyncNever, v.index, max(0, v.maxBytes)
				results[i] = append(results[i], round(opts, batch, -v.maxBytes))
			}
		}
		for i, v := range variants {
			r := median(results[i])
			fmt.Printf("| %d | %s | %.0f | %.0f | %.0f | %.0f | %.1f |\n", batch, v.name, r[0], r[4], r[1], r[2], r[3])
		}
	}
}

func median(all []result) (m result) {
	for column := range m {
		var values []float64
		for _, r := range all {
			values = append(values, r[column])
		}
		slices.Sort(values)
		m[column] = values[len(values)/2]
	}
	return m
}

func round(opts seglog.Options, size int, keep int64) (r result) {
	dir := must(os.MkdirTemp("", "application"))
	defer os.RemoveAll(dir)
	l := must(seglog.Open(dir, opts))
	defer l.Close()
	must(l.Hold("reader", 0, 0)).Advance(1 << 62) // it is never behind
	batch := make([]seglog.Record, size)
	for i := range batch {
		batch[i] = seglog.Record{Key: make([]byte, 16), Value: make([]byte, 128)}
	}
	began := time.Now()
	for n := 0; n < *records; n += size {
		for i := range batch {
			binary.BigEndian.PutUint64(batch[i].Key, uint64((n+i)%keys))
		}
		must(l.Append(batch, nil))
		if keep > 0 && n%10_000 == 0 && must(l.Size()) > keep {
			must(0, l.DeleteBefore(must(l.Segments())[1].BaseOffset))
		}
	}
	r[0] = float64(time.Since(began)) / float64(*records)
	must(0, l.Sync())
	r[4] = float64(time.Since(began)) / float64(*records)
	r[1] = lookUp(l, 1) * 1e3
	r[2] = r[1] * 1e3 // without an index every look-up is the same scan
	if opts.KeyIndex {
		r[2] = lookUp(l, 200) * 1e6
	}
	r[3] = float64(must(l.DiskUsage()).KeyIndex) / float64(*records)
	return r
}

// lookUp returns the seconds that reading all records of a key takes.
func lookUp(l *seglog.Log, n int) float64 {
	began, key := time.Now(), make([]byte, 16)
	for i := range n {
		binary.BigEndian.PutUint64(key, uint64(i*7919%keys))
		for r, err := range l.RecordsByKey(context.Background(), key, nil) {
			must(r, err)
		}
	}
	return time.Since(began).Seconds() / float64(n)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}
