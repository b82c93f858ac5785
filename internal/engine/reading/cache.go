package reading

import (
	"math/bits"
	"math/rand/v2"
	"sync/atomic"

	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file decides when a look-up uses the position cache, which package segment has.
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
	// Above defaultCacheBytes, segment.Segment.Remember takes a compressed batch at its first call.
	defaultCacheBytes = 48 << 20
)

// cacheUse is a Reader's state for the position cache.
type cacheUse struct {
	bytes int64
	salt  uint32      // keeps logs with equal batches apart in readBefore
	used  atomic.Bool // a batch of this log was offered to the cache
}

// UseCache says that the log's segments have a position cache of that size. Call it before the first read.
func (l *Reader) UseCache(bytes int64) {
	l.cache.bytes = bytes
	l.cache.salt = rand.Uint32()
}

// readBefore counts the look-ups in large batches of any log. A slot has a fingerprint of a batch, and the count in its
// lowest two bits. There are enough slots for the batches whose positions fit in the default cache.
var readBefore [1 << 19]atomic.Uint32

// admits notes that a look-up has read b, and reports whether to offer b to the cache.
func (l *Reader) admits(b record.Batch) bool {
	compressed := b.Codec() != record.None
	large := b.Size() >= largeBytes && b.Count() >= largeRecords
	if !(compressed || large) || b.Magic() != record.MagicV2 || l.cache.bytes < minCacheBytes {
		return false
	}
	if compressed && l.cache.bytes <= defaultCacheBytes {
		return true // the cache waits for a second read itself, and that must come soon
	}
	slot, fingerprint := l.readCount(b), (b.CRC()^l.cache.salt)<<2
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
func (l *Reader) readCount(b record.Batch) *atomic.Uint32 {
	class := bits.Len32(uint32(b.LastOffsetDelta()+1) >> 1) // the batch has at least 1<<class offsets
	first := l.cache.salt + uint32(class)*0x9e3779b1
	return &readBefore[(first+uint32(b.BaseOffset()>>class))%uint32(len(readBefore))]
}

// fromCache answers q from the cache if it can. Otherwise it reports whether the cache might take the record's batch.
func (l *Reader) fromCache(q *request, s *segment.Segment) (found, cacheable bool) {
	cacheable = true
	if l.cache.used.Load() {
		q.record, q.buf, found, cacheable = s.Hooks().RecordAt(&q.Records, q.offset, q.buf)
		q.transactional = s.Hooks().CachesTransactions()
	}
	if t := q.Scan.Trace; t != nil {
		t.Segment(s.Name(), s.Base(), record.NoTimestamp)
		l.traceCache(t, found, cacheable)
	}
	return found, cacheable
}

func (l *Reader) traceCache(t *trace.Trace, found, cacheable bool) {
	switch {
	case found:
		t.Add(trace.Step{Kind: trace.CacheHit})
	case cacheable && l.cache.bytes >= minCacheBytes:
		t.Add(trace.Step{Kind: trace.CacheMiss})
	default:
		t.Add(trace.Step{Kind: trace.CacheUnusable})
	}
}

// remember offers the index interval of q's record to the cache, and reports whether it has answered q on the way.
func (l *Reader) remember(q *request, s *segment.Segment, b segment.Bound) (found bool) {
	r := l.cacheFiller()
	defer r.Put()
	q.record, q.buf, found = s.Hooks().RememberRecord(&r.Scan, &r.Records, q.offset, b, q.buf)
	return found
}

// cacheFiller returns buffers with which to fill the cache, so that the batch of the look-up itself stays valid.
func (l *Reader) cacheFiller() *lookup.Reader {
	if !l.cache.used.Load() {
		l.cache.used.Store(true)
	}
	r := lookup.Get()
	r.Records.SetOptions(l.decodeOptions(false))
	return r
}
