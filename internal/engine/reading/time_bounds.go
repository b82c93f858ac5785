package reading

import (
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/seglog/seglog/internal/files/manifest"
)

// This file has what is known about the timestamps of ranges of offsets. It comes from the manifest, from appends, and
// from scans. Compaction, erasure and retention only remove records, so only a truncation makes it wrong.

const (
	// blockBytes is the size of the log that one block covers, unless it comes from the manifest. zoneBytes is the
	// same for the finer bounds that a scan adds.
	blockBytes, zoneBytes = 4 << 20, 8 << 10
	// maxBlocks, besides those of the manifest, and maxZones limit the memory to about 3 MiB.
	maxBlocks, maxZones = 1 << 14, 1 << 16
)

type block struct {
	manifest.Times
	zones []manifest.Times // nil, or adjacent ranges that include the block's offsets
}

// timeBounds is a Reader's state for ranges by time.
type timeBounds struct {
	// appended has the latest appends, which are in no block yet. The log's append lock guards it.
	appended struct {
		manifest.Times
		generation int64
		bytes      int
	}

	mu         sync.Mutex
	generation int64
	blocks     []block // in order, without overlaps
	zones      int     // were added since all were dropped
	listed     *manifest.Manifest
}

// AppendedTimes notes the timestamps of an append, which has moved the log end from t.First to t.Next. The caller holds
// the append lock.
func (l *Reader) AppendedTimes(t manifest.Times, bytes int) {
	a, generation := &l.times.appended, l.generation()
	if a.Next != t.First || a.generation != generation || a.bytes >= blockBytes {
		l.EndBlock()
		a.Times, a.generation = manifest.NoTimes(t.First, t.First), generation
	}
	a.Include(t.Oldest, t.Newest)
	a.Next, a.bytes = t.Next, a.bytes+bytes
}

// EndBlock makes the timestamps of the latest appends known. The caller holds the append lock.
func (l *Reader) EndBlock() {
	a := &l.times.appended
	if a.First < a.Next {
		v := l.lockTimes()
		t := a.Times
		t.Next = min(t.Next, v.TruncatedSince(a.generation))
		l.times.fill(t)
		l.times.mu.Unlock()
	}
	a.Times, a.bytes = manifest.NoTimes(a.Next, a.Next), 0
}

// lockTimes locks the bounds, and drops those that the returned view has outdated or that exceed the limit.
func (l *Reader) lockTimes() *View {
	b := &l.times
	b.mu.Lock()
	v := l.View.Load()
	if v.Generation != b.generation {
		b.remove(v.TruncatedSince(b.generation), math.MaxInt64)
		b.generation, b.listed = v.Generation, nil
	}
	b.blocks = b.blocks[b.find(v.Start):]
	if len(b.blocks) > maxBlocks && len(b.blocks) > maxBlocks+len(l.Log.Manifest().Times) {
		b.blocks, b.zones, b.listed = nil, 0, nil
	}
	return v
}

// lockAllTimes is like lockTimes, and adds what the manifest has. That is never older than the view.
func (l *Reader) lockAllTimes() *View {
	v := l.lockTimes()
	if m := l.Log.Manifest(); m != l.times.listed {
		l.times.fill(m.Times...)
		l.times.listed = m
	}
	return v
}

// find returns the index of the first block that ends above offset.
func (b *timeBounds) find(offset int64) int {
	return sort.Search(len(b.blocks), func(i int) bool { return b.blocks[i].Next > offset })
}

// fill adds the parts of ascending ranges that no block has.
func (b *timeBounds) fill(ranges ...manifest.Times) {
	if len(ranges) == 0 {
		return
	}
	first := b.find(ranges[0].First)
	rest := slices.Clone(b.blocks[first:])
	b.blocks = b.blocks[:first]
	known := int64(0) // the end of the blocks before rest
	for _, t := range ranges {
		for t.First = max(t.First, known); t.First < t.Next; t.First = max(t.First, known) {
			next := block{Times: t}
			switch {
			case len(rest) > 0 && rest[0].First <= t.First:
				next, rest = rest[0], rest[1:]
			case len(rest) > 0:
				next.Next = min(t.Next, rest[0].First)
			}
			b.blocks, known = append(b.blocks, next), next.Next
		}
	}
	b.blocks = append(b.blocks, rest...)
}

