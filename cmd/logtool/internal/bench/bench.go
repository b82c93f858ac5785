// Package bench measures a log's lookup latency, its read throughput, and the throughput of appending
// its records.
package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// Options configure a run. All fields except Only, Started, Reopen and Open are required.
type Options struct {
	// Time is how long each workload runs. An append workload also stops after maxAppended bytes.
	Time time.Duration
	// Goroutines is the number of concurrent workers on the log. A scan always uses one.
	Goroutines int
	// Sample is the number of records sampled for lookups.
	Sample int
	// Seed makes the sample reproducible.
	Seed uint64
	// Scratch is the directory for the logs that are appended to, and so selects the disk that is
	// measured.
	Scratch string
	// Only selects workloads by name; nil selects all.
	Only func(name string) bool
	// Started is called when a workload begins.
	Started func(name string)
	// Reopen has the options that open the log again with its remote store, or is nil without a store.
	Reopen *seglog.Options
	// Open has the options for the workloads that open the log again, always read-only.
	Open seglog.Options
}

// A Workload is one way to use a log.
type Workload struct{ Name, What string }

// Workloads returns all workloads in the order in which they run.
func Workloads() []Workload {
	var all []Workload
	for _, w := range workloads {
		all = append(all, w.Workload)
	}
	return all
}

// Names returns the names of the workloads.
func Names() []string {
	var names []string
	for _, w := range workloads {
		names = append(names, w.Name)
	}
	return names
}

// A Result holds the measurements of one workload.
type Result struct {
	Workload
	// Ops counts lookups, appends or scans. Records and Bytes count what they read or wrote; Bytes
	// includes only keys and values, uncompressed.
	Ops, Records, Bytes int64
	Elapsed             time.Duration
	// Requests and Downloaded count the requests to a remote store, and their bytes.
	Requests, Downloaded int64
	// Codec is the compression of an append workload's batches.
	Codec record.Codec
	// Latency is the time per operation in nanoseconds, including one clock read. It is nil for a scan.
	Latency *hdrhistogram.Histogram
	// Search is the work of a lookup without the position cache. It is nil for other workloads.
	Search *Search
	// Interval is the index interval in a comparison, and IndexBytes the size of the indexes. Both are 0
	// for a workload without an index.
	Interval, IndexBytes int64
	// SameIndexes says that the next smaller interval gave as many index entries.
	SameIndexes bool
	// Inconclusive says why the advice and the plots leave this result out.
	Inconclusive string
	// NotPossible says why the workload was skipped for this log, which is not an error. The
	// measurements are then zero.
	NotPossible string
}

// PerSecond converts a total of this run to a rate.
func (r *Result) PerSecond(n int64) float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(n) / r.Elapsed.Seconds()
}

// Megabytes formats MB/s. It returns a dash for a workload that returns no keys or values.
func (r *Result) Megabytes() string {
	if r.Bytes == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f", r.PerSecond(r.Bytes)/1e6)
}

// Misses describes the lookups of offsets without a record, which only get-next and get-anywhere make. It returns ""
// if there were none.
func (r *Result) Misses() string {
	if !strings.HasPrefix(r.Name, "get-") || r.Records == r.Ops {
		return ""
	}
	return fmt.Sprintf("%.3g %% of its offsets had no record; get-random looks up only records", 100*float64(r.Ops-r.Records)/float64(r.Ops))
}

type workload struct {
	Workload
	run func(ctx context.Context, b *bench, r *Result) error
}

var workloads = slices.Concat([]workload{
	{Workload{"get-hot", fmt.Sprintf("by offset, the same %d records repeatedly", hotRecords)}, get(hot)},
	{Workload{"get-random", "by offset, uniform over the sample, with the position cache"}, get(random)},
	{Workload{"get-zipf", "by offset, skewed: Zipf, s = 1.1"}, get(zipf)},
	{Workload{"get-next", "by offset, each after the previous one"}, getAll(true)},
	{Workload{"get-anywhere", "by offset, uniform over the whole log, from an empty cache"}, getAll(false)},
	{Workload{"get-sparse", "by offset, with the sparse index alone"}, uncached(offsetLookup, sparseIndex)},
	{Workload{"get-disk", "by offset, with the sparse index, reading the log from the disk"}, uncached(offsetLookup, fromDisk)},
	{Workload{"get-no-index", "by offset, scanning the segment from its start"}, uncached(offsetLookup, noIndex)},
	{Workload{"time-hot", fmt.Sprintf("by time, the same %d timestamps repeatedly", hotRecords)}, byTime(hot)},
	{Workload{"time-random", "by time, uniform over the sample, with the position cache"}, byTime(random)},
	{Workload{"time-zipf", "by time, skewed: Zipf, s = 1.1"}, byTime(zipf)},
	{Workload{"time-sparse", "by time, with the sparse indexes alone"}, uncached(timeLookup, sparseIndex)},
	{Workload{"time-no-index", "by time, scanning the segment from its start"}, uncached(timeLookup, noIndex)},
	{Workload{"time-range", fmt.Sprintf("exactly the records of a range by time, about %d", rangeRecords)}, byRange(timeRange.exactly)},
	{Workload{"time-between", "the records between two lookups by time, which approximate that range"}, byRange(timeRange.roughly)},
	{Workload{"scan", "all records in order, verifying checksums"}, scan},
	{Workload{"open", "open the log read-only, and get one record"}, open},
}, appends, remotes, []workload{
	{Workload{ByKey, "the last record of a key, with a key index"}, byKey},
})

