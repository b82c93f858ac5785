package rewrite

import (
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/segment"
)

// This file deals with timestamps in the future. They do not postpone a compaction that is due by age. One that keeps a
// segment younger than the minimum compaction lag is reported.

// futureSlack is how far ahead a timestamp may be without a report. Kafka's default lets a producer's clock be so fast.
const futureSlack = time.Hour

// begunAt takes the place of a first timestamp that is in the future. A segment that had records before the open is of
// unknown age, and counts as older than the lag, because frequent restarts would otherwise postpone its compaction.
func (w *Rewriter) begunAt(s *segment.Segment, now time.Time, lag time.Duration) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.Base() < w.idle.openedEnd {
		return now.Add(-lag - time.Millisecond)
	}
	return s.Created()
}

// stall is the record that was last reported, if it still blocks compaction.
type stall struct {
	by       segment.TimestampOffset
	reported time.Time // zero if nothing blocks compaction
}

// reportStall examines the first segment that may not be cleaned. It repeats its report before health would drop it.
func (w *Rewriter) reportStall(choice compaction.Choice, now time.Time) {
	by, blocked := w.futureRecordAt(choice.FirstUncleanable, now)
	w.mu.Lock()
	due := blocked && (by != w.stall.by || now.Sub(w.stall.reported) >= condition.Renewal)
	if due {
		w.stall = stall{by, now}
	} else if !blocked {
		w.stall = stall{}
	}
	w.mu.Unlock()
	if due {
		until := time.UnixMilli(by.Timestamp).Add(w.log.Settings().MinLag)
		condition.BlockedCompaction(w.log.Logger(), w.files.Path, w.isStalled, choice.FirstUncleanable, by.Offset, until)
	}
}

// futureRecordAt ignores errors, because the cleaner has just read the same timestamps.
func (w *Rewriter) futureRecordAt(base int64, now time.Time) (newest segment.TimestampOffset, found bool) {
	if w.log.Settings().MinLag <= 0 {
		return newest, false
	}
	s := w.log.Look().Set.Floor(base)
	if s == nil || w.log.Acquire(s) != nil {
		return newest, false
	}
	defer s.Release()
	newest, err := lookup.Newest(s)
	return newest, err == nil && newest.Timestamp > now.Add(futureSlack).UnixMilli()
}

func (w *Rewriter) isStalled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.stall.reported.IsZero() && w.life.Err() == nil
}
