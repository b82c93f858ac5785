package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/record"
)

const (
	// seekChunk is the size of a look-up's first read. It covers an index interval, the batch that ends
	// the interval, and a little more. Each further read is twice as large, up to scanChunk.
	seekChunk = 16 << 10
	scanChunk = 256 << 10
	// largeBatch is the size of a batch whose copy costs as much as a system call.
	largeBatch = 14 << 10
)

// Scanner walks the batches of a segment in file order. The zero value is
// ready for Reset; it keeps its buffer from one segment to the next.
//
// A Scanner checks that offsets increase from batch to batch, because the CRC does not cover the base
// offset. See order.go.
//
// The segment must be acquired during every call of Header, Batch, Checked and
// SkipDamage. What they return aliases the scanner's buffer and is valid until the
// next call of Header, Batch or Reset.
type Scanner struct {
	seg   *Segment
	pos   int64 // position of the current batch
	end   int64 // the scan reads nothing at or after this position
	size  int64 // size of the current batch; 0 until its header is read
	chunk int

	head record.Summary // header of the current batch; valid if `seen` is true
	seen bool
	held record.Batch // the current batch, if `seen` is true and Held has checked it
	neighbours

	buf   []byte
	start int64 // position of buf[0] in the file
	buffers
	copying
	paging  paging
	advised advice
	frame   [record.HeaderSize]byte // header bytes of the next batch
	ahead   int64                   // position of the next batch, if `frame` holds its whole header; see Skip

	prepared ahead.Reader // see scan_ahead.go
	file     *aheadFile

	walk    *Walker // finds batches after damage; created on first use
	walking bool    // the field `walk` has been reset for the current range

	// Trace, if not nil, records the steps of a look-up for logtool. Reset keeps it.
	Trace *trace.Trace
}

// Reset positions the scanner at pos in s and makes it stop at end. It discards the read-ahead
// buffer.
func (c *Scanner) Reset(s *Segment, pos, end int64) {
	c.seg, c.pos, c.end, c.size = s, pos, end, 0
	c.chunk = seekChunk
	c.copying = copying{copySize: firstCopy}
	c.neighbours = neighbours{last: s.base - 1, bound: Unbounded, passed: -1}
	c.Forget()
}

// Forget discards the read-ahead buffer. Call it when the file may have changed.
func (c *Scanner) Forget() {
	c.buf = c.buf[:0]
	c.start = c.pos
	c.source, c.block = fromFile, nil
	c.seen, c.walking = false, false
	c.ahead = 0
	c.prepared.Drop()
}

// Extend sets a new end position for the scan. The end moves forward after appends, and backward after
// a truncation. Moving it backward discards the read-ahead buffer.
func (c *Scanner) Extend(end int64) {
	if end < c.end {
		c.Forget()
	}
	c.end = end
}

// Behind reports whether the segment has grown past the end of the scan. The segment need not be
// acquired.
func (c *Scanner) Behind() bool { return c.end < c.seg.size.Load() }

// Position is the position of the current batch.
func (c *Scanner) Position() int64 { return c.pos }

// End is where the scan stops.
func (c *Scanner) End() int64 { return c.end }

// Segment returns the segment that is being scanned.
func (c *Scanner) Segment() *Segment { return c.seg }

// Header returns the summary of the current batch's header, or io.EOF at the end. It returns a
// *CorruptionError if the bytes are not a batch, if the batch claims more bytes than remain, or if its
// offsets do not lie between the offsets of its neighbours. The error for a batch that claims too many
// bytes also matches record.ErrShort.
func (c *Scanner) Header() (record.Summary, error) {
	if c.seen {
		return c.head, nil
	}
	h, err := c.header()
	if err == nil {
		err = c.inOrder(h)
	}
	if errors.Is(err, ErrCorrupt) && c.mayBeCut() {
		return c.Header()
	}
	if err != nil {
		return record.Summary{}, err
	}
	c.head, c.seen = h, true
	c.held = record.Batch{}
	if c.Trace != nil {
		c.Trace.Batch(c.pos, h)
	}
	return h, nil
}

// header is Header without the check of the offset order.
func (c *Scanner) header() (record.Summary, error) {
	if c.pos >= c.end {
		return record.Summary{}, c.atEnd()
	}
	left := c.end - c.pos
	b, err := c.window(min(left, record.HeaderSize))
	if err != nil {
		return record.Summary{}, err
	}
	h, err := record.Summarize(b)
	if err != nil {
		if c.atPreallocated(b) {
			return record.Summary{}, c.atEnd()
		}
		return record.Summary{}, c.damage(left, -1, -1, err)
	}
	c.size = int64(h.Size)
	if h.LastOffset < h.BaseOffset {
		return record.Summary{}, c.damage(c.size, h.BaseOffset, -1,
			fmt.Errorf("last offset %d is below the base offset", h.LastOffset))
	}
	if c.size > left {
		return record.Summary{}, c.damage(left, h.BaseOffset, h.LastOffset,
			fmt.Errorf("batch claims %d bytes, %d remain: %w", c.size, left, record.ErrShort))
	}
	return h, nil
}

