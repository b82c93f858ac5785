package segment

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/files/plaindir"
	"github.com/seglog/seglog/internal/files/tailcheck"
	"github.com/seglog/seglog/record"
)

// This file judges the end of a segment that a File has written. If the File has left a note of its durable end, the
// rule is that of a Log. Without a note, the indexes show whether it was closed.

// fileEnd is what a File has left beside its batches.
type fileEnd struct {
	note     *plaindir.Note // nil after Close, and for a release before 0.11.0
	durable  int64          // the end of the note, or 0 in a copy that may lack those records
	leftOpen bool
	indexed  bool  // both indexes are usable
	listed   int64 // 0, or an offset past the end of the file that the indexes of a closed segment have
	size     int64
}

// readFileEnd changes no file, and leaves s as it is.
func (s *Segment) readFileEnd() (e fileEnd, err error) {
	e.note, err = plaindir.ReadNote(s.opts.FS, s.dir, s.base)
	if err != nil {
		return e, err
	}
	if e.note != nil && !e.note.MayBeAhead(s.opts.FS, s.dir) {
		e.durable = e.note.End
	}
	twin := s.twin()
	defer twin.Retire()
	if err := twin.Acquire(); err != nil {
		return e, err
	}
	defer twin.Release()
	// Close trims the indexes, and adds an entry to the time index.
	offsets, times := twin.open.index, twin.open.time
	newest, timed := twin.lastTimeEntry()
	padded := offsets != nil && offsets.Padding() > 0 || times != nil && times.Padding() > 0
	if newest == (TimestampOffset{0, s.base}) { // a single slot of zeros is padding too, unless a batch has this timestamp
		var c Scanner
		c.Reset(twin, 0, twin.size.Load())
		_, err := c.Checked()
		padded = padded || err != nil
	}
	e.indexed, e.size = offsets != nil && times != nil, twin.open.seen.size
	e.leftOpen = e.note != nil || e.indexed && (padded || offsets.Len() == 0 && !timed)
	if !e.leftOpen && !padded && twin.open.lostOffset > 0 {
		e.listed = max(twin.open.lostOffset, newest.Offset)
	}
	return e, nil
}

// twin returns a read-only Segment for the same files.
func (s *Segment) twin() *Segment {
	return Open(s.dir, s.base, Options{FS: s.opts.FS, ReadOnly: true, Suffix: *s.logSuffix.Load()})
}

// requiredEnd returns an offset that the segment must reach, if its valid batches end at the offset `next` as r says.
func (e fileEnd) requiredEnd(s *Segment, r Recovery, next int64) (int64, error) {
	tail := tailcheck.Tail{FS: s.opts.FS, Path: s.LogPath(), Position: r.Bytes, Size: r.Bytes + r.Cut, End: next, Zeros: r.Zeros}
	if e.note != nil && r.Stranded { // also in a copy, intact batches below the note's end are not given up
		return e.note.End, nil
	} else if e.note != nil {
		return tail.RequiredEnd(tailcheck.Synced{End: e.durable}, e.note.End, true)
	}
	// Nothing says how much was synced, so only what a kill leaves is an interrupted write.
	if r.Stranded || e.listed > 0 || r.Cut > 0 && e.indexed && !e.leftOpen {
		return max(next, e.listed) + 1, nil
	}
	if lost, err := tail.LosesRecords(tailcheck.Synced{}); lost || err != nil {
		return next + 1, err
	}
	return next, nil
}

// check returns a *CorruptionError if the segment does not reach its required end.
func (e fileEnd) check(s *Segment, r Recovery, next int64) error {
	want, err := e.requiredEnd(s, r, next)
	switch {
	case err != nil || next >= want:
		return err
	case r.Cut > 0 && !r.Zeros && (r.Stranded || want == next+1):
		return r.Reason
	}
	return s.corrupt(r.Bytes, r.Cut, next, -1, fmt.Errorf("the batches end here, but the segment has had records up to offset %d", want-1))
}

// misplaced is for CheckGapsWith. A File leaves no gap between the batches that it appends.
func (e fileEnd) misplaced(want, _, _ int64) bool { return e.note != nil && want >= e.note.Contiguous }

