package segment

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/seglog/seglog/record"
)

// A batch's CRC does not cover its base offset, because offsets are assigned after the batch is
// encoded. If a bit of the base offset flips, readers would get records with the wrong offsets. Only
// the neighbouring batches can reveal such damage: offsets must increase from batch to batch, and must
// stay below the next segment's base offset or the log end. Damage that preserves this order cannot be detected. That
// happens if the wrong offsets fall into a gap left by compaction.

// neighbours is what a Scanner knows about the batches around the current one.
type neighbours struct {
	last  int64 // last offset of the previous good batch, or the segment's base - 1
	bound Bound

	// suspect is the position of a later batch whose offsets conflict with those of an earlier batch.
	// It is set only if there is no way to tell which of the two batches is wrong. Otherwise it is 0.
	suspect int64

	passed int64 // position of the last good batch that the scan has moved past
	before int64 // value of `last` when the scan was at the position `passed`
}

// Before returns the last offset of the previous good batch in this scan, or a value below the
// segment's base offset if there was none.
func (c *Scanner) Before() int64 { return c.last }

// Bound is the known upper limit of a segment's offsets.
type Bound struct {
	Upper int64 // the base offset of the next segment, or the log end
	// Sealed means that there is a next segment. Otherwise the file may hold batches at or above
	// the log end offset that are written but not yet published.
	Sealed bool
}

// Unbounded is the Bound to use when no limit is known.
var Unbounded = Bound{Upper: math.MaxInt64}

// Bound sets the upper limit of the segment's offsets. Reset clears it.
func (c *Scanner) Bound(b Bound) {
	if c.bound != b {
		c.bound, c.seen = b, false
	}
}

// inOrder checks that the offsets of the current batch lie between those of its neighbours. It
// reads the next frame, which is usually buffered already.
func (c *Scanner) inOrder(h record.Summary) error {
	upper := c.bound.Upper
	switch {
	case h.BaseOffset <= c.last:
		return c.misplaced(h, fmt.Errorf("base offset %d, want one above %d", h.BaseOffset, c.last))
	case h.LastOffset-c.seg.base >= MaxSpan:
		return c.misplaced(h, fmt.Errorf("offsets up to %d, want them below %d", h.LastOffset, c.seg.base+MaxSpan))
	case c.bound.Sealed && h.LastOffset >= upper && (h.BaseOffset >= upper || width(h) < upper-c.last):
		// This case excludes a batch that begins below `upper` but spans more offsets than there are
		// between the previous batch and `upper`. A corrupt base offset cannot explain such a batch.
		// Instead the two segments overlap, which CheckOverlap reports.
		return c.misplaced(h, fmt.Errorf("offsets up to %d, want them below %d", h.LastOffset, upper))
	case !c.bound.Sealed && h.LastOffset >= upper && c.passesEnd(h):
		return c.misplaced(h, fmt.Errorf("offsets up to %d, want them below the log end offset %d", h.LastOffset, upper))
	case c.suspect != 0 && c.suspect == c.pos:
		return c.misplaced(h, fmt.Errorf("base offset %d contradicts the previous batch", h.BaseOffset))
	}
	if next, ok := c.nextOffset(); ok && next > h.LastOffset {
		return nil
	}
	return c.compare(h)
}

// passesEnd reports whether the current batch of the active segment, which reaches past the log end, has a wrong base
// offset. A batch that is not published yet follows one that ends at the log end or above it.
func (c *Scanner) passesEnd(h record.Summary) bool {
	switch {
	case c.last+1 >= c.bound.Upper:
		return false
	case h.BaseOffset < c.bound.Upper, c.pos == 0:
		return true
	case c.passed < 0 || c.readFrame(c.passed) != nil:
		return false
	}
	previous, err := record.ParseFrame(c.frame[:record.MinFrame])
	return err == nil && c.passed+int64(previous.Size) == c.pos // otherwise the scan has skipped damage
}

// CheckOverlap returns a *CorruptionError that matches ErrOverlap if a reader would continue in the next
// segment after the current batch, although this segment has offsets of that one. Such a reader would miss
// records of one of the two. Call it after Header or Checked has returned the batch.
func (c *Scanner) CheckOverlap() error {
	upper := c.bound.Upper
	// A broker's remote segments may overlap, and then have the same records.
	if !c.seen || !c.bound.Sealed || c.head.LastOffset < upper-1 || c.seg.source != nil {
		return nil
	}
	offset := c.head.LastOffset
	if next, ok := c.nextOffset(); ok && next < math.MaxInt64 {
		offset = max(offset, next)
	}
	if offset < upper {
		return nil
	}
	return c.misplaced(c.head, fmt.Errorf("%w: this one has offset %d, but the next one begins at %d", ErrOverlap, offset, upper))
}

func (c *Scanner) misplaced(h record.Summary, err error) error {
	return c.damage(c.size, h.BaseOffset, h.LastOffset, err)
}

// nextOffset returns the base offset in the next batch's frame, and whether that frame is
// plausible. At the end it returns math.MaxInt64.
func (c *Scanner) nextOffset() (int64, bool) {
	pos := c.pos + c.size
	if c.end-pos < record.MinFrame {
		return math.MaxInt64, true
	}
	b := c.frame[:record.MinFrame]
	if off := pos - c.start; off >= 0 && off+record.MinFrame <= int64(len(c.buf)) {
		b = c.buf[off : off+record.MinFrame]
	} else if c.readFrame(pos) != nil {
		return math.MaxInt64, true // a read of that batch will report the error
	}
	if [record.MinFrame]byte(b) == [record.MinFrame]byte{} {
		// Zeros are unused preallocated space. Do not search it, because it can be a gigabyte long.
		return math.MaxInt64, true
	}
	f, err := record.ParseFrame(b)
	ok := err == nil && f.Magic >= record.MagicV0 && f.Magic <= record.MagicV2 && int64(f.Size) <= c.end-pos
	return f.Offset, ok
}

