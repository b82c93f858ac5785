// Package recovery reads a log after a crash, and repairs it.
//
// It reads before it changes anything. Plan checks the segments from the recovery point on, and
// rejects damage that a crash cannot explain. Only then does recovery truncate a torn tail, set
// later segments aside and write indexes.
package recovery

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/replay"
	"github.com/seglog/seglog/internal/resume"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log is what recovery needs of the log that is being opened.
type Log struct {
	Files     *logfiles.Dir
	RefuseCut bool
	// Publish gets the segments when they have changed.
	Publish func([]*segment.Segment)
	// NoteEpoch gets every batch that is read, and collects in Epochs.
	NoteEpoch func(epoch int32, first, last int64)
	Epochs    *leaderepoch.Collector

	// These fill in the recovery report of Open.
	Scanned *int
	Damaged *[]error
	NoteCut func(*segment.Segment, segment.Recovery)

	// These construct the public errors.
	Overlap    func(base, lastOffset, next int64) error
	MissingEnd func(file string, end, want int64) error
}

// Plan is what recovery has read.
type Plan struct {
	options  segment.RecoverOptions
	Point    *resume.Point // where reading began; nil for the start of the first segment
	First    int           // the segment that holds the recovery point
	Segments []SegmentPlan // from First on; the log ends with the last of them
	overflow bool          // the segment after them has to be split before it can be read
	kept     int           // producer batches seen in all segments
}

// SegmentPlan is what recovery has read of one segment.
type SegmentPlan struct {
	*segment.Plan
	Options   segment.RecoverOptions
	producers []producerstate.Batch
	tooMany   bool // too many producer batches to keep, so Producers reads them again
}

// maxPlannedBatches bounds the memory that a plan takes for batches of producers.
const maxPlannedBatches = 1 << 18

// Plan reads the segments up to the first damage, which ends the log: nothing after it was reported
// as durable. Without a recovery point only the last segment may be cut, since each roll fsyncs the
// sealed ones.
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
	*l.Epochs = leaderepoch.Collector{}
	for i := first; ; i++ {
		found, err := l.planSegment(p, segments[i])
		if p.overflow = errors.Is(err, segment.ErrOffsetOverflow); p.overflow {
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
	found.Options.From = p.Point.Mark(len(p.Segments))
	o := found.Options
	o.Visit = func(h record.Summary, load func() (record.Batch, error)) error {
		l.NoteEpoch(h.LeaderEpoch, h.BaseOffset, h.LastOffset)
		if h.ProducerID <= record.NoProducerID {
			return nil
		}
		if p.kept++; p.kept > maxPlannedBatches {
			found.producers, found.tooMany = nil, true
			return nil
		}
		b, err := load()
		if err == nil {
			found.producers = append(found.producers, replay.Describe(b, &it))
		}
		return err
	}
	found.Plan, err = s.Plan(o)
	return found, err
}

// endsWith reports whether the log ends with segment i, which was read with the result r.
// seglog leaves no gap after the recovery point (see rollAfterGapLocked), so there a gap is
// a lost tail. A broker does leave gaps, as a cleaner or as a follower.
func (l *Log) endsWith(segments []*segment.Segment, i int, r segment.Recovery) (bool, error) {
	s, later := segments[i], segments[i+1:]
	if len(later) > 0 {
		switch end, next := s.NextOffset(), later[0].Base(); {
		case end > next:
			return false, l.Overlap(s.Base(), end-1, next)
		case end == next: // what is cut off was never part of the log
			return false, nil
		case l.Files.Foreign() || next <= l.Files.GapsBelow:
			if r.Cut == 0 {
				return false, nil
			}
			return true, l.refuseCut(s, r, later)
		}
	}
	if err := l.reaches(s, r); err != nil || r.Cut == 0 && len(later) == 0 {
		return true, err
	}
	return true, l.refuseCut(s, r, later)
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

// reaches rejects a log that ends with s below its durable end, which means that a segment is
// missing or a file was shortened. A crash cannot cause that, because truncation lowers DurableEnd
// before it cuts. Continuing would assign offsets twice. Offsets below the log start are no loss. A
// single partial batch has already been reported as a cut.
func (l *Log) reaches(s *segment.Segment, r segment.Recovery) error {
	want := l.Files.State.DurableEnd
	if end := max(s.NextOffset(), r.Reach); end < want && l.Files.State.LogStartOffset < want {
		return l.MissingEnd(s.Name(), s.NextOffset(), want)
	}
	return nil
}
