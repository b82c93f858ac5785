package retention

import (
	"context"
	"iter"
	"math"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/segment"
)

// Segment describes one segment.
type Segment struct {
	Base   int64
	Next   int64 // the base offset of the next segment, or the log end offset
	Size   int64
	Active bool
}

// Log describes a log to the planner.
type Log struct {
	// Segments yields the segments from the oldest on. The planner may iterate more than once.
	Segments iter.Seq2[Segment, error]
	Start    int64 // the log start offset

	// In a Replicated log, segments with records at or above HighWatermark are kept, because other
	// replicas may still need them.
	Replicated    bool
	HighWatermark int64

	Holds *Holds // may be nil
	// Groups are the holds of the groups that the topic names. They count only if Holds is not nil.
	Groups []Info
	// Position returns how many bytes of a segment precede the batch with an offset, or the segment's size
	// if that is not known. It may cost I/O, and is needed only with Holds.
	Position func(s Segment, offset int64) int64

	// Newest returns the largest timestamp of a segment, or -1. ModTime returns the modification
	// time of its file. Both may cost I/O, so the planner calls them only if it needs the age. A lower
	// timestamp or a negative modification time means that the segment has no records, and so no age.
	Newest  func(Segment) (segment.TimestampOffset, error)
	ModTime func(Segment) (int64, error)
}

// Policy holds the limits of a log. A negative limit means no limit.
type Policy struct {
	Bytes int64         // retention.bytes
	Time  time.Duration // retention.ms
	// CapsTime makes the planner use the file's modification time if a segment's largest timestamp is
	// in the future.
	CapsTime bool
}

// Unlimited is the policy without limits. It removes only the segments below the log start offset.
var Unlimited = Policy{Bytes: -1, Time: -1}

// Reason says which rule removes a segment.
type Reason int

// The rules, in the order in which Kafka applies them (UnifiedLog.deleteOldSegments).
const (
	NoRule Reason = iota
	BelowStart
	BySize
	ByTime
)

// Plan lists the segments to remove.
type Plan struct {
	Segments []Segment // the oldest segments of the log
	Reason   Reason    // the rule that removes the last of these segments
	Start    int64     // the log start offset after their removal
	// HeldBy is set if the first remaining segment is kept by a timestamp more than an hour in the
	// future. It identifies the record with that timestamp.
	HeldBy *segment.TimestampOffset
}

// Plan returns the segments that the policy removes at the time `now`, given in milliseconds since
// the epoch. It stops at the first segment that must stay. If it cannot read a segment's size or age,
// it returns the plan up to that segment together with the error.
func (l Log) Plan(ctx context.Context, p Policy, now int64) (Plan, error) {
	plan, r := Plan{Start: l.Start}, rules{log: l, policy: p, now: now}
	var err error
	needless := true // so far, only segments without an age are chosen
	plan.Segments, err = l.Choose(ctx, func(s Segment) (bool, error) {
		v, err := r.apply(s)
		if err != nil || now <= v.deadline {
			plan.HeldBy = v.future
			return false, err
		}
		if v.reason != BelowStart {
			if _, kept, _ := l.keep(s, v.bytes); kept {
				return false, nil
			}
		}
		plan.Reason, needless = v.reason, needless && v.ageless
		return true, nil
	})
	if needless { // their removal would free nothing, and make the consumers at their offsets reset
		plan.Segments, plan.Reason = nil, NoRule
	}
	if n := len(plan.Segments); n > 0 {
		plan.Start = max(plan.Start, plan.Segments[n-1].Next)
	}
	return plan, err
}

// Choose returns the oldest segments for which the function `remove` returns true. It stops at the
// first segment for which `remove` returns false, and at any segment that must never be removed: an
// empty active segment, or a segment that is not fully replicated. On an error it returns the
// segments chosen so far, or no segments if ctx is done.
func (l Log) Choose(ctx context.Context, remove func(Segment) (bool, error)) (chosen []Segment, _ error) {
	for s, err := range l.Segments {
		if err := waiting.Err(ctx); err != nil {
			return nil, err
		}
		if err != nil || s.emptyActive() || l.unreplicated(s) {
			return chosen, err
		}
		if ok, err := remove(s); err != nil || !ok {
			return chosen, err
		}
		chosen = append(chosen, s)
	}
	return chosen, nil
}

func (s Segment) emptyActive() bool { return s.Active && s.Size == 0 }