// witnesses is the number of good batches that the method `compare` examines after a suspect batch.
const witnesses = 4

// compare decides which batch is wrong when the offsets of the current batch conflict with those of the
// next batch, or when no valid frame follows. It skips damaged bytes and compares with the next good
// batch.
func (c *Scanner) compare(h record.Summary) error {
	w := c.walker()
	if !w.Next() {
		return c.walked(w)
	}
	if p := w.Part(); p.Kind != Whole {
		// The batch itself is damaged. Its last offset may be wrong, and the CRC does cover the last
		// offset delta.
		return c.misplaced(h, p.Err)
	}
	var after [witnesses]record.Summary
	var at [witnesses]int64
	n := 0
	for n < witnesses && w.Next() {
		if p := w.Part(); p.Kind == Whole {
			after[n], at[n] = p.Summary, p.Position
			n++
		}
	}
	if err := c.walked(w); err != nil {
		return err
	}
	// A damaged batch looks like a gap, into which wrong offsets would fit. So its base offset is a witness too,
	// even if its magic or its length is wrong.
	if next, _ := c.nextOffset(); (n == 0 || at[0] != c.pos+c.size) && next <= h.LastOffset && next > c.last+width(h) {
		return c.misplaced(h, fmt.Errorf("offsets up to %d, want them below %d, where the next, damaged batch begins", h.LastOffset, next))
	}
	n, present, other := contradicted(c.last, h, after[:n], c.bound.Upper)
	if other {
		c.suspect = at[n]
	}
	if present {
		return c.misplaced(h, fmt.Errorf("offsets up to %d, want them below %d, where the next good batch begins", h.LastOffset, after[n].BaseOffset))
	}
	return nil
}

// contradicted decides whether batch p has wrong offsets. The argument `before` is the last offset
// before p, `after` holds the good batches that follow p, and `upper` is greater than all valid
// offsets. The batch that conflicts with p is after[n]. The result `present` is true if p is considered
// wrong, and `other` is true if after[n] is considered wrong too. A batch can be the wrong one if its
// offsets would fit in the gap between its neighbours. If only after[n] would fit, both results are
// false. If both batches would fit, both results are true. Otherwise only `present` is true.
func contradicted(before int64, p record.Summary, after []record.Summary, upper int64) (n int, present, other bool) {
	rest, limit := 0, upper
	for i, b := range after {
		if b.BaseOffset <= before || b.LastOffset >= upper {
			continue // the offsets of b are out of range, so b says nothing about p
		}
		if rest++; rest == 1 {
			n = i
		} else {
			limit = b.BaseOffset
			break
		}
	}
	if rest == 0 {
		// Every following batch is out of range. If the full number (`witnesses`) was examined, blame
		// p.
		return 0, len(after) == witnesses, false
	}
	next := after[n]
	if next.BaseOffset > p.LastOffset {
		return n, false, false
	}
	fits := p.LastOffset < limit && width(next) < limit-p.LastOffset
	nextFits := next.LastOffset < limit && width(p) < next.BaseOffset-before
	return n, nextFits || !fits, nextFits && fits
}

// width returns the number of offsets that a batch spans. It is unknown for a legacy wrapper.
func width(s record.Summary) int64 { return s.LastOffset - s.BaseOffset + 1 }

// SkipDamage moves from the current, damaged batch to the first valid batch after it, or returns io.EOF
// if there is none. The total cost of all calls for one segment is at most that of reading the segment
// a few times.
func (c *Scanner) SkipDamage() error {
	if err := c.seg.checkOpen(); err != nil {
		return err
	}
	w := c.walker()
	w.Next() // the damage
	for w.Next() {
		if p := w.Part(); p.Kind == Whole {
			c.moveTo(p.Position)
			return nil
		}
	}
	if err := c.walked(w); err != nil {
		return err
	}
	return io.EOF
}

// walked returns the error that ended a walk. It returns nil if the file was truncated, because the
// later read of the missing bytes reports that error.
func (c *Scanner) walked(w *Walker) error {
	if err := w.Err(); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s: %w", c.seg.Name(), err)
	}
	return nil
}

// walker returns a Walker that starts at the scanner's current position. The Walker is reused within a
// scan, so it keeps the results of its earlier searches.
func (c *Scanner) walker() *Walker {
	if c.walk == nil {
		c.walk = new(Walker)
	}
	if w := c.walk; c.walking && w.end == c.end {
		w.moveTo(c.seg.open.log, c.pos)
	} else {
		w.Reset(c.seg.open.log, c.seg.base, c.pos, c.end)
		c.walking = true
	}
	return c.walk
}

// CheckPassed verifies the checksum of the previous batch. Call it when an offset was not found:
// that batch may have held the offset if the last offset in its header is corrupt. After a
// *CorruptionError the scanner stays at that batch.
func (c *Scanner) CheckPassed() error {
	if c.passed < 0 || c.last < c.seg.base {
		return nil
	}
	here := c.place()
	c.moveTo(c.passed)
	c.last = c.before
	_, err := c.Checked()
	if errors.Is(err, ErrCorrupt) {
		return err
	}
	c.returnTo(here)
	return err
}
