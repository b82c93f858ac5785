// Package recovery reads a log after a crash, and repairs it.
//
// Recovery reads before it changes anything. Plan checks the segments from the recovery point on, and
// rejects damage that a crash cannot explain. Only then does recovery truncate a torn tail, set later
// segments aside and write indexes.
package recovery

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/files/tailcheck"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log gives recovery access to the log that is being opened.
type Log struct {
	Files     *logfiles.Dir
	RefuseCut bool
	// Publish is called with the new list of segments whenever the list changes.
	Publish func([]*segment.Segment)
	// NoteEpoch is called for every batch that is read. ForgetEpochs undoes all those calls.
	NoteEpoch    func(epoch int32, first, last int64)
	ForgetEpochs func()

	// These fields fill in the recovery report of Open.
	Scanned *int
	Damaged *[]error
	NoteCut func(*segment.Segment, segment.Recovery)

	// These functions construct the public error types.
	Overlap    func(base, lastOffset, next int64) error
	MissingEnd func(file string, end, want int64) error
}

// Plan is the result of recovery's read-only pass over the log.
type Plan struct {
	options  segment.RecoverOptions
	Point    *resume.Point // where reading began; nil means the start of segment First
	First    int           // index of the segment that holds the recovery point
	Segments []SegmentPlan // one plan per segment, from index First to the segment that ends the log
	overflow bool          // the next segment must be split before it can be read
	kept     int           // producer batches seen in all segments
}

// SegmentPlan is the result of the read-only pass over one segment.
type SegmentPlan struct {
	*segment.Plan
	Options   segment.RecoverOptions
	producers []producerstate.Batch
	tooMany   bool // too many producer batches to keep, so Producers reads them again
}

// maxPlannedBatches is the maximum number of producer batches that a Plan keeps in memory.
const maxPlannedBatches = 1 << 18

// Plan reads the segments up to the first damage. The log ends at that damage, because no later
// record was ever reported as durable. If the recovery point is unknown, only the last segment may be
// truncated, because each roll fsyncs the segment that it seals.
//
// One goroutine is enough, because memory bandwidth is the limit.
func (l *Log) Plan(segments []*segment.Segment) (*Plan, error) {
	first, known := l.firstToRecover(segments)
	p := &Plan{First: first, options: segment.RecoverOptions{MayOverflow: !l.Files.HasOwnState()}}
	if known {
		p.options.Durable, p.options.Resize = l.Files.OnDiskBelow(), l.Files.HasOwnState()
	}
	if known && !l.Files.Foreign() {
		p.Point = l.Files.Points.Find(segments[first:])
	}
	segments[len(segments)-1].Hooks().CheckGapsWith(l.Files.Misplaced)
	l.ForgetEpochs()
	for i := first; ; i++ {
		found, err := l.planSegment(p, segments[i])
		p.overflow = errors.Is(err, segment.ErrOffsetOverflow)
		if p.overflow {
			return p, nil
		}
		if err != nil {
			return nil, err
		}
		p.Segments = append(p.Segments, found)
		if ends, err := l.endsWith(segments, i, found.Recovery); ends || err != nil {
			return p, err
		}
	}
}

func (l *Log) planSegment(p *Plan, s *segment.Segment) (found SegmentPlan, err error) {
	var it record.Iterator
	found.Options = p.options
	found.Options.From = p.Point.Checkpoint(len(p.Segments))
	o := found.Options
	o.Visit = func(h record.Summary, load func() (record.Batch, error)) error {
		l.NoteEpoch(h.LeaderEpoch, h.BaseOffset, h.LastOffset)
		if h.ProducerID <= record.NoProducerID {
			return nil
		}
		p.kept++
		if p.kept > maxPlannedBatches {
			found.producers, found.tooMany = nil, true
			return nil
		}
		b, err := load()
		if err == nil {
			found.producers = append(found.producers, replay.Describe(b, &it))
		}
		return err
	}
	found.Plan, err = s.Hooks().Plan(o)
	return found, err
}

// endsWith reports whether the log ends with segment i, given the result r of reading that segment.
// seglog records each gap that it leaves, so any other gap means that the segment lost its tail.
// A broker, however, does leave gaps, when it compacts or acts as a follower.
func (l *Log) endsWith(segments []*segment.Segment, i int, r segment.Recovery) (bool, error) {
	s, later := segments[i], segments[i+1:]
	if len(later) > 0 {
		switch end, next := s.NextOffset(), later[0].Base(); {
		case end > next:
			return false, l.Overlap(s.Base(), end-1, next)
		case end == next: // no offsets are missing, so any truncated bytes were never part of the log
			return false, nil
		case r.Cut == 0 && (l.Files.Foreign() || next <= l.Files.GapsBelow):
			return false, nil
		case r.Zeros && l.isKnownGap(s.Base(), end, next): // an interrupted recovery may have left the zeros
			return false, nil
		}
	}
	if err := l.reaches(s, r); err != nil || r.Cut == 0 && len(later) == 0 {
		return true, err
	}
	return true, l.refuseCut(s, r, later)
}

