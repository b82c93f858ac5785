package segment

import (
	"encoding/binary"
	"io/fs"

	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file lets a long scan take its batches from package ahead. Held makes the same checks on them as on those in its buffer.

// Ahead is for seglog's engine. An application does not need it, and its result may change in any release.
func (c *Scanner) Ahead() aheadScanner { return aheadScanner{c} }

type aheadScanner struct{ *Scanner }

// Begin lets the scanner read ahead once it has read much. It lasts until End, also through Reset.
func (c aheadScanner) Begin(opts ahead.Options) { c.prepared.Begin(opts) }

// End waits for the workers of the scanner. It ends the use of all batches.
func (c aheadScanner) End() { c.prepared.End() }

// aheadFile is the log file for the workers. They hold the segment only during a read, and never wait for it.
type aheadFile struct {
	seg      *Segment
	contents uint64 // see logMemory.contents
}

func (f *aheadFile) ReadAt(p []byte, position int64) (int, error) {
	s := f.seg
	if !s.open.TryRLock() {
		return 0, fs.ErrClosed
	}
	defer s.open.RUnlock()
	if !s.open.isOpen || s.memory.contents.Load() != f.contents {
		return 0, fs.ErrClosed
	}
	return vfs.ReadFull(s.open.log, p, position)
}

// Stat needs the segment to be acquired.
func (f *aheadFile) Stat() (fs.FileInfo, error) { return f.seg.open.log.Stat() }

// fileAhead drops what was read ahead if the file may have changed since. The segment is acquired.
func (c *Scanner) fileAhead() ahead.File {
	if c.file == nil {
		c.file = new(aheadFile)
	}
	if now := (aheadFile{c.seg, c.seg.memory.currentContents()}); *c.file != now {
		c.prepared.Drop()
		*c.file = now
	}
	return ahead.File{Source: c.file, End: c.end, Shared: c.seg.opts.ReadOnly}
}

func (c *Scanner) mayReadAhead() bool {
	return c.prepared.Due() && c.suspect == 0 && c.seg.checkOpen() == nil && c.seg.source == nil && !c.seg.absent
}

// takeRange gets the range that begins with the current batch, and reports whether there is one.
func (c *Scanner) takeRange() bool {
	if c.seen || c.limit > 0 || c.pos >= c.end || !c.mayReadAhead() {
		return false
	}
	if r, _ := c.prepared.At(c.pos); r != nil { // Held has refused its batch
		return false
	}
	return c.prepared.From(c.fileAhead(), c.pos)
}

// Decoded returns the range that has the records of the current batch, or nil. That batch has the index i. The scan may go
// on with the batches below the index `end`, for which Held would be true. Call it after Held or Checked.
func (c aheadScanner) Decoded() (r *ahead.Range, i, end int) {
	r, i = c.prepared.At(c.pos)
	if r == nil || !r.Decoded || !c.seen || c.held.Size() == 0 || &c.held.Bytes()[0] != &r.Bytes[r.Start(i)] {
		return nil, 0, 0
	}
	end = len(r.Batches) - 1 // nothing in the range confirms the offsets of the last batch
	if last := r.Batches[end].Last; last-c.seg.base >= MaxSpan || c.bound.Sealed && last >= c.bound.Upper {
		end = 0
	}
	return r, i, max(end, i+1)
}

// Pass is Advance for the batches [i, end) from Decoded.
func (c aheadScanner) Pass(r *ahead.Range, i, end int) {
	c.passed, c.before = r.Position+int64(r.Start(end-1)), c.last
	if end-1 > i {
		c.before = r.Batches[end-2].Last
	}
	c.last = r.Batches[end-1].Last
	c.moveTo(r.Position + int64(r.Start(end)))
	c.prepared.Skip(end)
}

// Due reports whether the scan is long.
func (c aheadScanner) Due() bool { return c.prepared.Due() }

// Below returns the batches of the scanner's segment that end at a position, or nil. They have the last offsets below
// `next`, and are neither control batches nor in a transaction. The segment is acquired. The scanner needs a seek afterwards.
func (c aheadScanner) Below(position, next int64) *ahead.Range {
	if !c.mayReadAhead() || c.seg.open.index == nil {
		return nil
	}
	r := c.prepared.Below(c.fileAhead(), position, c.seg.indexedBelow)
	if r == nil {
		return nil
	}
	usable := r.Batches[0].First >= c.seg.base && r.Batches[len(r.Batches)-1].Last < next
	after := r.Bytes[position-r.Position:]
	usable = usable && len(after) >= record.MinFrame && int64(binary.BigEndian.Uint64(after)) >= next
	for i := range r.Batches {
		usable = usable && r.Batches[i].Plain
	}
	if !usable {
		c.prepared.Miss()
		return nil
	}
	c.moveTo(r.Position)
	return r
}

// indexedBelow returns the index entry that is about `size` bytes below a position, or 0 and -1 for the start of the segment.
func (s *Segment) indexedBelow(below int64, size int) (position, offset int64) {
	for back := int64(size); back < below; back *= 2 {
		if e, ok := s.open.index.UpperBound(below - back); ok && e.Position < below {
			return e.Position, e.Offset
		}
	}
	return 0, -1
}

// Ahead is for seglog's engine. An application does not need it, and its result may change in any release.
func (w *Walker) Ahead() aheadWalker { return aheadWalker{w} }

type aheadWalker struct{ *Walker }

// Begin lets the walker read ahead once it has read much. It lasts until End, also through Reset.
func (w aheadWalker) Begin(opts ahead.Options) { w.prepared.Begin(opts) }

// End waits for the workers of the walker, so call it before the file is closed. It ends the use of all batches.
func (w aheadWalker) End() { w.prepared.End() }

// Records returns the records of the current part, if they were decoded ahead. They are then well-formed, and their offsets
// rise within those of the batch.
func (w aheadWalker) Records() (_ []record.Record, decoded bool) {
	if w.batch.Size() == 0 {
		return nil, false
	}
	r, i := w.prepared.At(w.part.Position)
	if r == nil || !r.Decoded {
		return nil, false
	}
	return r.RecordsOf(i, i+1), true
}

// nextPrepared is Next for a batch that was read ahead.
func (w *Walker) nextPrepared() bool {
	if w.SkipChecksums || !w.afford(0) {
		return false
	}
	r, i := w.prepared.At(w.pos)
	if r == nil && w.prepared.Due() {
		if f, ok := w.log.(ahead.Source); ok && w.prepared.From(ahead.File{Source: f, End: w.end, Shared: true}, w.pos) {
			r, i = w.prepared.At(w.pos)
		}
	}
	if r == nil {
		return false
	}
	p := &w.part
	w.batch, _ = record.ParsePrepared(r, i, &p.Summary)
	p.Kind, p.Position, p.Size, p.Err = Whole, w.pos, int64(w.batch.Size()), nil
	w.pos, w.last = w.pos+p.Size, p.Summary.LastOffset
	return true
}
