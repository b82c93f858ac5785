package segment

import (
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/record"
)

// Positions of fields in the header of a batch of magic 2.
const (
	lengthField          = 8
	magicField           = 16
	lastOffsetDeltaField = 23
)

// skipHeld is the fast path of a look-up's scan. It passes the buffered batches whose last offset is below
// `offset`. It makes the checks of Header, so it passes a
// batch only if the next header confirms its offsets. Anything unusual is left to Header.
func (c *Scanner) skipHeld(offset int64) {
	at := c.pos - c.start
	if c.seen || c.suspect != 0 || c.Trace != nil || c.source == fromAhead || at < 0 || len(c.buf) == 0 {
		return
	}
	if c.bound.Sealed {
		offset = min(offset, c.bound.Upper)
	}
	buf, end := c.buf, c.end-c.start
	for last := c.last; at+record.HeaderSize <= int64(len(buf)); {
		h := (*[record.HeaderSize]byte)(buf[at:])
		first := int64(be.Uint64(h[:]))
		size := int64(be.Uint32(h[lengthField:])) + record.LogOverhead
		if int8(h[magicField]) != record.MagicV2 || size < record.HeaderSize || at+size > end || first <= last {
			return
		}
		if pos := c.start + at; pos > c.pos { // this header confirms the previous batch
			c.passed, c.before, c.last = c.pos, c.last, last
			c.moveTo(pos)
		}
		last = lastOffsetIn(h)
		if last >= offset || last < first || last-c.seg.base >= MaxSpan {
			return
		}
		at += size
	}
}

// skipFromEntry is the fast path of holds. c is at the position of e, where the log has the given header. If
// that batch ends with the offset of e and can be passed, skipFromEntry moves toward offset and returns true.
func (c *Scanner) skipFromEntry(header []byte, e index.Entry, offset int64) bool {
	if len(header) == record.HeaderSize && lastOffsetIn((*[record.HeaderSize]byte)(header)) == e.Offset {
		c.skipHeld(offset)
	}
	return c.pos > e.Position
}

func lastOffsetIn(h *[record.HeaderSize]byte) int64 {
	return int64(be.Uint64(h[:])) + int64(int32(be.Uint32(h[lastOffsetDeltaField:])))
}
