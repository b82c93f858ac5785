package segment

import (
	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/record"
)

// A look-up in a cold log should read the disk once. Three entries of the index say what to read:
//
//	from             to               next
//	| batch | .. | .. | batch | .. | .. |
//	        |<-- interval --->|
//
// The interval lies between from and next. Where batches are large each has an entry, and the
// interval is the batch at to alone.
const (
	// maxFirstRead bounds what a damaged or very sparse index can make a look-up read in vain.
	maxFirstRead = 2 << 20
	// guessPause is how many look-ups do without a guess after a wrong one.
	guessPause = 32
)

// span is these three entries.
type span struct {
	from, to index.Entry
	next     int64 // position
}

func (s *Segment) spanOf(slot int, size int64) span {
	p := span{next: size}
	p.from, _ = s.open.index.IfAt(slot - 1)
	p.to, _ = s.open.index.IfAt(slot)
	if next, ok := s.open.index.IfAt(slot + 1); ok {
		p.next = min(next.Position, size)
	}
	return p
}

// readUpTo has the first read of c reach the batch at a position, with its header.
func (c *Scanner) readUpTo(position int64) {
	if n := position - c.pos; n > 0 && n <= maxFirstRead {
		c.chunk = int(n) + record.HeaderSize
	}
}

// aimAtIndexed guesses that the interval is one batch, and aims c at it. The index must confirm
// both its offsets, since the batch before is not read.
func (s *Segment) aimAtIndexed(c *Scanner, p span, b Bound, size int64) bool {
	if p.from.Position == 0 || p.to.Position-p.from.Position <= 2*s.opts.IndexIntervalBytes || p.to.Position >= size {
		return false
	}
	if s.noGuess.Load() > 0 {
		s.noGuess.Add(-1)
		return false
	}
	c.Reset(s, p.to.Position, size)
	c.Bound(b)
	c.readUpTo(p.next)
	c.last = p.from.Offset
	if h, err := c.Header(); err == nil && h.BaseOffset == p.from.Offset+1 && h.LastOffset == p.to.Offset {
		return true
	}
	s.noGuess.Store(guessPause)
	return false
}

// aimAtInterval aims c at the first batch of the interval that ends with an entry of the index.
func (s *Segment) aimAtInterval(c *Scanner, slot int, b Bound, size int64) bool {
	p := s.spanOf(slot, size)
	if s.aimAtIndexed(c, p, b, size) {
		return true
	}
	c.Reset(s, p.from.Position, size)
	c.Bound(b)
	c.readUpTo(p.next)
	if p.from.Position > 0 {
		if !c.holds(p.from.Offset) {
			return false
		}
		c.Advance()
	}
	return true
}

// SeekBatch is SeekBelow for a caller that wants all of that batch and no other.
func (s *Segment) SeekBatch(c *Scanner, offset int64, b Bound) error {
	if s.open.index == nil {
		return s.SeekBelow(c, offset, b)
	}
	size := s.size.Load()
	slot, _ := s.open.index.SlotAbove(offset)
	p := s.spanOf(slot, size)
	if p.from.Offset < offset && offset <= p.to.Offset && s.aimAtIndexed(c, p, b, size) {
		return nil
	}
	return s.seek(c, offset, b, p.next)
}
