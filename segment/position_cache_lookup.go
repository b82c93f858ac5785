package segment

import (
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"unsafe"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/prefetch"
	"github.com/seglog/seglog/record"
)

// RecordAt returns the record at offset if the record's position is in the position cache. The record
// is copied into buf, as by record.Record.CloneInto. The result `unknown` is true after a cache miss;
// the caller may then call Remember. The segment must be acquired.
func (s segmentHooks) RecordAt(it *record.Iterator, offset int64, buf []byte) (rec record.Record, _ []byte, found, unknown bool) {
	p := s.opts.Places
	if p == nil || s.open.index == nil || s.memory.failed.Load() {
		return rec, buf, false, false
	}
	slot, first := s.open.index.SlotAbove(offset)
	v := p.find(s.memory.owner.Load(), slot, offset-first)
	if v == nil {
		return rec, buf, false, true
	}
	i, ok := v.placeOf(offset)
	if !ok {
		return rec, buf, false, false
	}
	at, likelyEnd := v.at(i), v.at(i)+(v.end-v.start)/uint32(v.entries())
	memory := s.bytesOf(v, at, likelyEnd)
	if memory == nil {
		return rec, buf, false, false
	}
	if v.copyBytes == 0 {
		prefetch.Bytes(addressOf(memory)+uintptr(at), likelyRecord)
	}
	rec, buf, found = s.copyAt(it, v, memory, i, buf)
	return rec, buf, found, false
}

// placeOf returns the table index of offset, and whether that offset has a record.
func (v *interval) placeOf(offset int64) (int, bool) {
	i := offset - v.first
	return int(i), i >= 0 && i < int64(v.records) && v.at(int(i)) != 0
}

// rememberRecord is like Remember followed by RecordAt, but it takes the record from the bytes that it
// has just read instead of from the mapping. This saves a page fault.
func (s *Segment) rememberRecord(c *Scanner, it *record.Iterator, offset int64, b Bound, buf []byte) (rec record.Record, _ []byte, found bool) {
	v := s.remember(c, it, offset, b)
	if v == nil {
		return rec, buf, false
	}
	from, to := int64(v.start)-c.start, int64(v.end)-c.start
	if i, ok := v.placeOf(offset); ok && from >= 0 && to <= int64(len(c.buf)) {
		return s.copyAt(it, v, c.buf[from:to], i, buf)
	}
	rec, buf, found, _ = s.Hooks().RecordAt(it, offset, buf)
	return rec, buf, found
}

// likelyRecord is the number of bytes to prefetch: all of a typical record, or the start of a large one.
const likelyRecord = 192

func addressOf(memory []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(memory))) }

// copyAt copies record i from `memory`, which holds the bytes of the interval. After a memory fault the
// mapping is not used again, and the regular read path reports the cause.
func (s *Segment) copyAt(it *record.Iterator, v *interval, memory []byte, i int, buf []byte) (rec record.Record, _ []byte, ok bool) {
	defer s.memory.catch(debug.SetPanicOnFault(true), &ok)
	r := v.decode(it, memory, i, true)
	if r == nil {
		return rec, buf, false
	}
	rec, buf = r.CloneInto(buf)
	return rec, buf, true
}

// decode returns record i of the interval, or nil if the bytes at the cached position are not that
// record. The argument `memory` holds the bytes of the interval.
func (v *interval) decode(it *record.Iterator, memory []byte, i int, check bool) *record.Record {
	if v.copyBytes > 0 {
		return v.decodeCopied(it, memory, i)
	}
	if v.shift > 0 {
		return v.decodeInGroup(it, memory, i, check)
	}
	place := v.at(i)
	data := memory[place:]
	at, origin, crc := v.batchOf(place)
	if check && v.shared && be.Uint32(memory[at+crcPosition:]) != crc {
		return nil
	}
	it.ResetWithin(data, origin)
	if !it.Next() || it.Record().Offset != v.first+int64(i) {
		return nil
	}
	if check && crc32c.Sum(data[:it.Position()-record.HeaderSize]) != v.check(i) {
		return nil
	}
	return it.Record()
}

// Remember caches the record positions of the index interval that contains offset, and reports whether
// it did. b is the upper bound of the segment's offsets. The segment must be acquired. When the
// position cache is full, an insertion costs more time than it saves. Remember then caches the interval
// only with a probability of 1/16 (crowdedOneOf), or if it has missed the cache shortly before. A compressed
// interval is cached only in that second case, or while a large cache has room. It is decompressed within the
// limits of `it`.
func (s segmentHooks) Remember(c *Scanner, it *record.Iterator, offset int64, b Bound) bool {
	return s.remember(c, it, offset, b) != nil
}

