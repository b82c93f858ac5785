package segment

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/record"
)

// This file decides when a look-up uses the position cache.
//
// A look-up checks the whole batch of its record, and decompresses it. The cache saves that work, so it gains only in
// large or compressed batches. Filling it costs about what three hits save, so the first three look-ups in a batch never do.

const (
	// An uncompressed batch is large if it has at least largeBytes and largeRecords.
	largeBytes, largeRecords = 4 << 10, 4
	// readsBeforeCaching must fit in two bits.
	readsBeforeCaching = 3
	// A cache below minCacheBytes is not used, because it holds hardly one entry.
	minCacheBytes = 1 << 10
	// defaultCacheBytes is the size of a File's cache, and of a Log's by default. A larger cache takes a compressed batch
	// at the first call of Remember.
	defaultCacheBytes = 48 << 20
)

// usable reports whether p can hold anything. p may be nil.
func (p *Places) usable() bool { return p != nil && p.budget >= minCacheBytes }

// Offered reports whether a batch of the segment was offered to the cache. Until then, look-ups do not search it.
func (s segmentHooks) Offered() bool { return s.memory.owner.Load() != 0 }

// readBefore counts the look-ups in large batches of any log. A slot has a fingerprint of a batch, and the count in its
// lowest two bits. There are enough slots for the batches whose positions fit in the default cache.
var readBefore [1 << 19]atomic.Uint32

// admits notes that a look-up has read b, and reports whether to offer b to the cache.
func (s *Segment) admits(b record.Batch) bool {
	p := s.opts.Places
	compressed := b.Codec() != record.None
	large := b.Size() >= largeBytes && b.Count() >= largeRecords
	if !(compressed || large) || b.Magic() != record.MagicV2 || !p.usable() {
		return false
	}
	if compressed && p.budget <= defaultCacheBytes {
		return true // the cache waits for a second read itself, and that must come soon
	}
	salt := uint32(maphash.String(p.seed, s.dir)) // keeps logs with equal batches apart
	slot, fingerprint := readCount(b, salt), (b.CRC()^salt)<<2
	reads := slot.Load() - fingerprint
	if reads > readsBeforeCaching { // the slot has another batch
		reads = 0
	}
	if reads < readsBeforeCaching {
		slot.Store(fingerprint + reads + 1)
	}
	return reads == readsBeforeCaching
}

// readCount returns the slot of b in readBefore. A log's batches of similar length get slots in the order of their
// offsets, so they do not displace each other, and a small log touches little of the table.
func readCount(b record.Batch, salt uint32) *atomic.Uint32 {
	class := bits.Len32(uint32(b.LastOffsetDelta()+1) >> 1) // the batch has at least 1<<class offsets
	first := salt + uint32(class)*0x9e3779b1
	return &readBefore[(first+uint32(b.BaseOffset()>>class))%uint32(len(readBefore))]
}

// Offer notes that a look-up has read batch, and caches the index interval of offset if that is worthwhile. b is the
// upper bound of the segment's offsets. The segment must be acquired.
func (s segmentHooks) Offer(batch record.Batch, offset int64, b Bound, maxDecompressed int64) {
	if s.admits(batch) {
		filler := newCursor(maxDecompressed)
		s.remember(&filler.scan, &filler.records, offset, b)
		cursors.Put(filler)
	}
}

// TraceCache adds the answer of the position cache to a trace.
func (s segmentHooks) TraceCache(t *trace.Trace, found, cacheable bool) {
	switch {
	case found:
		t.Add(trace.Step{Kind: trace.CacheHit})
	case cacheable && s.opts.Places.usable():
		t.Add(trace.Step{Kind: trace.CacheMiss})
	default:
		t.Add(trace.Step{Kind: trace.CacheUnusable})
	}
}
