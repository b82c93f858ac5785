// Package segmentset holds the segments of a log as an immutable value. Skip lists, keyed by base
// offset, find the segment of an offset.
package segmentset

import (
	"cmp"
	"iter"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/huandu/skiplist"
	"github.com/seglog/seglog/segment"
)

// Set holds the local segments of a log.
type Set = Of[*segment.Segment]

// Member is a pointer to a local or a remote segment.
type Member interface {
	comparable
	Base() int64
}

// Of is an immutable snapshot of a log's segments: adding or removing a segment publishes a new
// set. Readers find the segment of an offset in O(log n) without a lock.
type Of[S Member] struct {
	runs   []*run[S] // ascending
	len    int
	Active S     // the last segment
	last   int64 // its base offset

	times atomic.Pointer[timeTable] // made by FirstReaching
}

// A run is a skip list of adjacent segments. A new Set shares all unchanged runs with the previous
// Set, so the cost of a change barely depends on the length of the log.
type run[S Member] struct {
	base int64              // base offset of the run's first segment
	list *skiplist.SkipList // *offsetKey -> S, descending
}

const maxRun = 64

// offsetKey is a skip list key. Keys are passed as pointers because converting a pointer to an
// interface does not allocate, whereas converting a plain int64 would allocate on every lookup.
type offsetKey struct{ offset int64 }

// byOffsetDescending sorts the skip list by descending base offset. The list's Find returns the first
// element at or after a key, so in this order Find(offset) returns the largest base <= offset.
type byOffsetDescending struct{}

func (byOffsetDescending) Compare(l, r any) int {
	return cmp.Compare(r.(*offsetKey).offset, l.(*offsetKey).offset)
}

// CalcScore returns the float64 that the skip list compares before it calls Compare. Above 2^53,
// adjacent offsets round to the same score, and Compare breaks the tie.
func (byOffsetDescending) CalcScore(key any) float64 {
	return -float64(key.(*offsetKey).offset)
}

// New returns a Set of the given segments, which must be sorted by ascending base offset. There must
// be at least one segment.
func New[S Member](segments []S) *Of[S] { return ofRuns(newRuns(segments), len(segments)) }

func ofRuns[S Member](runs []*run[S], segments int) *Of[S] {
	active := segmentOf[S](runs[len(runs)-1].list.Front())
	return &Of[S]{runs: runs, len: segments, Active: active, last: active.Base()}
}

// sharedSource replaces the random source that each skip list would otherwise keep, which takes 5 KB.
type sharedSource struct{}

func (sharedSource) Int63() int64 { return rand.Int64() }
func (sharedSource) Seed(int64)   {}

func newRuns[S Member](segments []S) (runs []*run[S]) {
	for chunk := range slices.Chunk(segments, maxRun) {
		list := skiplist.New(byOffsetDescending{})
		list.SetMaxLevel(bits.Len(maxRun)) // each insertion and search visits every level
		list.SetRandSource(sharedSource{})
		keys := make([]offsetKey, len(chunk))
		for i, s := range chunk {
			keys[i].offset = s.Base()
			list.Set(&keys[i], s)
		}
		runs = append(runs, &run[S]{chunk[0].Base(), list})
	}
	return runs
}

// With returns a copy of s with one more segment appended.
func (s *Of[S]) With(next S) *Of[S] {
	return s.Replace([]S{s.Active}, s.Active, next)
}

// Replace returns a copy of s in which the segments in `old` are replaced by the segments in `fresh`.
// `old` must be one or more adjacent segments of s. At least one segment must remain.
func (s *Of[S]) Replace(old []S, fresh ...S) *Of[S] {
	from, to := s.runOf(old[0].Base()), s.runOf(old[len(old)-1].Base())+1
	touched := (&Of[S]{runs: s.runs[from:to]}).Slice()
	at := slices.Index(touched, old[0])
	changed := newRuns(slices.Replace(touched, at, at+len(old), fresh...))
	return ofRuns(slices.Concat(s.runs[:from], changed, s.runs[to:]), s.len-len(old)+len(fresh))
}

