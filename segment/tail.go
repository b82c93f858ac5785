package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/seglog/seglog/record"
)

// findEndLocked finds the end of a log whose tail can be trusted, by reading batch headers from the
// last index entry on. Only the last header matters here; readers detect batches that are out of
// order.
func (s *Segment) findEndLocked() error {
	var c Scanner
	size := s.size.Load()
	newest, timed := s.lastTimeEntry()
	s.nextOffset, s.anchor, s.lastIndexed, s.checkpoint = s.base, -1, 0, nil
	c.Reset(s, 0, size)
	if h, err := c.header(); err == nil {
		s.anchor = h.MaxTimestamp
	} else if !errors.Is(err, io.EOF) {
		return err
	}
	var from int64
	if e, ok := s.open.index.Last(); ok {
		from = e.Position
		if from >= size {
			return s.corrupt(size, 0, -1, -1, fmt.Errorf("the index has an entry at position %d, past the end of the log", from))
		}
	}
	// The last time index entry may be older than the last offset index entry. The batches after it may
	// have larger timestamps, so the scan must include them.
	var untimed int64
	if timed {
		untimed = min(from, s.floor(newest.Offset).Position)
	}
	err := s.scanToEnd(&c, untimed, newest)
	if errors.Is(err, ErrCorrupt) && timed && s.isDamagedAt(&c, newest.Offset) { // a rebuild writes such an entry; see replay.skip
		if err := s.newestAfter(&c, &newest); err != nil {
			return err
		}
		return s.scanToEnd(&c, from, newest)
	}
	return err
}

// HidesDamage reports whether a time index entry for a new batch with this timestamp would lead look-ups past a batch
// whose timestamp cannot be read. That is a reason to roll. Only the writer may call it.
func (s *Segment) HidesDamage(timestamp int64) bool {
	return s.inherited && timestamp > s.newest.Timestamp && s.checkInherited() != nil
}

func (s *Segment) checkInherited() error {
	if err := s.Acquire(); err != nil {
		return err
	}
	defer s.Release()
	var c Scanner
	err := s.Hooks().CheckNewest(&c, s.base, Bound{Upper: s.nextOffset})
	s.inherited = err != nil
	return err
}

func (s *Segment) isDamagedAt(c *Scanner, offset int64) bool {
	err := s.SeekOffset(c, offset)
	if err == nil {
		_, err = c.Checked()
	}
	return errors.Is(err, ErrCorrupt)
}

// scanToEnd sets the next offset and the largest timestamp from the batches at the position `from` and later.
func (s *Segment) scanToEnd(c *Scanner, from int64, newest TimestampOffset) error {
	c.Reset(s, from, s.size.Load())
	for {
		h, err := c.header()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		s.nextOffset = h.LastOffset + 1
		if h.MaxTimestamp > newest.Timestamp {
			data, err := c.window(c.size)
			if err != nil {
				return err
			}
			if hasIntactTime(data) {
				newest.raise(h.MaxTimestamp, h.LastOffset)
			} else { // a time index entry would confirm the damaged timestamp
				s.inherited = true
			}
		}
		c.Advance()
	}
	s.setNewest(newest)
	return nil
}

// hasIntactTime reports whether the largest timestamp of the batch at the start of data can be trusted.
func hasIntactTime(data []byte) bool {
	b, err := record.Parse(data)
	return err == nil && (b.Check() == nil || confirmsTime(b))
}

// positionLocked returns the position of the first batch whose last offset is >= offset. If there is no
// such batch, it returns the size of the log.
func (s *Segment) positionLocked(offset int64) (int64, error) {
	var c Scanner
	err := s.SeekOffset(&c, offset)
	if errors.Is(err, io.EOF) {
		return s.size.Load(), nil
	}
	return c.pos, err
}

// BoundTail sets the end of a read-only segment that is the last segment of its log. The segment then
// includes only the complete and valid batches that are currently in the file. Other bytes may follow,
// because a writer may be in the middle of the next batch, or an unclean shutdown may have left
// arbitrary bytes. The result describes those bytes. Call BoundTail again to include batches that were
// appended later.
//
// If valid batches follow damaged bytes, the segment extends to the last valid batch and includes the
// damage, because the log must not appear to end early. Damage at the end of the file is also included
// if it lies below the offset `durable`, up to which everything was fsynced.
func (s segmentHooks) BoundTail(durable int64) (Recovery, error) {
	s.open.Lock()
	defer s.open.Unlock()
	first := !s.open.isOpen
	if first {
		if err := s.openFilesLocked(false); err != nil {
			return Recovery{}, err
		}
	}
	fi, err := s.open.log.Stat()
	if err != nil {
		return Recovery{}, err
	}
	s.open.seen = fileState{fi.Size(), fi.ModTime()}
	from := s.size.Load()
	if first {
		// Set the size provisionally, because index entries are checked against it.
		s.size.Store(fi.Size())
		s.nextOffset = s.base
		from = s.trustedPosition()
	}
	t := tail{s: s.Segment, durable: durable, nextOffset: s.nextOffset, newest: s.Newest()}
	found := t
	if err := found.walk(from, fi.Size()); err != nil {
		return found.out, err
	}
	if found.out.Damage != nil {
		// Scan again: a concurrent truncation followed by an append can look like damage.
		found = t
		if err := found.walk(from, fi.Size()); err != nil {
			return found.out, err
		}
	}
	found.out.Cut = fi.Size() - found.out.Bytes
	s.nextOffset = found.nextOffset
	s.size.Store(found.out.Bytes)
	if first {
		if err := s.newestBelow(from, &found.newest); err != nil {
			return found.out, err
		}
	}
	s.setNewest(found.newest)
	return found.out, s.noteTailLocked()
}