// atPreallocated reports whether `rest`, the last bytes of the scan, are preallocated space that is too short for a frame.
// The first bytes of a base offset are zeros too, so a sealed segment must have all its offsets before them.
func (c *Scanner) atPreallocated(rest []byte) bool {
	next := c.seg.open.id.next
	if c.bound.Sealed {
		next = c.bound.Upper
	}
	return len(rest) < record.MinFrame && c.seg.beside() && len(bytes.Trim(rest, "\x00")) == 0 && c.last+1 >= next
}

// All yields the headers from the current batch on. It yields damage as an error and continues
// after it; any other error ends the sequence. The loop body may call Checked for the current
// batch.
func (c *Scanner) All() iter.Seq2[record.Summary, error] {
	return func(yield func(record.Summary, error) bool) {
		for {
			h, err := c.Header()
			if err == io.EOF || !yield(h, err) || err != nil && !errors.Is(err, ErrCorrupt) {
				return
			}
			if c.seen {
				c.Advance()
			} else if err := c.SkipDamage(); err != nil {
				if err != io.EOF {
					yield(record.Summary{}, err)
				}
				return
			}
		}
	}
}

// eachGood calls visit for the header of the current batch and of each later batch. It skips damage,
// which is left for readers to report.
func (c *Scanner) eachGood(visit func(record.Summary)) error {
	for h, err := range c.All() {
		if err == nil {
			visit(h)
		} else if !errors.Is(err, ErrCorrupt) {
			return err
		}
	}
	return nil
}

// Headers calls visit for every batch of the segment, in order, and steps over damage. The
// segment must be acquired.
func (s *Segment) Headers(visit func(record.Summary)) error {
	var c Scanner
	c.Reset(s, 0, s.size.Load())
	return c.eachGood(visit)
}

// Batch returns the whole current batch. Its checksum is not verified.
func (c *Scanner) Batch() (record.Batch, error) {
	h, err := c.Header()
	if err != nil {
		return record.Batch{}, err
	}
	// Also read the next frame, which the next call needs. If the file was truncated within that
	// frame, this batch is still valid.
	b, err := c.window(min(c.size+record.MinFrame, c.end-c.pos))
	if errors.Is(err, io.ErrUnexpectedEOF) {
		b, err = c.window(c.size)
	}
	if err != nil {
		return record.Batch{}, err
	}
	batch, err := record.Parse(b)
	if err != nil {
		return record.Batch{}, c.damage(c.size, h.BaseOffset, h.LastOffset, err)
	}
	return batch, nil
}

// Checked returns the whole current batch with its checksum verified. A checksum mismatch is a
// *CorruptionError, after which Advance skips the batch.
func (c *Scanner) Checked() (record.Batch, error) {
	if c.seen && c.held.Size() > 0 {
		return c.held, nil
	}
	if batch, ok := c.Held(); ok {
		return batch, nil
	}
	if c.takeRange() {
		if batch, ok := c.Held(); ok {
			return batch, nil
		}
	}
	batch, err := c.Batch()
	if err != nil {
		return record.Batch{}, err
	}
	if err := batch.Check(); err != nil {
		c.seen = false // the header cannot be trusted
		if c.mayBeCut() {
			return c.Checked()
		}
		return record.Batch{}, c.damage(c.size, batch.BaseOffset(), batch.LastOffset(), err)
	}
	return batch, nil
}

// Held is the fast path of Checked. It handles the common case: a valid, in-order batch of magic 2
// that is already buffered together with the next frame, or ends a sealed segment. It touches no file, so the
// segment need not be acquired. For any other batch it returns false and does not move.
func (c *Scanner) Held() (record.Batch, bool) {
	if c.seen || c.suspect != 0 {
		return record.Batch{}, false
	}
	var batch record.Batch
	var after []byte
	if r, i := c.prepared.At(c.pos); r != nil {
		batch, after = record.ParsePrepared(r, i, &c.head)
	} else if off := c.pos - c.start; off >= 0 && off < int64(len(c.buf)) {
		batch, after = record.ParseChecked(c.buf[off:], &c.head)
	}
	if batch.Size() == 0 {
		return record.Batch{}, false
	}
	size, first, last := int64(c.head.Size), c.head.BaseOffset, c.head.LastOffset
	if left := c.end - c.pos - size; left != 0 || !c.bound.Sealed {
		next, err := record.ParseFrame(after)
		if err != nil || uint8(next.Magic) > uint8(record.MagicV2) || int64(next.Size) > left || next.Offset <= last {
			return record.Batch{}, false
		}
		if c.bound.Sealed && next.Offset >= c.bound.Upper { // see CheckOverlap
			return record.Batch{}, false
		}
	}
	if first <= c.last || last < first || last-c.seg.base >= MaxSpan || c.bound.Sealed && last >= c.bound.Upper {
		return record.Batch{}, false
	}
	c.seen, c.size = true, size
	c.held = batch
	return batch, true
}