// readTail returns the offset after the last valid batch. It reads only the end of the file. The result `loss` is that of check.
func (e fileEnd) readTail(s *Segment) (next int64, loss, err error) {
	twin := s.twin()
	defer twin.Retire()
	twin.Hooks().CheckGapsWith(e.misplaced)
	r, err := twin.Hooks().BoundTail(0)
	if err == nil {
		err = e.check(s, r, twin.nextOffset)
	}
	if errors.Is(err, ErrCorrupt) {
		return twin.nextOffset, err, nil
	}
	return twin.nextOffset, nil, err
}

// LeftOpen reports whether the segment's last writer has not closed it.
func (s segmentHooks) LeftOpen() bool {
	e, _ := s.readFileEnd() // the caller's own read reports the error
	return e.leftOpen
}

// ListedEnd returns the offset after one that the indexes of a closed segment list past the end of its file, or 0.
func (s segmentHooks) ListedEnd() int64 {
	if e, _ := s.readFileEnd(); e.listed > 0 { // the caller's own read reports the error
		return e.listed + 1
	}
	return 0
}

// FileLostEnd reports whether a File had completed a batch after those that Plan or BoundTail has
// accepted in r. It is false if an index is absent, since a File makes both, and if a File is still writing.
func (s segmentHooks) FileLostEnd(r Recovery) (lost bool, err error) {
	e, err := s.readFileEnd()
	if err != nil || !e.indexed || e.size != r.Bytes+r.Cut {
		return false, err
	}
	want, err := e.requiredEnd(s.Segment, r, s.nextOffset)
	return want > s.nextOffset && !(s.opts.ReadOnly && s.hasWriter()), err
}

// recover makes the locked segment writable, and its records durable. It changes nothing if records are lost, or if the
// function `accept` rejects the offset at which the segment would continue.
func (f *File) recover(accept func(next int64) error) error {
	s := f.seg
	e, err := s.readFileEnd()
	if err != nil {
		return err
	}
	o := RecoverOptions{Durable: e.durable, Visit: refuseTransactions}
	s.Hooks().CheckGapsWith(e.misplaced)
	plan, err := s.Hooks().Plan(o)
	if err != nil {
		return err
	}
	if err := cmp.Or(e.check(s, plan.Recovery, plan.NextOffset), accept(plan.NextOffset)); err != nil {
		return err
	}
	if err := f.beginNote(e, plan.NextOffset); err != nil {
		return err
	}
	if _, err := s.Hooks().Apply(plan, o); err != nil {
		return err
	}
	f.next.Store(plan.NextOffset)
	if e.leftOpen { // a sync may have failed; see Rewrite
		if err := s.Hooks().WriteAgain(plan.Unsure); err != nil {
			return err
		}
	}
	return f.sync()
}

// beginNote does nothing for an earlier segment, which must not take the note of the last one.
func (f *File) beginNote(e fileEnd, next int64) error {
	s := f.seg
	bases, err := plaindir.Bases(s.opts.FS, s.dir)
	if err != nil || e.note == nil && slices.Index(bases, s.base) < len(bases)-1 {
		return err
	}
	durable := max(s.base, e.durable)
	if e.indexed && !e.leftOpen {
		durable = next
	}
	f.note, err = plaindir.BeginNote(s.opts.FS, s.dir, s.base, durable, next)
	return err
}

// refuseTransactions protects the transaction index, which cannot be rebuilt from one segment.
func refuseTransactions(h record.Summary, _ func() (record.Batch, error)) error {
	if h.Transactional {
		return errors.New("the segment has transactions: append to it with seglog.Open")
	}
	return nil
}

// finishBefore prepares s for a next segment at the offset `base`. It closes s if its File has ended without doing so.
func (s *Segment) finishBefore(base int64) error {
	written := s.hasWriter()
	e, err := s.readFileEnd()
	if err != nil {
		return err
	}
	continues := func(next int64) error {
		if next > base {
			return fmt.Errorf("%w: %s has offsets up to %d", ErrOverlap, s.Name(), next-1)
		} else if next < base && e.note != nil && !written {
			return fmt.Errorf("%s was not closed, and ends before offset %d: continue at that offset", s.Name(), next)
		}
		return nil
	}
	if e.leftOpen && !written {
		f, err := s.resumeFile(record.None, continues)
		if err != nil {
			return err
		}
		return f.Close()
	}
	next, loss, err := e.readTail(s)
	if err == nil && !written {
		err = loss
	}
	if err != nil {
		return err
	}
	return continues(next)
}
