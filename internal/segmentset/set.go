// Package segmentset holds the segments of a log as a value that never changes.
package segmentset

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sync"

	"github.com/huandu/skiplist"
	"github.com/seglog/seglog/segment"
)

// Set is the segments of a log at one moment, never changed once
// published: whoever adds or removes a segment publishes a new set. Readers
// find the segment of an offset in O(log n) without a lock.
type Set struct {
	list *skiplist.SkipList // *offsetKey -> *segment.Segment, descending
	// newest are those behind the list, in ascending order: a log of thousands of segments
	// makes a list anew only at one roll in maxNewest.
	newest []*segment.Segment
	Active *segment.Segment // the last one
}

const maxNewest = 64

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
func New(segments []*segment.Segment) *Set {
	list := skiplist.New(byOffsetDescending{})
	for _, s := range segments {
		list.Set(&offsetKey{s.Base()}, s)
	}
	return &Set{list: list, Active: segments[len(segments)-1]}
}

// With is the set with one more segment at its end.
func (s *Set) With(next *segment.Segment) *Set {
	if len(s.newest) == maxNewest {
		return New(append(s.Slice(), next))
	}
	return &Set{list: s.list, newest: append(slices.Clip(s.newest), next), Active: next}
}

var probes = sync.Pool{New: func() any { return new(offsetKey) }}

// Floor is the segment with the largest base offset at or below offset, or
// nil if all lie above.
func (s *Set) Floor(offset int64) *segment.Segment {
	if offset >= s.Active.Base() {
		return s.Active
	}
	if i := s.amongNewest(offset); i >= 0 {
		return s.newest[i]
	}
	return segmentOf(s.find(offset))
}

// amongNewest is the place of the floor in newest, or -1 if it is in the list, or nowhere.
func (s *Set) amongNewest(offset int64) int {
	if len(s.newest) == 0 || offset < s.newest[0].Base() {
		return -1
	}
	i, found := slices.BinarySearchFunc(s.newest, offset, func(s *segment.Segment, offset int64) int { return cmp.Compare(s.Base(), offset) })
	if !found {
		i--
	}
	return i
}

// find looks in the list.
func (s *Set) find(offset int64) *skiplist.Element {
	probe := probes.Get().(*offsetKey)
	probe.offset = offset
	e := s.list.Find(probe)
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

// Replaced reports whether the offsets of a segment that was in an earlier set are in
// another one now: compaction has put it in its place. What follows the old one in the
// log may be in there, too.
func (s *Set) Replaced(old *segment.Segment) bool {
	now := s.Floor(old.Base())
	return now != nil && now != old
}

func (s *Set) First() *segment.Segment { return segmentOf(s.list.Back()) }

func segmentOf(e *skiplist.Element) *segment.Segment {
	if e == nil {
		return nil
	}
	return e.Value.(*segment.Segment)
}

func (s *Set) Len() int { return s.list.Len() + len(s.newest) }

// Ascending yields the segments from the oldest to the active one.
func (s *Set) Ascending() iter.Seq[*segment.Segment] { return s.From(math.MinInt64) }

// From yields the segment that holds offset, if any, and all behind it.
func (s *Set) From(offset int64) iter.Seq[*segment.Segment] {
	return func(yield func(*segment.Segment) bool) {
		newest := s.newest
		if i := s.amongNewest(offset); i >= 0 {
			newest = newest[i:]
		} else if !s.listFrom(offset, yield) {
			return
		}
		for _, next := range newest {
			if !yield(next) {
				return
			}
		}
	}
}

// listFrom is from for those in the list, and reports whether yield wants more.
func (s *Set) listFrom(offset int64, yield func(*segment.Segment) bool) bool {
	e := s.find(offset)
	if e == nil {
		e = s.list.Back()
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
