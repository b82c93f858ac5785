package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/seglog/seglog"
)

// This file compares index intervals.

// Compared names the workloads of a comparison, in the order in which they are shown.
var Compared = []string{"get-sparse", "get-no-index", "get-random", "get-disk", "time-sparse", "time-no-index", "time-random"}

// isBaseline reports whether a workload uses no index, so that it runs once for all intervals.
func isBaseline(name string) bool { return strings.HasSuffix(name, "-no-index") }

// CompareIntervals copies about `most` bytes of l to Options.Scratch, and runs the Compared workloads there with
// each interval, in rising order, and the same sample. On an error it also returns the completed workloads.
func CompareIntervals(ctx context.Context, l *seglog.Log, intervals []int64, most int64, o Options) (c Copy, results []Result, err error) {
	dir, err := os.MkdirTemp(o.Scratch, "logtool-bench-")
	if err != nil {
		return c, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err = copyLog(ctx, l, dir, most)
	b := &bench{opts: o, inPageCache: true}
	for i := 0; i < len(intervals) && err == nil; i++ {
		b.opts.Only = func(name string) bool {
			return slices.Contains(Compared, name) && (i == 0 || !isBaseline(name)) && (o.Only == nil || o.Only(name))
		}
		if o.Started != nil {
			b.opts.Started = func(name string) { o.Started(name + " at " + IntervalText(intervals[i])) }
		}
		var more []Result
		more, err = b.runWithInterval(ctx, &c, intervals[i])
		results = append(results, more...)
	}
	slices.SortStableFunc(results, func(a, b Result) int { return slices.Index(Compared, a.Name) - slices.Index(Compared, b.Name) })
	sameRefusal := func(a, b Result) bool { return a.Name == b.Name && a.NotPossible != "" && b.NotPossible != "" }
	return c, slices.CompactFunc(results, sameRefusal), err
}

func (b *bench) runWithInterval(ctx context.Context, c *Copy, interval int64) ([]Result, error) {
	before := c.indexes
	err := c.reindex(ctx, interval)
	if err != nil {
		return nil, err
	}
	b.opts.Open = seglog.Options{ReadOnly: true, IndexIntervalBytes: int(interval), SegmentIndexBytes: c.indexLimit()}
	b.log, err = seglog.Open(c.dir, b.opts.Open)
	if err != nil {
		return nil, err
	}
	results, err := b.run(ctx)
	for i := range results {
		r := &results[i]
		if !isBaseline(r.Name) {
			r.Interval = interval
			r.IndexBytes = c.indexes.bytes
			r.SameIndexes = c.indexes == before
		}
		if !isBaseline(r.Name) && r.NotPossible == "" {
			r.Inconclusive = b.inconclusive(r.Name, c, interval)
		}
	}
	return results, errors.Join(err, b.log.Close())
}

// IntervalText formats an interval exactly.
func IntervalText(bytes int64) string {
	switch {
	case bytes == 0:
		return "none"
	case bytes%(1<<20) == 0:
		return fmt.Sprintf("%d MiB", bytes>>20)
	case bytes%(1<<10) == 0:
		return fmt.Sprintf("%d KiB", bytes>>10)
	}
	return fmt.Sprintf("%d B", bytes)
}

func sizeText(bytes int64) string { return humanize.IBytes(uint64(bytes)) }

func (c *Copy) String() string {
	return fmt.Sprintf("measured on a copy of the offsets [%d, %d): %s, in batches of %s on average",
		c.From, c.To, sizeText(c.Bytes), sizeText(c.Bytes/c.Batches))
}

// share formats a size as a percentage of the copy.
func (c *Copy) share(bytes int64) string {
	return fmt.Sprintf("%.3f %%", 100*float64(bytes)/float64(c.Bytes))
}

// ComparisonTable returns the cells of a comparison, beginning with the headings.
func (p *Page) ComparisonTable() [][]string {
	rows := [][]string{{"work", "interval", "indexes", "of log", "probes", "scanned", "p50", "p99"}}
	for _, r := range p.Results {
		if r.NotPossible != "" {
			continue
		}
		probes, scanned := "-", "-"
		if r.Search != nil {
			probes = fmt.Sprintf("%.1f", r.Search.Probes)
			scanned = sizeText(r.Search.Scanned)
		}
		rows = append(rows, []string{
			r.Name, IntervalText(r.Interval), sizeText(r.IndexBytes), p.Copy.share(r.IndexBytes), probes, scanned,
			Duration(r.percentile(50)), Duration(r.percentile(99)),
		})
	}
	return rows
}

func (r *Result) percentile(q float64) float64 { return float64(max(1, r.Latency.ValueAtQuantile(q))) }

// ComparisonLegend explains the rows and columns of ComparisonTable, each with a name and a text.
func (p *Page) ComparisonLegend() [][2]string {
	var legend [][2]string
	for _, r := range p.Results {
		if r.NotPossible != "" {
			r.What = "was skipped: " + r.NotPossible
		}
		legend = append(legend, [2]string{r.Name, r.What})
	}
	return append(slices.Compact(legend),
		[2]string{"indexes", "the size of the offset index and the time index together"},
		[2]string{"probes", "the index entries that the binary search reads, on average"},
		[2]string{"scanned", "the size of the batches that it passes or reads, on average"})
}

// measured returns the results of a workload, one for each interval, except those that show nothing about their interval.
func (p *Page) measured(name string) []*Result {
	return slices.DeleteFunc(pointers(p.Results), func(r *Result) bool { return r.Name != name || r.NotPossible != "" || r.Inconclusive != "" })
}
