// Replay times long reads and pages of seglog beside bbolt and a floor, in one process. It prints the medians of the elapsed and the CPU
// time for a record. The stores take turns, and each record is checked as in the other benchmarks.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/seglog/seglog/bench/peers/adapters"
	"github.com/seglog/seglog/bench/peers/work"
)

var (
	dir     = flag.String("dir", "", "a directory that keeps the logs for further runs; default: a temporary one")
	records = flag.Int64("records", 1_000_000, "records in a log")
	rounds  = flag.Int("rounds", 7, "rounds, in which the stores take turns")
	only    = flag.String("only", "", "run only the rows whose names match, such as '^scan/1/'")
	profile = flag.String("cpuprofile", "", "write a CPU profile to this file")
)

const pageRecords, pages = 10, 20_000

var source = work.NewSource(128)

type shape struct {
	batch int
	codec string
}

// A read returns the number of records that it has checked.
type read func(work.Log) (int64, error)

var reads = []struct {
	name  string
	read  read
	peers []string
}{
	{"scan", scan, []string{"bbolt", floorName}},
	{"backward", backward, []string{"bbolt", floorName}},
	{"next", func(l work.Log) (int64, error) { return step(l, 1, *records, 1, func() int64 { return 0 }) }, []string{"bbolt"}},
	{"prev", func(l work.Log) (int64, error) { return step(l, 1, *records, -1, func() int64 { return *records - 1 }) }, []string{"bbolt"}},
	{"one-core", onOneCore, nil},
	{"16-scans", manyScans, nil},
	{"page", page, []string{work.PlainReader}},
	{"seek-back", seekBack, []string{work.PlainReader}},
}

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	chosen, err := regexp.Compile(*only)
	if err != nil {
		return err
	}
	if *dir == "" {
		if *dir, err = os.MkdirTemp("", "replay"); err != nil {
			return err
		}
		defer os.RemoveAll(*dir)
	}
	if *profile != "" {
		f, err := os.Create(*profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	for _, r := range reads {
		for _, s := range []shape{{1, "none"}, {10, "none"}, {100, "none"}, {100, "lz4"}, {100, "zstd"}} {
			name := fmt.Sprintf("%s/%d/%s", r.name, s.batch, s.codec)
			if !chosen.MatchString(name) {
				continue
			}
			stores := []string{"seglog"}
			if s.codec == "none" {
				stores = append(stores, r.peers...)
			}
			if err := row(name, s, r.read, stores); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return nil
}

func row(name string, s shape, read read, stores []string) error {
	var logs []work.Log
	for _, store := range stores {
		l, err := open(store, s)
		if err != nil {
			return err
		}
		defer l.Close()
		logs = append(logs, l)
	}
	elapsed, used := make([][]float64, len(logs)), make([][]float64, len(logs))
	for range *rounds {
		for i, l := range logs {
			began, before := time.Now(), cpuTime()
			n, err := read(l)
			if err != nil {
				return err
			}
			elapsed[i] = append(elapsed[i], float64(time.Since(began))/float64(n))
			used[i] = append(used[i], float64(cpuTime()-before)/float64(n))
		}
	}
	fmt.Printf("%-20s", name)
	for i, store := range stores {
		fmt.Printf("  %s %6.1f ns (CPU %6.1f)", store, median(elapsed[i]), median(used[i]))
	}
	fmt.Println()
	return nil
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// open returns a store with the records, and writes them at its first use. The floor and the plain reader read seglog's files.
func open(store string, s shape) (work.Log, error) {
	pathOf := func(store string) string {
		return filepath.Join(*dir, fmt.Sprint(store, "-", *records, "-", s.batch, "-", s.codec))
	}
	if store == floorName {
		return openFloor(pathOf("seglog"))
	}
	all := adapters.All()
	spec := all[slices.IndexFunc(all, func(s work.Spec) bool { return s.Name == store })]
	if store == "bbolt" { // it has no batches
		s.batch = 100
	}
	path := pathOf(cmp.Or(spec.Of, store))
	if spec.OpenReader != nil && spec.Of != "" {
		return spec.OpenReader(path)
	}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, err
	}
	o := work.Options{Codec: s.codec, SegmentBytes: 1 << 30, Writers: 1}
	l, err := spec.Open(path, o)
	if err != nil {
		return nil, err
	}
	_, next, err := l.Bounds()
	for ; err == nil && next < *records; next += int64(s.batch) {
		_, err = l.Append(withText(source.Batch(next, s.batch)))
	}
	if err := errors.Join(err, l.Close()); err != nil {
		return nil, err
	}
	return spec.Open(path, o)
}

// withText makes the values compressible, in the bytes that no check reads.
func withText(batch []work.Record) []work.Record {
	for _, r := range batch {
		copy(r.Value[8:len(r.Value)-8], fmt.Sprintf(`{"event":"viewed","user":%d,"item":"SKU-%04d","price":%d,"country":"DE","device":"desktop","member":false}%20s`,
			rand.IntN(1e6), rand.IntN(1e4), rand.IntN(200), ""))
	}
	return batch
}

// inOrder returns a function that checks the records from an offset on, and counts them in n.
func inOrder(offset, by int64, n *int64) func(*work.Record) error {
	return func(r *work.Record) error {
		*n++
		return source.Check(r, offset+by*(*n-1))
	}
}

func scan(l work.Log) (n int64, err error) {
	err = l.(work.Scanner).Scan(0, inOrder(0, 1, &n))
	return n, err
}

func backward(l work.Log) (n int64, err error) {
	err = l.(work.Pager).Page(*records-1, *records, true, inOrder(*records-1, -1, &n))
	return n, err
}

func onOneCore(l work.Log) (int64, error) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	return scan(l)
}

// manyScans reads a quarter of the log in each of 16 goroutines.
func manyScans(l work.Log) (int64, error) {
	var all sync.WaitGroup
	errs, each := make([]error, 16), *records/4
	for i := range errs {
		all.Go(func() {
			from, n := int64(i%4)*each, int64(0)
			errs[i] = l.(work.Pager).Page(from, each, false, inOrder(from, 1, &n))
		})
	}
	all.Wait()
	return 16 * each, errors.Join(errs...)
}

func randomOffset() int64 { return pageRecords + rand.Int64N(*records-2*pageRecords) }

func page(l work.Log) (int64, error) {
	var from, n int64
	check := func(r *work.Record) error {
		n++
		return source.Check(r, from+n-1)
	}
	for range pages {
		from, n = randomOffset(), 0
		if err := l.(work.Pager).Page(from, pageRecords, false, check); err != nil {
			return 0, err
		}
	}
	return pages * pageRecords, nil
}

// seekBack reads pages backwards with a cursor. The plain reader has none, and reads them forwards.
func seekBack(l work.Log) (int64, error) {
	if _, ok := l.(work.Stepper); !ok {
		return page(l)
	}
	return step(l, pages, pageRecords, -1, randomOffset)
}

// step makes several seeks with one cursor, and reads n records after each.
func step(l work.Log, seeks, n, by int64, first func() int64) (int64, error) {
	c, err := l.(work.Stepper).Cursor()
	if err != nil {
		return 0, err
	}
	defer c.Close()
	move := c.Next
	if by < 0 {
		move = c.Prev
	}
	var r work.Record
	for range seeks {
		offset := first()
		err := c.SeekTo(offset, &r)
		for i := int64(0); err == nil; i++ {
			if err = source.Check(&r, offset+by*i); err != nil || i == n-1 {
				break
			}
			err = move(&r)
		}
		if err != nil {
			return 0, err
		}
	}
	return seeks * n, nil
}
