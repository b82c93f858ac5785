package tiering

import (
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// applyLocalRetention offloads the segments that exceed the local limits. It first asks the store whether
// it still has their objects, because the upload may have been long ago.
func (t *Tierer) applyLocalRetention(ctx context.Context) error {
	var copies []*tier.Segment
	var local int64
	planErr := t.Log.Maintaining(func(*reading.View) (err error) {
		copies, local, err = t.planOffload(ctx)
		return err
	})
	if len(copies) == 0 {
		return planErr
	}
	lost, err := t.Log.Shipper().FindLost(ctx, copies)
	if err != nil {
		return err
	}
	return errors.Join(planErr, t.Log.Maintaining(func(v *reading.View) error {
		if slices.ContainsFunc(copies, func(r *tier.Segment) bool { return !v.Remote.Has(r) }) || local <= v.LocalStart() || t.Log.IsErasing() {
			t.asked.Store(true) // retention, a truncation or an erasure has changed the log, so plan again
			return nil
		}
		if lost == nil {
			return t.Log.OffloadBelow(local)
		}
		condition.StoreProblem.Warn(t.Log.Logger(), "the store has lost a tiered segment; it is uploaded again", "object", lost.Key)
		return t.Log.SaveRemote(v.Remote.Below(max(v.Set.Floor(max(lost.BaseOffset, v.LocalStart())).Base(), v.LocalStart())))
	}))
}

// planOffload returns the remote copies of the segments that local retention may remove, and the local
// start after their removal. A copy counts only if the store's history has recorded it.
func (t *Tierer) planOffload(ctx context.Context) (copies []*tier.Segment, local int64, err error) {
	if err := t.Log.RemoveOffloaded(); err != nil { // a crash or a failure has left local copies
		return nil, 0, err
	}
	v := t.Log.View()
	past, err := t.Log.PastLocalRetention(ctx)
	recorded, local := t.recorded.Load(), v.LocalStart()
	from := local
	for _, s := range past {
		more := slices.Collect(v.Remote.Between(from, s.Next))
		switch {
		case s.Next <= from:
		case s.Active, s.Size > 0 && !v.Remote.Covers(from, s.Next), slices.ContainsFunc(more, func(r *tier.Segment) bool { return !recorded.Has(r) }):
			return copies, local, err
		case s.Size == 0 && len(more) == 0: // it goes with the next segment, or only the state would explain the gap between the tiers
			from = s.Next
		default:
			copies, from, local = append(copies, more...), s.Next, s.Next
		}
	}
	return copies, local, err
}

// BothTiers describes the offloaded segments and then the local segments to the retention planner.
func BothTiers(v *reading.View, local retention.Log) retention.Log {
	if !v.Offloads() {
		return local
	}
	remoteOf := func(s retention.Segment) *tier.Segment {
		for r := range v.Remote.Between(s.Base, v.LocalStart()) {
			return r
		}
		return nil
	}
	all := local
	all.Start = v.Start
	all.Segments = func(yield func(retention.Segment, error) bool) {
		for r := range v.Offloaded(v.Start) {
			if !yield(retention.Segment{Base: r.BaseOffset, Next: r.Next, Size: r.Size}, nil) {
				return
			}
		}
		for s, err := range local.Segments {
			if (s.Active || s.Next > v.LocalStart()) && !yield(s, err) {
				return
			}
		}
	}
	all.Newest = func(s retention.Segment) (segment.TimestampOffset, error) {
		if r := remoteOf(s); r != nil {
			return segment.TimestampOffset{Timestamp: r.MaxTimestamp, Offset: r.LastOffset}, nil
		}
		return local.Newest(s)
	}
	all.ModTime = func(s retention.Segment) (int64, error) {
		if r := remoteOf(s); r != nil {
			return r.Modified, nil
		}
		return local.ModTime(s)
	}
	return all
}