// bench is one run.
type bench struct {
	opts    Options
	log     *seglog.Log
	targets []target        // local records
	remote  []target        // offloaded records
	records []seglog.Record // to append

	inPageCache bool // the log was just written, so it needs no warm-up
}

// Run measures l without writing to it. Records must not be deleted from l during the run. It checks
// every result and returns ErrWrong for a wrong one. On an error it also returns the completed
// workloads.
func Run(ctx context.Context, l *seglog.Log, o Options) ([]Result, error) {
	return (&bench{opts: o, log: l}).run(ctx)
}

func (b *bench) run(ctx context.Context) ([]Result, error) {
	o := b.opts
	var results []Result
	for _, w := range workloads {
		if o.Only != nil && !o.Only(w.Name) {
			continue
		}
		if o.Started != nil {
			o.Started(w.Name)
		}
		var err error
		var reason notPossible
		if !IsRemote(w.Name) {
			if err = b.draw(ctx); err != nil && !errors.As(err, &reason) {
				return results, err
			}
		}
		r := Result{Workload: w.Workload}
		if err == nil {
			err = w.run(ctx, b, &r)
		}
		if errors.As(err, &reason) {
			r, err = Result{Workload: w.Workload, NotPossible: string(reason)}, nil
		}
		if err != nil {
			return results, fmt.Errorf("%s: %w", w.Name, err)
		}
		results = append(results, r)
	}
	return results, nil
}

// ErrWrong means that the log returned a different result than before.
var ErrWrong = errors.New("wrong answer")

// ErrEmpty means that the log has no records.
var ErrEmpty = errors.New("there is no record to look up")

// notPossible is returned by a workload for which the log has no suitable records. The other workloads
// still run.
type notPossible string

func (reason notPossible) Error() string { return "not possible: " + string(reason) }

// op is one operation. It returns how many records and bytes it processed.
type op func() (records, bytes int64, err error)

// measure runs one goroutine per worker, each repeating the op that begin returns, until the time is up
// or most bytes are written. A most of 0 means no limit.
func (b *bench) measure(ctx context.Context, r *Result, most int64, begin func(worker int) op) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	parts := make([]Result, b.opts.Goroutines)
	ops := make([]op, len(parts))
	for i := range parts {
		ops[i], parts[i].Latency = begin(i), newHistogram()
	}
	var workers sync.WaitGroup
	began := time.Now()
	for i := range parts {
		workers.Go(func() {
			if err := parts[i].repeat(ctx, ops[i], began.Add(b.opts.Time), most/int64(len(parts))); err != nil {
				stop(err)
			}
		})
	}
	workers.Wait()
	r.Elapsed = time.Since(began)
	r.Latency = newHistogram()
	for _, part := range parts {
		r.Ops, r.Records, r.Bytes = r.Ops+part.Ops, r.Records+part.Records, r.Bytes+part.Bytes
		r.Latency.Merge(part.Latency)
	}
	return context.Cause(ctx)
}

// repeat calls do until the deadline, and at least once. It reads the clock once per call: the end of
// one call is the start of the next.
func (r *Result) repeat(ctx context.Context, do op, deadline time.Time, most int64) error {
	for last := time.Now(); r.Ops == 0 || last.Before(deadline) && (most == 0 || r.Bytes < most); {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		records, bytes, err := do()
		if err != nil {
			return err
		}
		now := time.Now()
		// The histogram's range ends at one hour.
		r.Latency.RecordValue(min(int64(now.Sub(last)), int64(time.Hour)))
		last = now
		r.Ops, r.Records, r.Bytes = r.Ops+1, r.Records+records, r.Bytes+bytes
	}
	return nil
}

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, int64(time.Hour), 3) }

// Clock returns the cost of reading the clock, which every latency includes.
func Clock() time.Duration {
	const looks = 10_000
	began := time.Now()
	last := began
	for range looks {
		last = time.Now()
	}
	return last.Sub(began) / looks
}

func (b *bench) rand(worker int) *rand.Rand {
	return rand.New(rand.NewPCG(b.opts.Seed, uint64(worker)))
}
