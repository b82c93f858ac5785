package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// planFree chooses the oldest segments of all logs until they add up to --free.
func (o *trimOptions) planFree(ctx context.Context, s *selection) ([]trimmed, error) {
	type candidate struct {
		plan    int
		segment seglog.SegmentInfo
		newest  int64 // of this segment and those before it, which must go first
	}
	var plans []trimmed
	var candidates []candidate
	s.logs = slices.DeleteFunc(s.logs, func(t target) bool { return !o.mayFree(t) })
	err := s.each(ctx, func(t target, log *seglog.Log) error {
		segments, err := log.Segments()
		if err != nil {
			return err
		}
		plans = append(plans, trimmed{target: t, end: log.Offsets().End})
		newest := int64(0)
		for _, segment := range segments {
			if segment.Active && segment.Size == 0 {
				break
			}
			if segment.MaxTimestamp > o.app.Now().UnixMilli() {
				segment.MaxTimestamp = record.NoTimestamp // a wrong clock: go by the file
			}
			at, err := o.app.segmentTime(t.path, segment)
			if err != nil {
				return err
			}
			newest = max(newest, at)
			candidates = append(candidates, candidate{len(plans) - 1, segment, newest})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.newest, b.newest) })
	freed := int64(0)
	for _, c := range candidates {
		if freed >= o.free {
			break
		}
		p := &plans[c.plan]
		p.segments, p.start, p.changes = append(p.segments, c.segment), c.segment.NextOffset, true
		freed += c.segment.Size
	}
	if freed < o.free {
		reason := fmt.Sprintf("only %s can be freed, by deleting every record of the topics with the policy delete", sizeText(freed))
		err = o.refuse(o.app, reason, "a smaller --free; logtool top "+s.String()+" shows what takes the space")
	}
	return slices.DeleteFunc(plans, func(p trimmed) bool { return !p.changes }), err
}

// mayFree reports whether --free may delete from a log. Where the policy is unknown, the
// user vouches for a topic by naming it.
func (o *trimOptions) mayFree(t target) bool {
	settings := t.settings()
	if t.internal() || settings.CleanupPolicy != seglog.CleanupDelete {
		return false
	}
	if !settings.policyKnown && t.swept && len(o.topics) == 0 {
		o.app.warnOnce("%s is left alone because its cleanup.policy is unknown: name it with --topic, or give --metadata-dir", t.Topic)
		return false
	}
	if err := o.checkEnd(t); err != nil {
		o.app.Warnf("left alone: %v", err)
		return false
	}
	return true
}

// deleteSegments frees sealed segments first, since a new segment needs a little space.
func deleteSegments(log *seglog.Log, plan trimmed) error {
	if err := log.DeleteBefore(plan.start); err != nil || !plan.segments[len(plan.segments)-1].Active {
		return err
	}
	if _, err := log.Roll(); err != nil {
		return err
	}
	return log.DeleteBefore(plan.start)
}
