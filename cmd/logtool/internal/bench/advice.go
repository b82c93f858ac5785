package bench

import (
	"fmt"
	"math"
	"slices"

	"github.com/seglog/seglog/internal/files/indexfile"
)

// This file draws the conclusions of a comparison.

const (
	// tolerance is how much slower than the fastest interval the suggested one may be.
	tolerance = 2
	// An interval counts as measured only with this many entries in the offset indexes, and this many different lookups.
	minEntries, minLookups = 8, 8
)

// decisive names the workloads on which the advice rests.
var decisive = []string{"get-sparse", "time-sparse"}

// inconclusive returns why a workload does not show what an interval costs, or "".
func (b *bench) inconclusive(name string, c *Copy, interval int64) string {
	const leftOut = "is left out of the advice and the plots"
	switch {
	case c.indexes.entries < minEntries:
		return fmt.Sprintf("%s %s: the copy is too small to get %d index entries.", IntervalText(interval), leftOut, minEntries)
	case c.indexes.indexedBytes < c.Bytes/2:
		return fmt.Sprintf("%s %s: most of the copy is in segments too small to get an index entry.", IntervalText(interval), leftOut)
	case !slices.Contains(decisive, name):
		return ""
	}
	different := map[int64]bool{}
	for _, t := range b.targets {
		if name == "time-sparse" {
			different[t.timestamp] = true
		} else {
			different[t.offset] = true
		}
		if len(different) == minLookups {
			return ""
		}
	}
	return fmt.Sprintf("%s %s: the sample has fewer than %d different lookups.", name, leftOut, minLookups)
}

// conclusive returns the results of a workload that can be compared: none, unless at least two indexes differ.
func (p *Page) conclusive(name string) []*Result {
	results := p.measured(name)
	if len(results) < 2 || !slices.ContainsFunc(results[1:], func(r *Result) bool { return !r.SameIndexes }) {
		return nil
	}
	return results
}

// overflows reports whether the real log's indexes may have no room for the entries of a result's interval.
func (p *Page) overflows(r *Result) bool {
	return r.Interval > 0 && r.Interval < indexfile.CoveringInterval(p.LargestSegment, p.SegmentIndexBytes)
}

// Suggested returns the largest measured interval whose median lookups with the sparse index alone are within the
// tolerance of the fastest. It ignores the intervals that do not fit. It returns 0 if there is none, or nothing to compare.
func (p *Page) Suggested() (interval int64) {
	slowdown := map[int64]float64{}
	for _, name := range decisive {
		fastest := math.Inf(1)
		results := slices.DeleteFunc(p.conclusive(name), p.overflows)
		for _, r := range results {
			fastest = min(fastest, r.percentile(50))
		}
		for _, r := range results {
			slowdown[r.Interval] = max(slowdown[r.Interval], r.percentile(50)/fastest)
		}
	}
	for candidate, factor := range slowdown {
		if factor <= tolerance && p.Failed == "" {
			interval = max(interval, candidate)
		}
	}
	return interval
}

// Advice returns the conclusions of a comparison. Page.Apply follows them.
func (p *Page) Advice() (lines []string) {
	batch := p.Copy.Bytes / p.Copy.Batches
	if slices.ContainsFunc(p.Results, func(r Result) bool { return r.Interval > 0 && r.Interval < batch }) {
		lines = append(lines, fmt.Sprintf("A batch gets at most one index entry, so intervals below %s hardly differ.", sizeText(batch)))
	}
	for _, r := range p.Results {
		if r.Inconclusive != "" && !slices.Contains(lines, r.Inconclusive) {
			lines = append(lines, r.Inconclusive)
		}
	}
	if slices.ContainsFunc(pointers(p.Results), p.overflows) {
		lines = append(lines, fmt.Sprintf("Intervals below %s do not count: the entries for a segment of %s may not fit into segment.index.bytes of %s.",
			IntervalText(indexfile.CoveringInterval(p.LargestSegment, p.SegmentIndexBytes)), sizeText(p.LargestSegment), sizeText(int64(p.SegmentIndexBytes))))
	}
	switch interval := p.Suggested(); {
	case interval > 0:
		lines = append(lines,
			fmt.Sprintf("%s is the largest of the measured intervals whose sparse lookups are within %d times the best p50.", IntervalText(interval), tolerance))
		if interval == p.Interval {
			return append(lines, "The log's settings have that interval already.")
		}
		return append(lines, fmt.Sprintf("To use it, set index.interval.bytes or Options.IndexIntervalBytes to %d, and rebuild the indexes:", interval))
	case p.Failed != "":
		return append(lines, "No advice: the run is incomplete.")
	case !slices.ContainsFunc(pointers(p.Results), func(r *Result) bool { return r.Interval > 0 && !p.overflows(r) }) && p.LargestSegment > 0:
		return append(lines, "No advice: compare larger intervals.")
	case slices.ContainsFunc(decisive, func(name string) bool { return p.conclusive(name) != nil }):
		return append(lines, "No advice: no interval is fast both by offset and by time.")
	}
	return append(lines, "No advice: that needs sparse lookups at two measured intervals whose indexes differ.")
}
