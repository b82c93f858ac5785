package seglog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// reindex scans sealed segments of which nobody says that they were synced, and
// makes their indexes anew. Damage in them is left where it is, and what does not
// fit one segment is split. It returns what the segments are then.
func (l *Log) reindex(segments []*segment.Segment) ([]*segment.Segment, error) {
	for i := 0; i < len(segments)-1; i++ {
		markers := false
		visit := func(_ int64, b record.Batch) error {
			markers = markers || b.IsControl() && b.IsTransactional()
			return nil
		}
		lost, err := l.noteLostEnd(segments, i)
		if err != nil {
			return nil, err
		}
		// Indexes that prove a loss stay, so that readers are told.
		r, err := segments[i].Reindex(segment.ReindexOptions{DryRun: lost, OverflowBelow: segments[i+1].Base(), Visit: visit})
		if errors.Is(err, segment.ErrOffsetOverflow) {
			if segments, err = l.splitOne(segments, i); err != nil {
				return nil, err
			}
			i-- // the first part is still to be scanned
			continue
		}
		if vfs.IsNoSpace(err) { // for new ones, and nobody vouches for the old
			if err = segments[i].Unindex(); err == nil {
				r, err = segments[i].Reindex(segment.ReindexOptions{DryRun: true, Visit: visit})
			}
		}
		if err != nil {
			return nil, err
		}
		if err := segments[i].ForgetAborted(); err != nil {
			return nil, err
		}
		if markers {
			l.unlisted = append(l.unlisted, segments[i])
		}
		l.recovery.Scanned++
		switch {
		case r.Zeros && joined(segments, i): // room of a process that was killed after a roll
			if err := segments[i].CutZeros(r.Bytes); err != nil {
				return nil, err
			}
			l.recovery.Cut = append(l.recovery.Cut, cutOf(segments[i], r))
		case r.Reason != nil:
			l.recovery.Damaged = append(l.recovery.Damaged, r.Reason)
		}
	}
	return segments, nil
}

// splitOne splits segment i, whose offsets do not fit, and returns what the segments
// are then.
func (l *Log) splitOne(segments []*segment.Segment, i int) ([]*segment.Segment, error) {
	bases, err := l.files.Split(segment.Open(l.files.Path, segments[i].Base(), l.segmentOptions()))
	if err != nil {
		return nil, err
	}
	if err := segments[i].Retire(); err != nil {
		return nil, err
	}
	parts := make([]*segment.Segment, len(bases))
	for j, base := range bases {
		parts[j] = segment.Open(l.files.Path, base, l.segmentOptions())
	}
	segments = slices.Replace(slices.Clone(segments), i, i+1, parts...)
	l.set.Store(segmentset.New(segments))
	// A part begins with its first batch, wherever the one before ends. The state is
	// written when all is well: see publishRecovered.
	l.files.State.Lock()
	defer l.files.State.Unlock()
	l.files.State.KnownGaps = max(l.files.State.KnownGaps, bases[len(bases)-1])
	return segments, nil
}

// noteLostEnd reports whether the indexes of sealed segment i prove that it has lost its last
// batches, and lists their offsets as missing.
func (l *Log) noteLostEnd(segments []*segment.Segment, i int) (bool, error) {
	upper := segments[i+1].Base()
	first, lost, err := segments[i].LostEnd(upper)
	if lost {
		l.files.NoteMissing(OffsetRange{First: first, Next: upper})
	}
	return lost, err
}

// overlapped looks whether sealed segments, which were just read, have offsets of those
// behind them. What is found is told, and left as it is. But if they have offsets that
// an append would give out again the log stays shut.
func (l *Log) overlapped(segments []*segment.Segment) error {
	active := segments[len(segments)-1]
	for i, s := range segments[:len(segments)-1] {
		next := segments[i+1]
		if s.NextOffset() <= next.Base() {
			continue
		}
		last, damage, err := lastOf(s, next.Base())
		switch {
		case err != nil:
			return err
		case last >= active.Base():
			return &OverlapError{Segment: s.Base(), LastOffset: last, Next: next.Base()}
		case last >= next.Base():
			damage = &OverlapError{Segment: s.Base(), LastOffset: last, Next: next.Base()}
		}
		if damage != nil {
			l.recovery.Damaged = append(l.recovery.Damaged, damage)
		}
	}
	return nil
}

// lastOf is the last offset of a segment, which should lie below upper. A single batch
// above, for which there was room below, is one whose base offset is wrong: it does not
// count, and is returned as damage.
func lastOf(s *segment.Segment, upper int64) (last int64, moved, err error) {
	if err := s.Acquire(); err != nil {
		return 0, nil, err
	}
	defer s.Release()
	below, above := s.Base()-1, 0
	last = below
	err = s.Headers(func(h record.Summary) {
		if last = h.LastOffset; last < upper {
			below = last
			return
		}
		if above++; above == 1 && upper-below > h.LastOffset-h.BaseOffset+1 {
			moved = &CorruptionError{
				File: s.Name(), BaseOffset: s.Base(), Position: s.View().Size - int64(h.Size), Length: int64(h.Size), // it is the last one
				FirstOffset: h.BaseOffset, LastOffset: h.LastOffset,
				Err: fmt.Errorf("offsets up to %d, want them below %d", h.LastOffset, upper),
			}
		}
	})
	if moved != nil && above == 1 {
		return below, moved, err
	}
	return last, nil, err
}
