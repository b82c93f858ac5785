package logfiles

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Split replaces a segment whose relative offsets overflow 32 bits, as brokers before 1.1 wrote
// them (KIP-263), with segments that hold the same batches byte for byte and have new indexes. It
// follows the steps of Kafka's LocalLog.splitOverflowedSegment, so CleanUpAfterCrash can handle a
// crash at any point. It returns the base offsets of the new segments.
func (d *Dir) Split(s *segment.Segment) ([]int64, error) {
	bases, damage, err := d.splitInto(s, layout.CleanedSuffix)
	if err != nil {
		return nil, fmt.Errorf("split segment %d: %w", s.Base(), err)
	}
	dispose := s.Remove
	if damage != nil {
		dispose = func() error { return d.SetAside(s) }
	}
	if err := d.Replace(bases, dispose); err != nil {
		return nil, fmt.Errorf("split segment %d: %w", s.Base(), err)
	}
	d.Findings.Split = append(d.Findings.Split, s.Base())
	return bases, nil
}

// splitInto copies the batches of s, up to the first damage if there is any, to
// new segments whose file names end in suffix. The first has the base offset of s,
// even if nothing fits it: files are replaced by their names, and a crash may leave
// those of s beside the new ones.
func (d *Dir) splitInto(s *segment.Segment, suffix string) (bases []int64, damage, err error) {
	if err := s.Acquire(); err != nil {
		return nil, nil, err
	}
	defer s.Release()
	out, err := d.createPart(s.Base(), suffix)
	if err != nil {
		return nil, nil, err
	}
	bases = []int64{s.Base()}
	aborted, err := abortedOf(s)
	if err != nil {
		return nil, nil, errors.Join(err, out.Retire())
	}
	var c segment.Scanner
	c.Reset(s, 0, s.View().Size)
	for {
		b, err := c.Checked()
		if errors.Is(err, segment.ErrCorrupt) {
			damage = err
			break
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && !out.Fits(b.LastOffset()) {
			first := firstOffset(b, out.NextOffset())
			if err = finish(out, aborted, first); err == nil {
				out, err = d.createPart(first, suffix)
				bases = append(bases, first)
			}
		}
		if err != nil {
			return nil, nil, err
		}
		if err := out.Append(SetOf(b)); err != nil {
			return nil, nil, errors.Join(err, out.Retire())
		}
		c.Advance()
	}
	return bases, damage, finish(out, aborted, math.MaxInt64)
}

// firstOffset is the offset of the first record of b, which is at least next. The header of
// an old-format wrapper has only the last offset. If the wrapper cannot be decompressed, the
// result is the lowest base offset of a segment that can hold it.
func firstOffset(b record.Batch, next int64) int64 {
	lowest := max(next, b.LastOffset()-math.MaxInt32)
	if first, err := b.FirstOffset(nil); err == nil {
		return max(first, lowest)
	}
	return lowest
}

func (d *Dir) createPart(base int64, suffix string) (*segment.Segment, error) {
	o := d.SegmentOptions()
	o.Suffix = suffix
	return segment.Create(d.Path, base, o)
}

// SetOf describes one batch for appending it to a segment.
func SetOf(b record.Batch) segment.Set {
	return segment.Set{
		Bytes: b.Bytes(), LastOffset: b.LastOffset(),
		MaxTimestamp: b.MaxTimestamp(), OffsetOfMaxTimestamp: b.LastOffset(),
	}
}

// abortedList holds a segment's aborted transactions. lost means that they are unknown.
type abortedList struct {
	txns []segment.AbortedTxn
	lost bool
}

func abortedOf(s *segment.Segment) (abortedList, error) {
	txns, _, err := s.Aborted(nil, 0, math.MaxInt64)
	if errors.Is(err, segment.ErrUnlisted) {
		return abortedList{lost: true}, nil
	}
	return abortedList{txns: txns}, err
}

// finish fsyncs and closes a new segment that ends below upper. Its transaction index gets the
// aborted transactions whose markers it holds. A lost list stays lost, and is rebuilt from the log
// on demand.
func finish(s *segment.Segment, aborted abortedList, upper int64) error {
	if aborted.lost {
		return errors.Join(s.Sync(), s.Retire(), s.ForgetAborted())
	}
	for _, t := range aborted.txns {
		if t.LastOffset >= s.Base() && t.LastOffset < upper {
			if err := s.NoteAborted(t); err != nil {
				return errors.Join(err, s.Retire())
			}
		}
	}
	return errors.Join(s.Sync(), s.SyncAborted(), s.Retire())
}