func (s *Segment) remember(c *Scanner, it *record.Iterator, offset int64, b Bound) *interval {
	p := s.opts.Places
	if p == nil || s.open.index == nil {
		return nil
	}
	owner, size := s.memory.ownerOf(p), s.size.Load()
	slot, _ := s.open.index.SlotAbove(offset)
	again := p.missedAgain(owner, slot)
	mayCopy := again || p.hasRoom()
	if !mayCopy && s.memory.compressed.Load() {
		return nil
	}
	if !again && p.crowded.Load() && rand.Uint32()%crowdedOneOf != 0 {
		return nil
	}
	var from index.Entry
	if slot > 0 {
		from, _ = s.open.index.IfAt(slot - 1)
	}
	to, inside := s.open.index.IfAt(slot)
	if !inside {
		if !b.Sealed {
			return nil // the interval is still growing, or was when b was computed
		}
		to = index.Entry{Offset: b.Upper - 1, Position: size}
	}
	if to.Offset < offset || slot > 0 && from.Offset >= offset || inside && to.Position >= size || s.open.index.Faulted() {
		// The index was truncated concurrently, or its entry points past the size that readers can see.
		return nil
	}
	w := placeWalks.Get().(*placeWalk)
	defer placeWalks.Put(w)
	walk := func(copyLimit int64) bool {
		w.reset(int(copyLimit))
		w.mayGroup = copyLimit == 0 && p.grouped.Load()
		return s.seekInterval(c, slot, b, size) && w.walk(c, it, size, to)
	}
	ok := walk(0)
	if s.memory.compressed.Store(w.compressed); w.compressed {
		if !mayCopy {
			return nil
		}
		ok = walk(min(maxCopyBytes, p.budget/copyShare))
	}
	if !ok {
		w.reset(0)
	}
	v := newInterval(owner, slot, s.opts.ReadOnly, w)
	p.add(v)
	return v
}

var placeWalks = sync.Pool{New: func() any { return new(placeWalk) }}

// placeWalk collects the record positions of one interval. Instances are pooled.
type placeWalk struct {
	start, end, first int64
	places            []uint32
	batches           []walkedBatch
	checks            []uint32
	records           int
	newest            int64
	falls             bool // a timestamp decreases, or there is a control batch
	compressed        bool // the walk has met a compressed batch
	copyLimit         int  // the most bytes in `copied`; 0 if positions refer to the file
	copied            []byte
	mayGroup          bool
	shift             uint8 // see known.shift
}

func (w *placeWalk) reset(copyLimit int) {
	*w = placeWalk{places: w.places[:0], batches: w.batches[:0], checks: w.checks[:0], copied: w.copied[:0], copyLimit: copyLimit}
}

// walkedBatch is a non-empty batch and its position relative to the start of its interval.
type walkedBatch struct {
	at     uint32
	origin record.Origin
	crc    uint32
}

func (b walkedBatch) appendTo(table []byte, first int64) []byte {
	if b.origin.AppendTime {
		b.at |= placeAppended
	}
	table = le.AppendUint32(table, b.at)
	table = le.AppendUint32(table, uint32(b.origin.BaseOffset-first))
	table = le.AppendUint64(table, uint64(b.origin.Timestamp))
	return le.AppendUint32(table, b.crc)
}

// walk reads one index interval, and reports whether its batches can be cached. The interval starts
// after the batch that the previous index entry points at. It ends with the batch that the entry `to`
// points at.
func (w *placeWalk) walk(c *Scanner, it *record.Iterator, size int64, to index.Entry) bool {
	w.start = c.Position()
	for c.Position() < size && c.last < to.Offset {
		h, err := c.Header()
		if err != nil {
			return false
		}
		if h.BaseOffset > to.Offset {
			break
		}
		batch, err := c.Checked()
		if err != nil || h.Magic != record.MagicV2 || h.LastOffset > to.Offset {
			return false
		}
		if batch.Codec() != record.None && w.copyLimit == 0 {
			w.compressed = true
			return false
		}
		if batch.IsTransactional() {
			c.seg.memory.transactional.Store(true)
		}
		if batch.IsControl() {
			// Look-ups by time need the timestamp of a control batch, but its position is not cached.
			w.falls = true
		} else if !w.take(batch, it, c.Position(), h.LastOffset == to.Offset || c.Position()+int64(h.Size) == size) {
			return false
		}
		c.Advance()
		w.end = c.Position()
	}
	return w.records > 0
}

// take stores the positions of the records in b. `last` says that b ends the interval.
func (w *placeWalk) take(b record.Batch, it *record.Iterator, pos int64, last bool) bool {
	if w.copyLimit > 0 {
		return w.takeCopy(b, it, pos)
	}
	if count := int64(b.Count()); w.mayGroup && pos == w.start && last && count == int64(b.LastOffsetDelta())+1 {
		w.shift = groupShift(count, int64(b.Size()))
		if w.shift > 0 {
			return w.takeGroups(b, it)
		}
	}
	at := uint32(pos - w.start)
	return it.Reset(b) == nil && w.takeRecords(b, it, at, at+record.HeaderSize)
}

// takeRecords reads the records of b from `it`. The batch is at the position batchAt, and its records at recordsAt.
func (w *placeWalk) takeRecords(b record.Batch, it *record.Iterator, batchAt, recordsAt uint32) bool {
	encoded, _ := it.Encoded()
	last := b.BaseOffset() - 1
	before := w.records
	for {
		at := it.Position() - record.HeaderSize
		if !it.Next() {
			return it.Err() == nil
		}
		offset := it.Record().Offset
		if w.records == 0 {
			w.first = offset
		}
		if w.records == before {
			w.batches = append(w.batches, walkedBatch{batchAt, b.Origin(), b.CRC()})
		}
		i := offset - w.first
		if offset <= last || offset > b.LastOffset() || i > maxIntervalBytes/3 {
			return false
		}
		for int64(len(w.places)) < i {
			w.places, w.checks = append(w.places, 0), append(w.checks, 0)
		}
		w.places = append(w.places, recordsAt+uint32(at))
		w.checks = append(w.checks, crc32c.Sum(encoded[at:it.Position()-record.HeaderSize]))
		last = offset
		w.count(it.Record())
	}
}

func (w *placeWalk) count(r *record.Record) {
	w.falls = w.falls || w.records > 0 && r.Timestamp < w.newest
	w.newest = r.Timestamp
	w.records++
}
