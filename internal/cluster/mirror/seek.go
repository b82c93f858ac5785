package mirror

import (
	"context"

	"github.com/seglog/seglog"
)

// Seeker is the argument of the functions Options.From and Options.To. It lets them look up offsets in a
// source log.
type Seeker interface {
	Offsets() seglog.Offsets
	OffsetForTime(timestamp int64) (seglog.TimestampOffset, bool, error)
}

type seeker struct {
	ctx context.Context
	*partition
}

func (s seeker) Offsets() seglog.Offsets {
	return seglog.Offsets{Start: s.bounds.Start, Durable: s.bounds.End, End: s.bounds.End}
}

// OffsetForTime finds the first record at or after a timestamp. It skips transaction markers, because a
// marker's timestamp is the time of the commit. The records around the marker may have much older timestamps,
// so a match on the marker could give an offset that is far too low.
func (s seeker) OffsetForTime(timestamp int64) (at seglog.TimestampOffset, found bool, err error) {
	if at, found, err = s.log.OffsetForTime(s.ctx, timestamp); err != nil || !found {
		return at, false, err
	}
	for b, err := range s.log.Batches(s.ctx, at.Offset, s.bounds.End, false) {
		if err != nil {
			return at, false, err
		}
		if b.IsControl() || b.MaxTimestamp() < timestamp {
			continue
		}
		for r, err := range b.Records(nil) {
			if err != nil {
				return at, false, err
			} else if r.Offset >= at.Offset && r.Timestamp >= timestamp {
				return seglog.TimestampOffset{Offset: r.Offset, Timestamp: r.Timestamp}, true, nil
			}
		}
	}
	return at, false, nil
}

// seek calls the function `find`, which is Options.From or Options.To, and clamps the result to the bounds of
// the log. If `find` is nil, seek returns the log start.
func (c *Copier) seek(ctx context.Context, p *partition, find func(Seeker) (int64, error)) (int64, error) {
	if find == nil {
		return p.bounds.Start, nil
	}
	offset, err := find(seeker{ctx, p})
	if err != nil {
		return -1, err
	}
	return max(p.bounds.Start, min(offset, p.bounds.End)), nil
}
