package removal

import (
	"errors"
	"fmt"
	"io"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file decides what a new end does to the files of an open log. It changes nothing.

// Plan is a new end that is not committed yet.
type Plan struct {
	manifest.NewEnd
	// Kept has the records that stay of a batch that is split. Next is the offset after that whole batch, or else Offset.
	Kept record.Batch
	Next int64

	removedFrom int64                                  // no record below it is removed
	rewind      func() (r rewound.Rewind, needed bool) // nil if the coordinators need not know
}

func newPlan(offset int64, flags manifest.EndFlags) *Plan {
	return &Plan{NewEnd: manifest.NewEnd{ID: rewound.NewID(), Offset: offset, Base: offset, End: offset, Flags: flags}, Next: offset}
}

// PlanRoll plans a new segment at an offset above the end of the active one.
func PlanRoll(active *segment.Segment, offset int64) *Plan {
	p := newPlan(offset, 0)
	p.Base, p.Position, p.End = active.Base(), active.End(), active.NextOffset()
	return p
}

// PlanEmptying plans the removal of all records from a log that then starts at the offset.
func PlanEmptying(offset int64) *Plan { return newPlan(offset, manifest.Truncates|manifest.Empties) }

// Truncation is a request to remove the records from Offset on.
type Truncation struct {
	Offset int64
	// Force allows the removal of a whole batch that has committed records below Offset.
	Force bool

	Start, HighWatermark int64
	// Joined is checkpoint.State.Joined.
	Joined int64
	// Replicated covers the batches that were copied from another log since the open.
	Replicated segment.OffsetRange
	Decode     record.DecodeOptions
}

// PlanTruncation plans a truncation in the acquired segment s, which has the offset.
func (f Files) PlanTruncation(s *segment.Segment, t Truncation) (*Plan, error) {
	p := newPlan(t.Offset, manifest.Truncates)
	p.Base, p.removedFrom = s.Base(), t.Offset
	var c segment.Scanner
	var b record.Batch
	switch err := s.SeekOffset(&c, t.Offset); {
	case errors.Is(err, io.EOF):
		p.Position = s.View().Size
	case err != nil:
		return nil, err
	default:
		p.Position = c.Position()
		if b, err = t.batchAround(&c); err != nil {
			return nil, err
		}
	}
	if b.Size() > 0 {
		reason := t.whyWhole(b)
		if reason == "" {
			return p, f.planSplit(p, s, b)
		}
		if err := t.refuseCommitted(b, reason); err != nil {
			return nil, err
		}
	}
	p.End = endBelow(s, t.Offset)
	if p.HasGap() && !isGapBelow(s, t.Offset) {
		p.removedFrom = p.End
	}
	return p, nil
}

func (f Files) planSplit(p *Plan, s *segment.Segment, b record.Batch) error {
	kept, err := f.Slice(b, b.BaseOffset(), p.Offset)
	if err != nil {
		return fmt.Errorf("split the batch at that offset: %w", lookup.Damaged(s, p.Position, b, err))
	}
	p.Kept, p.Next = kept, b.NextOffset()
	p.Flags |= manifest.Splits
	return nil
}

// batchAround returns the current batch of c if it may have readable records on both sides of the offset. It ignores a
// damaged batch, since none of its records can be kept.
func (t Truncation) batchAround(c *segment.Scanner) (b record.Batch, _ error) {
	if t.Offset <= t.Start {
		return b, nil
	}
	h, err := c.Header()
	// The header of an old-format wrapper has only its last offset.
	if err == nil && (h.BaseOffset < t.Offset || h.Magic != record.MagicV2) {
		b, err = c.Checked()
	}
	if errors.Is(err, io.EOF) || errors.Is(err, segment.ErrCorrupt) {
		return record.Batch{}, nil
	}
	return b, err
}

// whyWhole returns the reason why b cannot be split, or "" if it can be split.
func (t Truncation) whyWhole(b record.Batch) string {
	switch {
	case b.Magic() != record.MagicV2:
		return "it has an old format"
	case t.Offset < t.Joined: // producers never retry a batch that has been packed
		return ""
	case b.ProducerID() >= 0:
		return "its producer may send it again"
	case b.BaseOffset() >= t.Replicated.First && b.BaseOffset() < t.Replicated.Next:
		return "it was replicated from another log, or lies between such batches"
	}
	return ""
}

// refuseCommitted returns an error if the removal of the whole batch would take a committed record below the offset.
func (t Truncation) refuseCommitted(b record.Batch, reason string) error {
	if t.Force {
		return nil
	}
	it := record.NewIterator(t.Decode)
	defer it.Close()
	first, err := b.FirstOffset(it)
	if err != nil {
		return err
	}
	for r, err := range b.Records(it) {
		if err != nil {
			return err
		}
		if r.Offset >= t.Start && r.Offset < min(t.Offset, t.HighWatermark) {
			return fmt.Errorf("the batch of offsets %d to %d cannot be split, since %s, and its offset %d is %w",
				first, b.LastOffset(), reason, r.Offset, fault.ErrCommitted)
		}
	}
	return nil
}

// endBelow returns the offset after the last batch that ends below `offset`. For a segment that cannot be read, the
// result is too low.
func endBelow(s *segment.Segment, offset int64) (end int64) {
	end = s.Base()
	if offset == end {
		return end
	}
	if b, err := batchAt(s, offset-1); err == nil && b.NextOffset() == offset {
		return offset
	}
	_ = s.Headers(func(b record.Summary) {
		if b.LastOffset < offset {
			end = b.LastOffset + 1
		}
	})
	return end
}

// isGapBelow reports whether the segment is known to have no batch with the offset before `offset`.
func isGapBelow(s *segment.Segment, offset int64) bool {
	b, err := batchAt(s, offset-1)
	return errors.Is(err, io.EOF) || err == nil && b.BaseOffset() >= offset
}

// batchAt returns the first batch that ends at or after an offset.
func batchAt(s *segment.Segment, offset int64) (record.Batch, error) {
	var c segment.Scanner
	if err := s.SeekOffset(&c, offset); err != nil {
		return record.Batch{}, err
	}
	return c.Checked()
}
