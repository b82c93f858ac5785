// Package segmentset holds the segments of a log as a value that never changes.
package segmentset

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/huandu/skiplist"
	"github.com/seglog/seglog/segment"
)

// Set is an immutable snapshot of a log's segments: adding or removing a segment publishes a new
// set. Readers find the segment of an offset in O(log n) without a lock.
type Set struct {
	runs   []*run // ascending
	len    int
	Active *segment.Segment // the last one
}

// A run is a skip list of neighbouring segments. Sets share the runs that a change leaves
// alone, so a change costs about the same in a log of any length.
type run struct {
	base int64              // of its first segment
	list *skiplist.SkipList // *offsetKey -> *segment.Segment, descending
}

const maxRun = 64

// offsetKey is a skip list key. Keys are pointers because a pointer fits an
// interface value without an allocation, which a look-up with a plain int64
// would cost.
type offsetKey struct{ offset int64 }

// byOffsetDescending makes Find(offset) answer with the floor: the first
// element that does not come before it is the largest base at or below it.
type byOffsetDescending struct{}

func (byOffsetDescending) Compare(l, r any) int {
	return cmp.Compare(r.(*offsetKey).offset, l.(*offsetKey).offset)
}

// CalcScore is a monotonic hint. Above 2^53 neighbouring offsets share a
// score, and then Compare decides.
func (byOffsetDescending) CalcScore(key any) float64 {
	return -float64(key.(*offsetKey).offset)
}

// New takes segments in ascending order of base offset; there must
// be at least one.
func New(segments []*segment.Segment) *Set { return ofRuns(newRuns(segments), len(segments)) }

func ofRuns(runs []*run, segments int) *Set {
	return &Set{runs: runs, len: segments, Active: segmentOf(runs[len(runs)-1].list.Front())}
}

func newRuns(segments []*segment.Segment) (runs []*run) {
	for chunk := range slices.Chunk(segments, maxRun) {
		list := skiplist.New(byOffsetDescending{})
		for _, s := range chunk {
			list.Set(&offsetKey{s.Base()}, s)
		}
		runs = append(runs, &run{chunk[0].Base(), list})
	}
	return runs
}

// With is the set with one more segment at its end.
func (s *Set) With(next *segment.Segment) *Set {
	return s.Replace([]*segment.Segment{s.Active}, s.Active, next)
}

// Replace is the set with fresh in place of old, which are one or more neighbours in s. At least
// one segment must remain.
func (s *Set) Replace(old []*segment.Segment, fresh ...*segment.Segment) *Set {
	from, to := s.runOf(old[0].Base()), s.runOf(old[len(old)-1].Base())+1
	touched := (&Set{runs: s.runs[from:to]}).Slice()
	at := slices.Index(touched, old[0])
	changed := newRuns(slices.Replace(touched, at, at+len(old), fresh...))
	return ofRuns(slices.Concat(s.runs[:from], changed, s.runs[to:]), s.len-len(old)+len(fresh))
}

var probes = sync.Pool{New: func() any { return new(offsetKey) }}

// Floor is the segment with the largest base offset at or below offset, or
// nil if all lie above.
func (s *Set) Floor(offset int64) *segment.Segment {
	if offset >= s.Active.Base() {
		return s.Active
	}
	return segmentOf(s.runs[s.runOf(offset)].find(offset))
}

// Has reports whether this very segment is in the set.
func (s *Set) Has(seg *segment.Segment) bool { return s.Floor(seg.Base()) == seg }

// runOf returns the index of the run that has the floor of offset, or 0 if there is no floor.
func (s *Set) runOf(offset int64) int {
	return sort.Search(len(s.runs)-1, func(i int) bool { return s.runs[i+1].base > offset })
}

func (r *run) find(offset int64) *skiplist.Element {
	probe := probes.Get().(*offsetKey)
	probe.offset = offset
	e := r.list.Find(probe)
	probes.Put(probe)
	return e
}

// After is the segment that follows the one with the given base, or nil. That one may be gone
// from this set: then it is what follows its floor.
func (s *Set) After(base int64) *segment.Segment {
	if base >= s.Active.Base() {
		return nil
	}
	for next := range s.From(base) {
		if next.Base() > base {
			return next
		}
	}
	return nil
}

// Replaced reports whether compaction has replaced old, a segment of an earlier set, with another
// segment. The replacement may also hold the records that followed old.
func (s *Set) Replaced(old *segment.Segment) bool {
	now := s.Floor(old.Base())
	return now != nil && now != old
}

func (s *Set) First() *segment.Segment { return segmentOf(s.runs[0].list.Back()) }

func segmentOf(e *skiplist.Element) *segment.Segment {
	if e == nil {
		return nil
	}
	return e.Value.(*segment.Segment)
}

func (s *Set) Len() int { return s.len }

// Ascending yields the segments from the oldest to the active one.
func (s *Set) Ascending() iter.Seq[*segment.Segment] { return s.From(math.MinInt64) }

// From yields the segment that holds offset, if any, and all later ones.
func (s *Set) From(offset int64) iter.Seq[*segment.Segment] {
	return func(yield func(*segment.Segment) bool) {
		for _, r := range s.runs[s.runOf(offset):] {
			if !r.from(offset, yield) {
				return
			}
		}
	}
}

// from is From within a run, and reports whether yield wants more.
func (r *run) from(offset int64, yield func(*segment.Segment) bool) bool {
	e := r.list.Back()
	if offset > r.base {
		e = r.find(offset)
	}
	// The list is descending: what follows in the log precedes in the list.
	for ; e != nil; e = e.Prev() {
		if !yield(segmentOf(e)) {
			return false
		}
	}
	return true
}

func (s *Set) Slice() []*segment.Segment {
	all := make([]*segment.Segment, 0, s.Len())
	for seg := range s.Ascending() {
		all = append(all, seg)
	}
	return all
}

// Bases returns the base offsets in order. A nil Set has none.
func (s *Set) Bases() (bases []int64) {
	if s != nil {
		for seg := range s.Ascending() {
			bases = append(bases, seg.Base())
		}
	}
	return bases
}

// Around returns the base offsets at or below offset and above it. Where there is no such
// segment, it returns 0 and math.MaxInt64.
func (s *Set) Around(offset int64) (from, to int64) {
	if floor := s.Floor(offset); floor != nil {
		from = floor.Base()
	}
	if next := s.After(offset); next != nil {
		return from, next.Base()
	}
	return from, math.MaxInt64
}
