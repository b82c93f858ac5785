// Package recovery reads a log after a crash, and mends it.
//
// It reads first, and changes afterwards. Plan checks the segments from the recovery point on, and
// refuses what a crash cannot have left. Only then are a torn tail cut, later segments set aside
// and indexes written.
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

	// The report of the open.
	Scanned *int
	Damaged *[]error
	NoteCut func(*segment.Segment, segment.Recovery)

	// The public errors.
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
	kept     int           // batches of producers in all of them
}

// SegmentPlan is what recovery has read of one segment.
type SegmentPlan struct {
	*segment.Plan
	Options   segment.RecoverOptions
	producers []producerstate.Batch
	tooMany   bool // to keep: they are read again
}

// maxPlannedBatches bounds the memory that a plan takes for batches of producers.
const maxPlannedBatches = 1 << 18

// Plan reads the segments up to the first damage, which ends the log: what lies after
// it was never promised. Without a recovery point only the last segment may be cut, since each
// roll syncs the sealed ones.
//
// One goroutine is enough: the speed of memory is the limit.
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
// seglog leaves no gap after the recovery point (see rollBehindGapLocked), so there a gap is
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

// firstToRecover is the index of the segment that holds the recovery point, and
// whether anybody knows that.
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

// refuseCut refuses to end the log with s, for what r says or because offsets are
// missing behind it, if that would cut off good batches and is asked for.
func (l *Log) refuseCut(s *segment.Segment, r segment.Recovery, behind []*segment.Segment) error {
	if !l.RefuseCut {
		return nil
	}
	for _, b := range behind {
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
			File: s.Name(), BaseOffset: s.Base(), Position: r.Bytes, FirstOffset: s.NextOffset(), LastOffset: behind[0].Base() - 1,
			Err: fmt.Errorf("offsets up to %d are missing", behind[0].Base()-1),
		}
	}
	return fmt.Errorf("good batches behind damage would be cut off: %w", r.Reason)
}

// reaches refuses a log that ends with s below what was durable: a segment is gone, or
// the file was cut short. Nothing that a crash leaves behind looks so, since truncation
// lowers what is expected before it cuts; going on would give offsets out twice. What
// lies below the log start is no loss. A single batch of which a part is left was told of
// as a cut.
func (l *Log) reaches(s *segment.Segment, r segment.Recovery) error {
	want := l.Files.State.DurableEnd
	if end := max(s.NextOffset(), r.Reach); end < want && l.Files.State.LogStartOffset < want {
		return l.MissingEnd(s.Name(), s.NextOffset(), want)
	}
	return nil
}
