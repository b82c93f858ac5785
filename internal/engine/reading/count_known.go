package reading

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/store/tier"
)

// This file has what Count knows without reading: the results of earlier counts, and the latest appends.

// version changes whenever an offset may have lost its record, except by a rise of the log start.
type version struct {
	generation, swaps int64

	// A read-only log does not count the swaps of its writer.
	set    *segmentset.Set
	remote *tier.List
}

func (l *Reader) version() version { return l.versionOf(l.View.Load()) }

func (l *Reader) versionOf(v *View) version {
	if l.ReadOnly {
		return version{v.Generation, v.Swaps, v.Set, v.Remote}
	}
	return version{generation: v.Generation, swaps: v.Swaps}
}

// tally is the number of records in the offsets [from, to).
type tally struct {
	from, to, records int64
	segment           int64 // the base offset of the one segment that has the records, or noSegment
}

const noSegment = -1

// full reports whether each offset counts, so that any part of the range is known too.
func (t tally) full() bool { return t.records == t.to-t.from }

// joins reports whether t and the next tally are better kept as one. A count that begins or ends within a tally that
// is not full must read that part again, so such a tally stays within a segment.
func (t tally) joins(next tally) bool {
	sameSegment := t.segment == next.segment && t.segment != noSegment
	return t.to == next.from && (sameSegment || (t.full() && next.full()))
}

// maxTallies limits the memory for counts of many scattered ranges.
const maxTallies = 1 << 16

// knownCounts is a Reader's state for Count.
type knownCounts struct {
	appended atomic.Pointer[appendedRun]

	mu      sync.Mutex
	version version
	tallies map[countKind][]tally // in order, without overlaps
}

// countKind has the options that decide whether a record counts.
type countKind struct{ committed, control bool }

func kindOf(opts IterOptions) countKind { return countKind{opts.Isolation == Committed, opts.Control} }

// appendedRun is a range of offsets that all have a record outside a transaction.
type appendedRun struct {
	version version
	from    int64
	to      atomic.Int64
}

// Appended notes that each offset in [from, to) has got a data record outside a transaction. The caller holds the
// append lock.
func (l *Reader) Appended(from, to int64) {
	run, now := l.counts.appended.Load(), l.version()
	if run != nil && run.version == now && run.to.Load() == from {
		run.to.Store(to)
		return
	}
	run = &appendedRun{version: now, from: from}
	run.to.Store(to)
	l.counts.appended.Store(run)
}

// find returns the tally of the first part of [from, to). If that part is not known, the result has only its offsets.
func (k *knownCounts) find(v version, opts IterOptions, from, to int64) (_ tally, known bool) {
	if run := k.appended.Load(); run != nil && run.version == v {
		if end := min(to, run.to.Load()); from < run.from {
			to = min(to, run.from)
		} else if from < end {
			return tally{from: from, to: end, records: end - from}, true
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	all := k.tallies[kindOf(opts)]
	i := sort.Search(len(all), func(i int) bool { return all[i].to > from })
	if k.version != v || i == len(all) {
		return tally{from: from, to: to}, false
	}
	t := all[i]
	switch end := min(to, t.to); {
	case t.from > from:
		return tally{from: from, to: min(to, t.from)}, false
	case t.from == from && t.to == end:
		return t, true
	case t.full():
		return tally{from: from, to: end, records: end - from}, true
	default:
		return tally{from: from, to: end}, false
	}
}

// add remembers a tally, unless a part of its range is known.
func (k *knownCounts) add(v version, opts IterOptions, t tally) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.tallies == nil || k.version != v || len(k.tallies[kindOf(opts)]) >= maxTallies {
		k.version, k.tallies = v, map[countKind][]tally{}
	}
	all := k.tallies[kindOf(opts)]
	i := sort.Search(len(all), func(i int) bool { return all[i].to > t.from })
	if i < len(all) && all[i].from < t.to {
		return
	}
	end := i
	if i > 0 && all[i-1].joins(t) {
		i--
		t = all[i].plus(t)
	}
	if end < len(all) && t.joins(all[end]) {
		t = t.plus(all[end])
		end++
	}
	k.tallies[kindOf(opts)] = slices.Replace(all, i, end, t)
}

// plus returns the tally of both ranges.
func (t tally) plus(next tally) tally {
	sum := tally{from: t.from, to: next.to, records: t.records + next.records, segment: t.segment}
	if next.segment != t.segment {
		sum.segment = noSegment
	}
	return sum
}