var probes = sync.Pool{New: func() any { return new(offsetKey) }}

// Floor returns the segment with the largest base offset <= offset, or nil if there is no such
// segment.
func (s *Of[S]) Floor(offset int64) S {
	if offset >= s.last {
		return s.Active
	}
	return segmentOf[S](s.runs[s.runOf(offset)].find(offset))
}

// FloorAndNext returns Floor(offset), or the first segment if that is nil, and the segment after it. It needs
// only one search.
func (s *Of[S]) FloorAndNext(offset int64) (floor, next S) {
	if offset >= s.last {
		return s.Active, next
	}
	i := s.runOf(offset)
	e := s.runs[i].find(max(offset, s.runs[i].base))
	following := e.Prev()
	if following == nil && i+1 < len(s.runs) {
		following = s.runs[i+1].list.Back()
	}
	return segmentOf[S](e), segmentOf[S](following)
}

// Has reports whether the set contains seg itself, not just a segment with the same base offset.
func (s *Of[S]) Has(seg S) bool { return s.Floor(seg.Base()) == seg }

// runOf returns the index of the run that contains Floor(offset), or 0 if Floor(offset) is nil.
func (s *Of[S]) runOf(offset int64) int {
	return sort.Search(len(s.runs)-1, func(i int) bool { return s.runs[i+1].base > offset })
}

func (r *run[S]) find(offset int64) *skiplist.Element {
	probe := probes.Get().(*offsetKey)
	probe.offset = offset
	e := r.list.Find(probe)
	probes.Put(probe)
	return e
}

// After returns the first segment whose base offset is > base, or nil if there is no such segment.
// The set need not contain a segment that starts at base.
func (s *Of[S]) After(base int64) (none S) {
	if base >= s.last {
		return none
	}
	for next := range s.From(base) {
		if next.Base() > base {
			return next
		}
	}
	return none
}

// Replaced reports whether compaction has replaced the segment `old`, which comes from an earlier
// Set. The replacement may also contain the records of the segments that followed `old`.
func (s *Of[S]) Replaced(old S) bool {
	var none S
	now := s.Floor(old.Base())
	return now != none && now != old
}

func (s *Of[S]) First() S { return segmentOf[S](s.runs[0].list.Back()) }

func segmentOf[S Member](e *skiplist.Element) (none S) {
	if e == nil {
		return none
	}
	return e.Value.(S)
}

func (s *Of[S]) Len() int { return s.len }

// Ascending yields the segments from the oldest to the active one.
func (s *Of[S]) Ascending() iter.Seq[S] { return s.From(math.MinInt64) }

// From yields the segment that holds offset, if any, and all later segments.
func (s *Of[S]) From(offset int64) iter.Seq[S] {
	return func(yield func(S) bool) {
		for _, r := range s.runs[s.runOf(offset):] {
			if !r.from(offset, yield) {
				return
			}
		}
	}
}

// from is like Set.From, but covers a single run. It returns false if yield stopped the iteration.
func (r *run[S]) from(offset int64, yield func(S) bool) bool {
	e := r.list.Back()
	if offset > r.base {
		e = r.find(offset)
	}
	// The list is sorted in descending order, so Prev moves to the next segment of the log.
	for ; e != nil; e = e.Prev() {
		if !yield(segmentOf[S](e)) {
			return false
		}
	}
	return true
}

func (s *Of[S]) Slice() []S { return slices.AppendSeq(make([]S, 0, s.Len()), s.Ascending()) }

// Bases returns the base offsets in order. A nil Set has none.
func (s *Of[S]) Bases() (bases []int64) {
	if s != nil {
		for seg := range s.Ascending() {
			bases = append(bases, seg.Base())
		}
	}
	return bases
}

// Around returns the largest base offset <= offset (0 if there is none) and the smallest base offset
// > offset (math.MaxInt64 if there is none).
func (s *Of[S]) Around(offset int64) (from, to int64) {
	var none S
	if floor := s.Floor(offset); floor != none {
		from = floor.Base()
	}
	if next := s.After(offset); next != none {
		return from, next.Base()
	}
	return from, math.MaxInt64
}
