package seglog

import (
	"errors"
	"fmt"
	"io"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// judgeCutLocked reports whether a batch must be split before the log is truncated to offset. It
// returns an error if the truncation is not allowed.
func (l *Log) judgeCutLocked(offset int64, force bool) (split bool, err error) {
	start, watermark := l.logStart(), l.HighWatermark()
	switch {
	case offset >= l.end.Load():
		return false, nil
	case l.opts.Replicated && !force && offset < watermark:
		return false, fmt.Errorf("%w, which is %d", ErrCommitted, watermark)
	case offset <= start:
		return false, nil
	}
	if err := l.view.Load().refuseOffloaded(offset); err != nil {
		return false, err
	}
	s := l.set().Floor(offset)
	if err := l.acquireHere(s); err != nil {
		return false, err
	}
	defer s.Release()
	b, inside, err := batchAround(s, offset)
	if !inside {
		return false, err
	}
	whose := l.whyWholeLocked(b, offset)
	if whose == "" || force {
		return whose == "", nil
	}
	it := record.NewIterator(record.DecodeOptions{MaxDecompressed: l.settings().MaxDecompressedBytes})
	defer it.Close()
	first, err := b.FirstOffset(it)
	if err != nil {
		return false, err
	}
	for r, err := range b.Records(it) {
		if err != nil {
			return false, err
		}
		if r.Offset >= start && r.Offset < min(offset, watermark) {
			return false, fmt.Errorf("the batch of offsets %d to %d cannot be split, since %s, and its offset %d is %w",
				first, b.LastOffset(), whose, r.Offset, ErrCommitted)
		}
	}
	return false, nil
}

// batchAround returns the batch of s that may have offsets on both sides of offset. It ignores a
// damaged batch, since none of its records can be kept.
func batchAround(s *segment.Segment, offset int64) (b record.Batch, found bool, err error) {
	var c segment.Scanner
	var h record.Summary
	if err = s.SeekOffset(&c, offset); err == nil {
		h, err = c.Header()
	}
	// The header of an old-format wrapper has only its last offset.
	if found = err == nil && (h.BaseOffset < offset || h.Magic != record.MagicV2); found {
		b, err = c.Checked()
	}
	if err == io.EOF || errors.Is(err, ErrCorrupt) {
		return b, false, nil
	}
	return b, found && err == nil, err
}

// whyWholeLocked returns the reason why b cannot be split at offset, or "" if it can be split.
func (l *Log) whyWholeLocked(b record.Batch, offset int64) string {
	switch copied := l.append.replicated; {
	case b.Magic() != record.MagicV2:
		return "it has an old format"
	case offset < l.files.StateNow().Joined: // producers never retry a batch that has been packed
		return ""
	case b.ProducerID() >= 0:
		return "its producer may send it again"
	case b.BaseOffset() >= copied.First && b.BaseOffset() < copied.Next:
		return "it was replicated from another log"
	}
	return ""
}