// tail finds the end of a log that may be being written to.
type tail struct {
	s          *Segment
	durable    int64
	nextOffset int64
	newest     TimestampOffset
	out        Recovery

	// These fields are set when out.Reason is not nil. `end` is the end position of the damage after
	// the last valid batch. `begun` is the batch that is being written there, or nil.
	end   int64
	begun *half
}

func (t *tail) walk(pos, end int64) error {
	var w Walker
	w.Reset(t.s.open.log, t.s.base, pos, end)
	t.out.Bytes = pos
	for w.Next() {
		part := w.Part()
		if bad, err := t.fault(&w, part); err != nil {
			return err
		} else if bad != nil {
			if err := t.stop(&w, part, bad); err != nil {
				return t.s.CutShort(err)
			}
			continue
		}
		if ok, err := t.resume(&w, part); err != nil {
			return t.s.CutShort(err)
		} else if !ok {
			continue
		}
		t.newest.raise(part.Summary.MaxTimestamp, part.Summary.LastOffset)
		t.nextOffset = part.Summary.LastOffset + 1
		t.out.Batches++
		t.out.Bytes = part.Position + part.Size
	}
	if t.out.Reason != nil && t.nextOffset < t.durable && t.end > 0 {
		t.out.Damage = cmp.Or(t.out.Damage, t.out.Reason)
		t.out.Reason, t.out.Bytes, t.nextOffset = nil, t.end, t.durable
	}
	return t.s.CutShort(w.Err())
}

// fault checks whether the argument `part` is a valid batch. If so, the result `bad` is nil; otherwise
// `bad` describes the defect.
func (t *tail) fault(w *Walker, part Part) (bad, err error) {
	s, h := t.s, part.Summary
	switch {
	case part.Kind == Damaged:
		return s.corrupt(part.Position, part.Size, h.BaseOffset, h.LastOffset, part.Err), nil
	case part.Kind != Whole:
		return s.corrupt(part.Position, part.Size, -1, -1, part.Err), nil
	case h.LastOffset < t.nextOffset:
		return s.corrupt(part.Position, part.Size, h.BaseOffset, h.LastOffset,
			fmt.Errorf("last offset %d, want %d or more", h.LastOffset, t.nextOffset)), nil
	}
	bad, err = s.moved(w, part, h.BaseOffset, t.nextOffset)
	if followsBatch := t.out.Reason == nil && (part.Position == 0 || t.nextOffset > s.base); followsBatch && bad == nil && err == nil {
		bad = s.checkGap(part, t.nextOffset)
	}
	return bad, err
}

// stop updates t after the walk has found bytes that are not a valid batch.
func (t *tail) stop(w *Walker, part Part, bad error) (err error) {
	if t.out.Reason == nil {
		t.out.Reason, t.end = bad, 0
		t.out.Zeros = part.Kind == Zeros
		t.begun, err = w.begun()
	}
	if part.Kind != Torn && part.Kind != Zeros && !errors.Is(part.Err, record.ErrShort) {
		t.end = part.Position + part.Size
	}
	return err
}

// resume is called for each valid batch. If invalid bytes precede the batch, resume treats them as
// damage inside the log, not as the end of the log. It returns false if the batch lies inside a partly
// written batch. This can happen because record data may contain bytes that parse as a batch. Such
// bytes are not a batch of the log.
func (t *tail) resume(w *Walker, next Part) (bool, error) {
	if t.out.Reason != nil && t.begun != nil && t.nextOffset >= t.durable {
		if in, err := w.holds(t.begun, next.Position); in || err != nil {
			return false, err
		}
	}
	t.out.Damage = cmp.Or(t.out.Damage, t.out.Reason)
	t.out.Reason = nil
	return true, nil
}

// newestBelow updates *newest from the batches before the position `from`. It uses the last time index
// entry, and scans the batches that this entry does not cover.
func (s *Segment) newestBelow(from int64, newest *TimestampOffset) error {
	var unknown int64 // the time index does not cover the log from this position on
	if last, ok := s.lastTimeEntry(); ok && last.Offset < s.nextOffset {
		newest.raise(last.Timestamp, last.Offset)
		unknown = s.floor(last.Offset).Position
	} else if ok { // the entry refers to batches that do not exist
		s.open.time.Close()
		s.open.time = nil
	}
	if unknown >= from {
		return nil
	}
	var c Scanner
	if err := s.scanNewest(&c, unknown, newest); err != nil && !errors.Is(err, ErrCorrupt) {
		return err
	}
	return nil
}

// trustedPosition returns the position in the last index entry that points at a valid batch, or 0 if
// there is no such entry. If the entry does not confirm the offsets of its batch, it goes back one more, so that the
// walk compares that batch with the previous one.
func (s *Segment) trustedPosition() int64 {
	if s.open.index == nil {
		return 0
	}
	for i, second := s.open.index.Len()-1, false; i >= 0; i-- {
		e := s.open.index.At(i)
		var c Scanner
		c.Reset(s, e.Position, s.size.Load())
		if b, err := c.Checked(); err == nil && b.BaseOffset() <= e.Offset && b.BaseOffset() >= s.base {
			if second || b.LastOffset() == e.Offset {
				return e.Position
			}
			second = true
		}
	}
	return 0
}
