package profile

import (
	"maps"
	"math/bits"
	"slices"
)

// Bucket counts the numbers from From to To, both included.
type Bucket struct {
	From  int64 `json:"from"`
	To    int64 `json:"to"`
	Count int64 `json:"count"`
}

// histogram counts numbers by powers of two.
type histogram [64]int64

func (h *histogram) add(n int64) { h[bits.Len64(uint64(n))]++ }

func (h *histogram) merge(other *histogram) {
	for i, n := range other {
		h[i] += n
	}
}

// buckets returns the buckets from the first that is used to the last.
func (h *histogram) buckets() []Bucket {
	all, used := []Bucket{}, 0
	for i, count := range h {
		if count > 0 || used > 0 {
			all = append(all, Bucket{From: 1 << i >> 1, To: 1<<i - 1, Count: count})
		}
		if count > 0 {
			used = len(all)
		}
	}
	return all[:used]
}

// Period counts what was written in one interval of the timeline.
type Period struct {
	StartMs int64 `json:"start_ms"`
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
}

const (
	maxPeriods = 512
	minuteMs   = 60_000
)

// timeline counts by minute, and doubles the period length whenever it has too many periods. Empty
// periods use no memory, so one outlying timestamp costs no precision.
type timeline struct {
	periods map[int64]*Period
	last    *Period
	shift   uint
}

func (t *timeline) add(ms, records, bytes int64) {
	start := (ms / minuteMs >> t.shift << t.shift) * minuteMs
	if t.last == nil || t.last.StartMs != start {
		if t.periods == nil {
			t.periods = map[int64]*Period{}
		}
		t.last = t.periods[start]
		if t.last == nil {
			t.last = &Period{StartMs: start}
			t.periods[start] = t.last
		}
	}
	t.last.Records += records
	t.last.Bytes += bytes
	if len(t.periods) > maxPeriods {
		t.widen(t.shift + 1)
	}
}

func (t *timeline) widen(shift uint) {
	narrow := *t
	*t = timeline{shift: shift}
	t.merge(&narrow)
}

func (t *timeline) merge(other *timeline) {
	if other.shift > t.shift {
		t.widen(other.shift)
	}
	for _, p := range other.periods {
		t.add(p.StartMs, p.Records, p.Bytes)
	}
}

func (t *timeline) sorted() []Period {
	all := []Period{}
	for _, start := range slices.Sorted(maps.Keys(t.periods)) {
		all = append(all, *t.periods[start])
	}
	return all
}