// isKnownGap reports whether the offsets from `end` to `next`, after the segment `base`, are deleted or a recorded gap.
func (l *Log) isKnownGap(base, end, next int64) bool {
	s, listed := l.Files.Manifest().At(base)
	return next <= l.Files.State.LogStartOffset || listed && s.End == end && s.Next == next
}

// firstToRecover returns the index of the segment that holds the recovery point, and whether the
// recovery point is known.
func (l *Log) firstToRecover(segments []*segment.Segment) (first int, known bool) {
	if l.Files.State.RecoveryPoint >= logfiles.UnknownOffset {
		return len(segments) - 1, false
	}
	for i, s := range segments {
		if s.Base() <= l.Files.State.RecoveryPoint {
			first = i
		}
	}
	return first, true
}

// refuseCut returns an error if RefuseCut is set and ending the log with s would discard valid
// batches. The cause is the damage in r, or missing offsets after s.
func (l *Log) refuseCut(s *segment.Segment, r segment.Recovery, later []*segment.Segment) error {
	if !l.RefuseCut {
		return nil
	}
	for _, b := range later {
		size, err := b.Size()
		if err != nil {
			return err
		}
		r.Stranded = r.Stranded || size > 0
	}
	if !r.Stranded {
		return nil
	}
	if r.Reason == nil {
		r.Reason = &segment.CorruptionError{
			File: s.Name(), BaseOffset: s.Base(), Position: r.Bytes, FirstOffset: s.NextOffset(), LastOffset: later[0].Base() - 1,
			Err: fmt.Errorf("offsets up to %d are missing", later[0].Base()-1),
		}
	}
	return fmt.Errorf("recovery would truncate valid batches after the damage: %w", r.Reason)
}

// reaches returns an error if ending the log with s would give up records that were synced. A crash cannot cause
// that, because a truncation lowers the durable end before it removes data. Continuing would assign offsets twice.
// Offsets below the log start offset are not a loss.
func (l *Log) reaches(s *segment.Segment, r segment.Recovery) error {
	want, err := l.RequiredEnd(s, r)
	switch {
	case err != nil || max(s.NextOffset(), l.Files.State.LogStartOffset) >= want:
		return err
	case r.Cut > 0 && !r.Zeros:
		return &syncedDamage{r.Reason, l.MissingEnd(s.Name(), s.NextOffset(), want), want}
	}
	return l.MissingEnd(s.Name(), s.NextOffset(), want)
}

// RequiredEnd returns an offset that the log must reach, if its valid batches end in s as r says. It exceeds the durable
// end if the writer has left other evidence of a later batch.
func (l *Log) RequiredEnd(s *segment.Segment, r segment.Recovery) (int64, error) {
	synced := tailcheck.Synced{Start: l.Files.State.LogStartOffset, End: l.Files.State.DurableEnd}
	end := max(s.NextOffset(), synced.Start)
	want, err := l.tail(s, r, s.NextOffset()).RequiredEnd(synced, l.Files.WrittenEnd(), !l.Files.Foreign() || l.Files.NotedByFile())
	if err != nil || end < want {
		return want, err
	}
	if l.Files.IsPlain() {
		if lost, err := s.Hooks().FileLostEnd(r); lost || err != nil {
			return end + 1, err
		}
	}
	return want, nil
}

// syncedDamage is damage below the durable end. It also matches the error for a missing end, because the same
// remedies apply.
type syncedDamage struct {
	damage, missing error
	end             int64
}

func (e *syncedDamage) Error() string {
	return fmt.Sprintf("%v: the log was on disk up to offset %d, so this is no interrupted write", e.damage, e.end)
}

func (e *syncedDamage) Unwrap() []error { return []error{e.damage, e.missing} }

// tail describes what recovery would cut from s, whose valid batches end at the offset `end`.
func (l *Log) tail(s *segment.Segment, r segment.Recovery, end int64) tailcheck.Tail {
	return tailcheck.Tail{FS: l.Files.FS, Path: s.LogPath(), Position: r.Bytes, Size: r.Bytes + r.Cut, End: end, Zeros: r.Zeros}
}

// End returns the offset at which the plan ends the log. Call Prepare first.
func (p *Plan) End() int64 { return p.Segments[len(p.Segments)-1].NextOffset }

// LosesRecords reports whether the plan gives up batches that may have been acknowledged. Call Prepare first.
func (l *Log) LosesRecords(p *Plan, segments []*segment.Segment) (bool, error) {
	i := p.First + len(p.Segments) - 1
	last := p.Segments[len(p.Segments)-1]
	if last.Stranded || i+1 < len(segments) { // more than a tail is cut
		return true, nil
	}
	return l.tail(segments[i], last.Recovery, p.End()).LosesRecords(l.Files.Synced())
}
