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

// withTwin calls `read` with an acquired, read-only Segment for the same files.
func (s *Segment) withTwin(read func(twin *Segment) error) error {
	twin := Open(s.dir, s.base, Options{FS: s.opts.FS, ReadOnly: true, Suffix: *s.logSuffix.Load()})
	defer twin.Retire()
	if err := twin.Acquire(); err != nil {
		return err
	}
	defer twin.Release()
	return read(twin)
}

// LeftOpen reports whether the indexes show that the segment's last writer has not closed it.
func (s segmentHooks) LeftOpen() (open bool) {
	_ = s.withTwin(func(twin *Segment) error { // the caller's own read reports the error
		open = twin.leftOpen()
		return nil
	})
	return open
}

// FileLostEnd reports whether a File had completed a batch after those that Plan or BoundTail has accepted in r. It is
// false if an index is absent, since a File makes both, and if a File is still writing.
func (s segmentHooks) FileLostEnd(r Recovery) (lost bool, err error) {
	err = s.withTwin(func(twin *Segment) (err error) {
		size := r.Bytes + r.Cut
		if twin.open.index == nil || twin.open.time == nil || twin.open.seen.size != size {
			return nil
		}
		lost = r.Stranded
		if newest, timed := twin.lastTimeEntry(); !lost && !twin.leftOpen() {
			lost = twin.open.lostOffset > 0 || r.Cut > 0 && timed && newest.Offset >= s.nextOffset
		}
		if !lost && !r.Zeros && r.Cut >= record.HeaderSize {
			lost, err = tailcheck.WasWritten(twin.open.log, r.Bytes, size)
		}
		return err
	})
	return lost && !(s.opts.ReadOnly && s.hasWriter()), err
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
	var position int64
	err := s.withTwin(func(twin *Segment) (err error) {
		position, err = twin.interruptedWrite()
		return err
	})
	if err != nil || position != plan.Bytes {
		return nil, errors.Join(damage, err)
	}
	o.Durable = plan.NextOffset
	return s.Hooks().Plan(o)
}