// isEmptied reports whether s looks like a segment without records, given its largest timestamp. An erasure leaves
// only batch headers with the timestamp 0 in it. Release 0.9.0 left no timestamp, and a modification time that archives
// do not keep. A segment that is mistaken for one only waits for the next to expire.
func (s Segment) isEmptied(newest int64) bool {
	const header = 61
	return s.Size%header == 0 && (newest == 0 || (newest == -1 && s.Size <= header))
}

func (l Log) unreplicated(s Segment) bool { return l.Replicated && s.Next > l.HighWatermark }

// Deadlines that are not a point in time.
const (
	Immediately int64 = math.MinInt64
	Never       int64 = math.MaxInt64
)

// Outlook says when retention will remove a segment.
type Outlook struct {
	// Deadline is the last time, in milliseconds since the epoch, at which the segment is still
	// retained. It may also be Immediately or Never.
	Deadline int64
	// Unreplicated means that the deadline has passed, but the high watermark keeps the segment.
	Unreplicated bool
}

// Forecast returns the outlook of every segment, assuming that nothing more is appended. It ignores
// Holds, because readers keep advancing them.
func (l Log) Forecast(p Policy, now int64) (all []Outlook, _ error) {
	r, deadline := rules{log: l, policy: p, now: now}, Immediately
	leading := 0 // the number of first segments that have no age, and so go with the next one
	for s, err := range l.Segments {
		v := verdict{deadline: Never}
		if err == nil && !s.emptyActive() {
			v, err = r.apply(s)
		}
		if err != nil {
			return nil, err
		}
		deadline = max(deadline, v.deadline) // no segment is removed before an older segment
		all = append(all, Outlook{Deadline: deadline, Unreplicated: now > deadline && l.unreplicated(s)})
		if first := leading == len(all)-1; first && v.ageless {
			leading++
		} else if first {
			for i := range leading {
				all[i] = all[leading]
			}
		}
	}
	return all, nil
}

// rules applies a policy to the segments of a log, one at a time from the oldest on.
type rules struct {
	log    Log
	policy Policy
	now    int64

	measured bool
	bytes    int64 // total size of the segments not yet passed to apply; valid if `measured` is set
}

// verdict is the result of the rules for one segment, regardless of older segments.
type verdict struct {
	reason   Reason
	deadline int64                    // as in Outlook
	bytes    int64                    // the size of the log from this segment on
	ageless  bool                     // the segment has no records, so it keeps no later segment
	future   *segment.TimestampOffset // the largest timestamp, if over an hour in the future
}

func (r *rules) apply(s Segment) (verdict, error) {
	v, p := verdict{deadline: Never}, r.policy
	if !s.Active && s.Next <= r.log.Start {
		return verdict{reason: BelowStart, deadline: Immediately}, nil
	}
	timeless := p.Time < 0 || p.Time == math.MaxInt64
	if p.Bytes < 0 && timeless {
		return v, nil
	}
	if err := r.measureFrom(s); err != nil {
		return v, err
	}
	v.bytes, r.bytes = r.bytes, r.bytes-s.Size
	if p.Bytes >= 0 && r.bytes >= p.Bytes {
		v.reason, v.deadline = BySize, Immediately
		return v, nil
	}
	if timeless {
		return v, nil
	}
	newest, err := r.log.Newest(s)
	if err == nil && s.isEmptied(newest.Timestamp) {
		newest.Timestamp = -1
	} else if err == nil && (newest.Timestamp == -1 || (newest.Timestamp > r.now && p.CapsTime)) {
		newest.Timestamp, err = r.log.ModTime(s)
	}
	if err != nil {
		return v, err
	}
	if newest.Timestamp < 0 {
		v.reason, v.deadline, v.ageless = ByTime, Immediately, true
		return v, nil
	}
	if newest.Timestamp > r.now+time.Hour.Milliseconds() {
		v.future = &newest
	}
	v.reason, v.deadline = ByTime, min(newest.Timestamp, math.MaxInt64/2)+p.Time.Milliseconds()
	return v, nil
}

// measureFrom sums the sizes of the given segment and all later segments. Only the first call has an
// effect.
func (r *rules) measureFrom(first Segment) error {
	if r.measured {
		return nil
	}
	r.measured, r.bytes = true, first.Size
	for s, err := range r.log.Segments {
		if err != nil {
			return err
		}
		if s.Base > first.Base {
			r.bytes += s.Size
		}
	}
	return nil
}

// Removed is the message with which a log reports that it has deleted segments.
const Removed = "removed segments"
