package segment

import (
	"errors"
	"runtime/debug"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/base/prefetch"
	"github.com/seglog/seglog/record"
)

// This file has the scan of a look-up, from an index entry to the batch of an offset.

// SkipTo advances to the first batch, from the current one on, whose last offset is at or above offset.
// It returns io.EOF if there is none. It skips damaged bytes; see SeekBehind.
//
// Right after Reset, it steps over the batch headers in the mapped file, and copies only that batch. Where it cannot
// use the mapping, it fetches the batch with one pread.
func (c *Scanner) SkipTo(offset int64) (err error) {
	if len(c.buf) > 0 || c.seg.checkOpen() != nil {
		return c.skipTo(offset)
	}
	start := c.pos
	if c.skipMapped(offset, 0) {
		err = c.acceptCopy(offset)
	} else {
		err = c.readToBatch(offset)
	}
	if err == nil || !errors.Is(err, ErrCorrupt) {
		return err
	}
	return c.skipDamageFrom(start, offset, err)
}

// skipDamageFrom continues a scan that began at `start` and has met damage. If that is the position of an index entry,
// the entry may be wrong instead, which SeekBelow finds out.
func (c *Scanner) skipDamageFrom(start, offset int64, damage error) error {
	s := c.seg
	if start == 0 || start != s.floor(offset).Position || c.end != s.size.Load() {
		return s.SeekBehind(c, offset, damage)
	}
	if c.Trace != nil {
		c.Trace.Restart()
	}
	return s.SeekBelow(c, offset, c.bound)
}

// acceptCopy ends a scan after skipMapped. If the copied batch is valid and has the offset, nothing is left to do.
func (c *Scanner) acceptCopy(offset int64) error {
	if _, ok := c.Held(); ok && c.head.LastOffset >= offset {
		return nil
	}
	return c.skipBelow(offset)
}

// skipTo is SkipTo without a choice of the first read.
func (c *Scanner) skipTo(offset int64) error {
	err := c.skipBelow(offset)
	if err == nil || !errors.Is(err, ErrCorrupt) {
		return err
	}
	return c.seg.SeekBehind(c, offset, err)
}

// skipBelow advances to the first batch whose last offset is >= offset.
func (c *Scanner) skipBelow(offset int64) error {
	for {
		c.skipIn(c.buf, c.start, offset)
		h, err := c.Header()
		if err != nil {
			return err
		}
		if h.LastOffset >= offset {
			return nil
		}
		c.pass()
	}
}

// skipMapped calls skipIn on the mapping, and copies the batch at which that stops, with the next header and up to
// `more` further bytes. It reports whether the batch and that header could be read from the mapping.
func (c *Scanner) skipMapped(offset, more int64) (ok bool) {
	c.beginLookup(c.end)
	defer c.seg.memory.catch(debug.SetPanicOnFault(true), &ok)
	for needed := c.pos + record.HeaderSize; c.pos < c.end; {
		memory := c.mapped(c.pos, min(needed, c.end))
		if memory == nil {
			break
		}
		prefetchInterval(memory[c.pos:])
		needed = min(c.skipIn(memory, 0, offset), c.end)
		if needed <= int64(len(memory)) {
			c.reach = needed + lookupReach
			return c.fill(memory[c.pos:min(needed+more, int64(len(memory)))])
		}
	}
	c.reach = 0
	return false
}

// prefetchInterval prefetches the start of b if that is a small batch. Each header gives the position of the next, so
// the scan would otherwise wait for memory once for each batch.
func prefetchInterval(b []byte) {
	if len(b) >= record.HeaderSize && be.Uint32(b[lengthField:]) < DefaultIndexIntervalBytes {
		prefetch.Bytes(addressOf(b), min(len(b), DefaultIndexIntervalBytes))
	}
}

// Positions of fields in the header of a batch of magic 2.
const (
	lengthField          = 8
	magicField           = 16
	lastOffsetDeltaField = 23
)

// skipIn passes the batches whose last offset is below `offset`. It reads their headers from b, which has the bytes of
// the file from the position `start` on. It makes the checks of Header, so it passes a batch only if the next header
// confirms its offsets. Anything unusual is left to Header.
//
// It returns the position up to which bytes are needed next: the end of the first header that it has not read.
func (c *Scanner) skipIn(b []byte, start, offset int64) (needed int64) {
	if c.seen || c.suspect != 0 || c.pos < start {
		return c.pos + record.HeaderSize
	}
	if c.bound.Sealed {
		offset = min(offset, c.bound.Upper)
	}
	pos, last := c.pos, c.last
	for pos-start+record.HeaderSize <= int64(len(b)) {
		h := (*[record.HeaderSize]byte)(b[pos-start:])
		first := int64(be.Uint64(h[:]))
		size := int64(be.Uint32(h[lengthField:])) + record.LogOverhead
		if int8(h[magicField]) != record.MagicV2 || size < record.HeaderSize || pos+size > c.end || first <= last {
			break
		}
		if pos > c.pos { // this header confirms the previous batch
			c.passed, c.before, c.last = c.pos, c.last, last
			c.moveTo(pos)
		}
		last = lastOffsetIn(h)
		if last < first || last-c.seg.base >= MaxSpan {
			break
		}
		if c.Trace != nil {
			c.Trace.Batch(pos, record.Summary{Size: int(size), BaseOffset: first, LastOffset: last})
		}
		pos += size
		if last >= offset {
			break
		}
	}
	return pos + record.HeaderSize
}

// skipFromEntry is the fast path of holds. c is at the position of e, where the log has the given header. If
// that batch ends with the offset of e and can be passed, skipFromEntry moves toward offset and returns true.
func (c *Scanner) skipFromEntry(header []byte, e index.Entry, offset int64) bool {
	if len(header) == record.HeaderSize && lastOffsetIn((*[record.HeaderSize]byte)(header)) == e.Offset {
		c.skipIn(c.buf, c.start, offset)
	}
	return c.pos > e.Position
}

func lastOffsetIn(h *[record.HeaderSize]byte) int64 {
	return int64(be.Uint64(h[:])) + int64(int32(be.Uint32(h[lastOffsetDeltaField:])))
}
