package manifest

import (
	"math"
	"slices"
	"sort"
)

// This file keeps the times of sealed segments, by which a range by time skips them.

// Times says that each record with an offset from First to before Next has a timestamp from Oldest to Newest. That
// stays true when records are removed. Without records, Oldest is above Newest.
type Times struct{ First, Next, Oldest, Newest int64 }

// NoTimes returns the Times of offsets without records.
func NoTimes(first, next int64) Times { return Times{first, next, math.MaxInt64, math.MinInt64} }

// Include widens t to the timestamps from oldest to newest.
func (t *Times) Include(oldest, newest int64) {
	t.Oldest, t.Newest = min(t.Oldest, oldest), max(t.Newest, newest)
}

// ListTimes records times, in place of those that have any of their offsets.
func ListTimes(t Times) Edit { return edit(opTimes, t.First, t.Next, t.Oldest, t.Newest) }

// TimesWithin returns the entries of m.Times that have offsets in r.
func (m *Manifest) TimesWithin(r Range) []Times {
	i, j := m.timesIn(r)
	return m.Times[i:j]
}

func (m *Manifest) timesIn(r Range) (i, j int) {
	i = sort.Search(len(m.Times), func(i int) bool { return m.Times[i].Next > r.First })
	return i, i + sort.Search(len(m.Times)-i, func(n int) bool { return m.Times[i+n].First >= r.Next })
}

// setTimes replaces the entries that have offsets in r. It changes no entry in place, because earlier manifests share them.
func (m *Manifest) setTimes(r Range, with ...Times) {
	switch i, j := m.timesIn(r); {
	case i == len(m.Times):
		m.Times = append(m.Times, with...)
	case i == 0 && len(with) == 0:
		m.Times = m.Times[j:]
	case i < j || len(with) > 0:
		m.Times = slices.Concat(m.Times[:i], with, m.Times[j:])
	}
}

// forgetTimesBelow drops the entries that end at or below an offset.
func (m *Manifest) forgetTimesBelow(offset int64) {
	kept, _ := m.timesIn(Range{First: offset})
	m.Times = m.Times[kept:]
}

// joinTimes gives a segment that has replaced several others one entry, if they all had one.
func (m *Manifest) joinTimes(s Segment) {
	r := Range{First: s.Base, Next: s.Next}
	parts := m.TimesWithin(r)
	if len(parts) < 2 {
		return
	}
	joined := parts[0]
	for _, t := range parts[1:] {
		if t.First != joined.Next {
			m.setTimes(r)
			return
		}
		joined.Next = t.Next
		joined.Include(t.Oldest, t.Newest)
	}
	m.setTimes(r, joined)
}

// applyToTimes is the part of apply for m.Times. It comes first.
func (m *Manifest) applyToTimes(e Edit) {
	switch a := e.Args; e.Op {
	case opTimes:
		if a[0] < a[1] {
			m.setTimes(Range{First: a[0], Next: a[1]}, Times{a[0], a[1], a[2], a[3]})
		}
	case opStart:
		if offloaded := a[1] != 0; !offloaded {
			m.forgetTimesBelow(a[0])
		}
	case opDeleted:
		m.forgetTimesBelow(a[0])
	case opSwapped:
		for _, s := range m.Swap[:len(m.Swap)*int(a[0]&1)] {
			m.joinTimes(s)
		}
	case opUnlist:
		m.setTimes(Range{First: a[0], Next: math.MaxInt64})
	case Truncated, Adopted:
		m.setTimes(Range{First: a[1], Next: math.MaxInt64})
	case Rewritten, Lost, Conflict:
		if swap := e.Op == Rewritten && len(m.Swap) > 0; !swap { // a swap only removes records, but a fetch adds some
			m.setTimes(Range{First: a[1], Next: a[2]})
		}
	}
}
