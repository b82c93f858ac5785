package segment

import (
	"errors"

	"github.com/seglog/seglog/internal/files/tailcheck"
	"github.com/seglog/seglog/record"
)

// This file finds the write that a crash has interrupted in preallocated space. The file does not end within such a
// batch, and a File records no durable end.

// leftOpen reports whether the indexes show that the segment was never closed. Close trims them, and adds an entry to the
// time index. The segment must be acquired.
func (s *Segment) leftOpen() bool {
	offsets, times := s.open.index, s.open.time
	return offsets != nil && times != nil && (offsets.Padding() > 0 || times.Padding() > 0 || offsets.Len()+times.Len() == 0)
}

// LeftOpen reports whether the indexes of a read-only segment show that its writer has not closed it.
func (s segmentHooks) LeftOpen() bool {
	if s.Acquire() != nil {
		return false
	}
	defer s.Release()
	return s.leftOpen()
}

// interruptedWrite returns the position of the write that a crash has interrupted, or -1. The segment must be read-only
// and acquired.
func (s *Segment) interruptedWrite() (int64, error) {
	if !s.leftOpen() {
		return -1, nil
	}
	var w Walker
	size := s.open.seen.size // with the preallocated space
	w.Reset(s.open.log, s.base, s.trustedPosition(), size)
	for w.Next() && w.Part().Kind == Whole {
	}
	part := w.Part()
	if w.Err() != nil || part.Kind == Whole || part.Kind == Zeros || size-part.Position < record.HeaderSize {
		return -1, s.CutShort(w.Err())
	}
	if written, err := tailcheck.WasWritten(s.open.log, part.Position, size); written || err != nil {
		return -1, s.CutShort(err)
	}
	for w.EndBegun(); w.Next(); {
		if w.Part().Kind == Whole { // the damage is inside the log
			return -1, nil
		}
	}
	return part.Position, s.CutShort(w.Err())
}

// planResume is Plan for ResumeFile. It accepts an interrupted write, and no damage before it.
func (s *Segment) planResume(o RecoverOptions) (*Plan, error) {
	plan, damage := s.Hooks().Plan(o)
	if !errors.Is(damage, ErrCorrupt) {
		return plan, damage
	}
	twin := Open(s.dir, s.base, Options{FS: s.opts.FS, ReadOnly: true})
	defer twin.Retire()
	if twin.Acquire() != nil {
		return nil, damage
	}
	defer twin.Release()
	if position, err := twin.interruptedWrite(); err != nil || position != plan.Bytes {
		return nil, errors.Join(damage, err)
	}
	o.Durable = plan.NextOffset
	return s.Hooks().Plan(o)
}
