package segment

import (
	"fmt"

	"github.com/seglog/seglog/internal/base/fastpath"
	"github.com/seglog/seglog/record"
)

// FastPaths is for seglog's engine. An application does not need it, and its result may change in any release.
func (c *Scanner) FastPaths() fastpath.Scanner { return fastScanner{c} }

// fastScanner implements fastpath.Scanner, which has the comments of its methods.
type fastScanner struct{ *Scanner }

func (c fastScanner) CountHeld(to int64) (n int64) {
	if c.seen || c.suspect != 0 || c.pos < c.start {
		return 0
	}
	if c.bound.Sealed {
		to = min(to, c.bound.Upper-1) // see CheckOverlap
	}
	for c.pos-c.start+record.HeaderSize <= int64(len(c.buf)) {
		b := c.buf[c.pos-c.start:]
		h := (*[record.HeaderSize]byte)(b)
		first, last := int64(be.Uint64(h[:])), lastOffsetIn(h)
		size := int64(be.Uint32(h[lengthField:])) + record.LogOverhead
		count, attributes := int64(int32(be.Uint32(h[countPosition:]))), record.Attributes(be.Uint16(h[attributesPosition:]))
		switch {
		case int8(h[magicField]) != record.MagicV2, attributes.Transactional(), attributes.Control():
			return n
		case first <= c.last, last >= to, last-c.seg.base >= MaxSpan, count < 1, count != last-first+1:
			return n
		case size < record.HeaderSize, size+record.MinFrame > int64(len(b)), int64(be.Uint64(b[size:])) != last+1:
			return n
		}
		n += count
		c.passed, c.before, c.last = c.pos, c.last, last
		c.moveTo(c.pos + size)
	}
	return n
}

func (c fastScanner) Count() (n int64, control bool, _ error) {
	h, err := c.Header()
	if err != nil {
		return 0, false, err
	}
	if h.Magic == record.MagicV2 {
		head, err := c.window(record.HeaderSize)
		if err != nil {
			return 0, false, err
		}
		n = int64(int32(be.Uint32(head[countPosition:])))
		// The offsets confirm the count. Only the checksum confirms whether a batch that may be a marker is one.
		control := record.Attributes(be.Uint16(head[attributesPosition:])).Control()
		if n == width(h) && !control && !(h.Transactional && n == 1 && h.Size <= maxMarkerBytes) {
			return n, false, nil
		}
	}
	b, err := c.Checked()
	if err != nil {
		return 0, false, err
	}
	if n = int64(b.Count()); h.Magic == record.MagicV2 && (n < 0 || n > width(h)) {
		return 0, false, c.misplaced(h, fmt.Errorf("%d records in %d offsets: %w", n, width(h), record.ErrInvalid))
	}
	return n, b.IsControl(), nil
}

// The positions of two fields in a header of magic 2.
const attributesPosition, countPosition = 21, record.HeaderSize - 4

// maxMarkerBytes is above the size of any batch with a transaction marker.
const maxMarkerBytes = 256