// remove takes the offsets [first, next) out of the blocks, and returns the index at which they were.
func (b *timeBounds) remove(first, next int64) int {
	i := b.find(first)
	j := i + sort.Search(len(b.blocks)-i, func(n int) bool { return b.blocks[i+n].First >= next })
	if i == j {
		return i
	}
	var kept []block
	if before := b.blocks[i]; before.First < first {
		before.Next = first
		kept = append(kept, before)
	}
	at := i + len(kept)
	if after := b.blocks[j-1]; after.Next > next {
		after.First = next
		kept = append(kept, after)
	}
	b.blocks = slices.Replace(b.blocks, i, j, kept...)
	return at
}

// put adds the result of a scan, in place of what was known of its offsets.
func (b *timeBounds) put(scanned block) {
	b.zones += len(scanned.zones)
	if b.zones > maxZones {
		for i := range b.blocks {
			b.blocks[i].zones = nil
		}
		b.zones = len(scanned.zones)
	}
	at := b.remove(scanned.First, scanned.Next)
	b.blocks = slices.Insert(b.blocks, at, scanned)
}

// TimesOf returns the times of the offsets [first, next), if appends or scans have covered them all.
func (l *Reader) TimesOf(first, next int64) (manifest.Times, bool) {
	t, _, ok := l.knownTimes(first, next)
	return t, ok && t.First < t.Next
}

// knownTimes returns the times of the offsets [first, next), or else the first of them that no append or scan has covered.
func (l *Reader) knownTimes(first, next int64) (_ manifest.Times, unknown int64, ok bool) {
	v := l.lockTimes()
	defer l.times.mu.Unlock()
	all, at := manifest.NoTimes(max(first, v.Start), next), max(first, v.Start)
	for _, b := range l.times.blocks[l.times.find(at):] {
		if at >= next || b.First > at {
			break
		}
		all.Include(b.Oldest, b.Newest)
		at = b.Next
	}
	return all, at, at >= next
}

// match says which records of some offsets lie in a range by time.
type match int8

const (
	matchNone match = iota
	matchSome
	matchAll
	matchUnknown // a scan would tell more
)

// stretch is a range of offsets with one kind of match.
type stretch struct {
	from, to int64
	match    match
}

// next returns the first offsets in [from, to) that may have records of r. If there are none, both ends of the result
// are `to`. An unknown stretch may end above `to`.
func (b *timeBounds) next(r TimeRange, from, to int64) stretch {
	for i := b.find(from); from < to; i++ {
		if i == len(b.blocks) {
			return stretch{from, math.MaxInt64, matchUnknown}
		}
		here := &b.blocks[i]
		switch m := r.match(&here.Times); {
		case here.First > from:
			return stretch{from, here.First, matchUnknown}
		case m == matchAll:
			return stretch{from, min(to, here.Next), m}
		case m == matchSome && here.zones == nil:
			return stretch{from, here.Next, matchUnknown}
		case m == matchSome:
			if s := here.next(r, from, min(to, here.Next)); s.match != matchNone {
				return s
			}
		}
		from = here.Next
	}
	return stretch{to, to, matchNone}
}

func (b *block) next(r TimeRange, from, to int64) (s stretch) {
	first := sort.Search(len(b.zones), func(i int) bool { return b.zones[i].Next > from })
	for i := first; i < len(b.zones) && b.zones[i].First < to; i++ {
		z := &b.zones[i]
		switch m := r.match(z); {
		case s.match == matchNone:
			s = stretch{max(from, z.First), min(to, z.Next), m}
		case m == s.match:
			s.to = min(to, z.Next)
		default:
			return s
		}
	}
	return s
}
