// Package retention decides which of a log's oldest segments may be removed. It removes none.
package retention

import (
	"cmp"
	"context"
	"time"

	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/segment"
)

// Rule decides whether a segment goes. next is the segment after it, or nil. A Rule is asked
// from the oldest segment on, until it keeps one.
type Rule func(s, next *segment.Segment) (bool, error)

// Choose returns the oldest segments that rule gives up, and their sizes. An empty active
// segment always stays.
func Choose(ctx context.Context, set *segmentset.Set, rule Rule) (gone []*segment.Segment, sizes []int64, err error) {
	for s := range set.Ascending() {
		size, err := s.Size()
		if err := cmp.Or(waiting.Err(ctx), err); err != nil {
			return nil, nil, err
		}
		if s == set.Active && size == 0 {
			break
		}
		if goes, err := rule(s, set.After(s.Base())); err != nil {
			return nil, nil, err
		} else if !goes {
			break
		}
		gone, sizes = append(gone, s), append(sizes, size)
	}
	return gone, sizes, nil
}

// InExcess gives up whole segments of at most excess bytes together.
func InExcess(excess int64) Rule {
	return func(s, _ *segment.Segment) (bool, error) {
		size, err := s.Size()
		if err != nil || excess-size < 0 {
			return false, err
		}
		excess -= size
		return true, nil
	}
}

// Age gives up segments whose newest record is older than Limit.
type Age struct {
	Now   int64 // in milliseconds since the epoch
	Limit time.Duration
	// CapsTime uses the file's time in place of a timestamp in the future.
	CapsTime bool
	// Acquire is Segment.Acquire, within the log's limit of open files.
	Acquire func(*segment.Segment) error
	// HeldBy is set when a timestamp more than an hour ahead keeps a segment.
	HeldBy *segment.TimestampOffset
}

// Expired is the Rule.
func (a *Age) Expired(s, _ *segment.Segment) (bool, error) {
	newest, err := a.newest(s)
	if err == nil && (newest.Timestamp < 0 || newest.Timestamp > a.Now && a.CapsTime) {
		newest.Timestamp, err = s.ModTime()
	}
	if err != nil || a.Now-newest.Timestamp > a.Limit.Milliseconds() {
		return err == nil, err
	}
	if newest.Timestamp > a.Now+time.Hour.Milliseconds() {
		a.HeldBy = &newest
	}
	return false, nil
}

func (a *Age) newest(s *segment.Segment) (segment.TimestampOffset, error) {
	if newest, known := s.KnownNewest(); known {
		return newest, nil
	}
	if err := a.Acquire(s); err != nil {
		return segment.TimestampOffset{}, err
	}
	defer s.Release()
	return s.LargestTimestamp(new(segment.Scanner))
}