// HeldSingles is like Held, but returns many batches of one record, all with offsets below limit. See
// record.CheckSingles. Call PassSingle for each batch that you have used.
func (c *Scanner) HeldSingles(limit int64) []byte {
	off := c.pos - c.start
	if c.seen || c.suspect != 0 || off < 0 || off >= int64(len(c.buf)) {
		return nil
	}
	if c.bound.Sealed {
		limit = min(limit, c.bound.Upper-1) // see CheckOverlap
	}
	if limit-c.seg.base > MaxSpan {
		limit = c.seg.base + MaxSpan
	}
	return record.CheckSingles(c.buf[off:], c.last, limit)
}

// PassSingle is Advance for a batch from HeldSingles.
func (c *Scanner) PassSingle(offset int64, size int) {
	c.passed, c.before, c.last = c.pos, c.last, offset
	c.pos += int64(size)
}

// Advance moves to the next batch. Before the call, Header, Batch or Checked must have returned the
// current batch, or Checked must have returned a *CorruptionError for the batch's checksum.
func (c *Scanner) Advance() {
	if c.seen {
		c.passed, c.before = c.pos, c.last
		c.last = c.head.LastOffset
	}
	c.moveTo(c.pos + c.size)
}

func (c *Scanner) moveTo(pos int64) { c.pos, c.size, c.seen = pos, 0, false }

// scanPlace is a position that a scan can return to.
type scanPlace struct {
	pos int64
	neighbours
}

func (c *Scanner) place() scanPlace { return scanPlace{c.pos, c.neighbours} }

func (c *Scanner) returnTo(p scanPlace) {
	c.moveTo(p.pos)
	c.neighbours = p.neighbours
}

func (c *Scanner) damage(length, first, last int64, err error) error {
	return c.seg.corrupt(c.pos, length, first, last, err)
}

// window returns n bytes that start at the current position. The caller must ensure that these bytes do
// not extend past c.end. Otherwise a corrupt length in a header could cause a read that is larger than
// the file.
func (c *Scanner) window(n int64) ([]byte, error) {
	off := c.pos - c.start
	if off >= 0 && off+n <= int64(len(c.buf)) {
		return c.buf[off : off+n], nil
	}
	if err := c.seg.checkOpen(); err != nil {
		return nil, err
	}
	c.held = record.Batch{} // its bytes are overwritten
	if c.fillFromBlock(c.pos, n) || c.copyWindow(n) {
		return c.buf[:n], nil
	}
	want := int(min(max(n, int64(c.chunk)), c.end-c.pos))
	c.buf = c.room(want, want)
	c.chunk = min(2*c.chunk, scanChunk)
	got, err := c.seg.readAtLeast(c.buf, c.pos, int(n))
	c.buf, c.start = c.buf[:got], c.pos
	c.source = fromFile
	c.prepared.Count(got)
	c.seg.memory.noteRead(c.pos, c.pos+int64(got))
	if int64(got) >= n {
		return c.buf[:n], nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, c.damage(n, -1, -1, fmt.Errorf("file ends at %d: %w", c.pos+int64(got), io.ErrUnexpectedEOF))
	}
	return nil, fmt.Errorf("read %s at position %d: %w", c.seg.Name(), c.pos, err)
}

// Skip is like Advance, but for a caller that needs only headers. After a large batch, the scanner
// reads just the next header instead of a whole chunk.
func (c *Scanner) Skip() {
	if c.pass() {
		c.chunk, c.copySize = 2*record.HeaderSize, 2*record.HeaderSize
	}
}

// pass advances past the current batch, and reports whether that batch was large. If it was large and
// inOrder has already read the next batch's header, pass copies that header into the buffer.
func (c *Scanner) pass() (large bool) {
	large = c.size >= largeBatch
	c.Advance()
	if large && c.ahead == c.pos {
		c.buf, c.start = append(c.room(record.HeaderSize, seekChunk)[:0], c.frame[:]...), c.pos
		c.source = fromFile
	}
	return large
}
