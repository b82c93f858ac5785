package seglog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/store/tiering"
	"github.com/seglog/seglog/internal/vfs"
)

// This file keeps the list of remote segments, and applies retention to both tiers.

// shippedOf returns the prefix of the planned segments that retention may remove now. Normally it
// excludes segments that are not shipped yet, because removing them would leave a gap in the remote
// history. The caller holds the maintain lock.
func (l *Log) shippedOf(planned []retention.Segment, policy retention.Policy) []retention.Segment {
	s := &l.shipping
	if s.to == nil {
		return planned
	}
	safe := max(l.writes.Shipped(), l.view.Load().LocalStart())
	first := slices.IndexFunc(planned, func(p retention.Segment) bool { return p.Next > safe })
	waits := first >= 0 && !s.overtake.Load() && s.to.Fenced() == nil
	if s.holdsBack.Store(waits); waits {
		if policy.Time >= 0 {
			s.byTime.Store(true)
		}
		return planned[:first]
	}
	if first >= 0 {
		s.overtaken.Store(true)
	}
	return planned
}

// overtakeShipping handles a full disk: it removes the segments that retention has kept only because
// they were not shipped yet. It reports whether it removed anything. The caller holds no lock.
func (l *Log) overtakeShipping() bool {
	if !l.shipping.holdsBack.Load() {
		return false
	}
	l.shipping.overtake.Store(true)
	defer l.shipping.overtake.Store(false)
	// The caller may be a coordinator, whose append has found the disk full.
	start := l.logStart()
	defer l.start(func() { l.reportRetention(start) })
	removed, _ := l.applyLimitsAlone(context.Background(), l.shipping.byTime.Load()) // the next round of retention reports an error
	if l.shipping.overtaken.Load() && removed.Segments > 0 {
		condition.StoreProblem.Error(l.logger(), "the disk is full, so retention has removed records that the remote store does not have; its history will have a gap",
			"log_start", removed.Start, "shipped_end", l.writes.Shipped())
	}
	return removed.Segments > 0
}

// The following functions keep the list of remote segments consistent with the log, and remove local copies.
// Their callers hold the maintain lock, unless a comment says otherwise. Package removal decides what they write.

// saveRemote writes and publishes a list that has all offloaded segments.
func (l *Log) saveRemote(list *tier.List) error { return l.failIfUnknown(l.writeRemote(list)) }

// writeRemote is saveRemote for a caller that fails the log itself.
func (l *Log) writeRemote(list *tier.List) error {
	err := l.files.Removal().WriteTiers(list, l.view.Load().Offloads())
	if err == nil && list != l.view.Load().Remote {
		l.publish(func(v *view) { v.Remote = list })
	}
	return err
}

// dropRemoteBelow moves the log start past the remote segments that retention removes.
//
// Retention must be able to remove local segments on a disk that refuses even that write. If no segment is offloaded,
// dropRemoteBelow then removes the whole list, which needs no space. The segments are tiered again later.
func (l *Log) dropRemoteBelow(start int64) error {
	v := l.view.Load()
	if v.Remote == nil {
		return nil
	}
	err := l.moveStart(min(start, max(v.Remote.End(), v.LocalStart()))) // later records may not be synced yet
	if vfs.IsNoSpace(err) && !errors.Is(err, ErrFailed) && !v.Offloads() {
		err = l.saveRemote(nil)
	}
	return err
}

// bothTiers describes the offloaded segments and then the local segments to the retention planner.
func (l *Log) bothTiers(v retentionView) retention.Log {
	return tiering.BothTiers(v.view, l.retentionFacts(v))
}

// detachFromBoth is like detach, for segments that the planner has chosen from bothTiers.
func (l *Log) detachFromBoth(v *view, chosen []retention.Segment) (res RetentionResult, err error) {
	for v.Offloads() && res.Segments < len(chosen) && chosen[res.Segments].Base < v.LocalStart() {
		res.Segments, res.Bytes = res.Segments+1, res.Bytes+chosen[res.Segments].Size
	}
	if res.Segments > 0 {
		if err := l.dropRemoteBelow(chosen[res.Segments-1].Next); err != nil {
			return RetentionResult{}, err
		}
	}
	local, err := l.detach(v.Set, chosen[res.Segments:])
	res.Segments, res.Bytes = res.Segments+local.Segments, res.Bytes+local.Bytes
	return res, err
}

// removeOffloaded removes the local copies of the offloaded segments. A crash may have left some.
func (l *Log) removeOffloaded() (RetentionResult, error) {
	v := l.view.Load()
	if !v.Offloads() || v.Set.First().Base() >= v.LocalStart() {
		return RetentionResult{}, nil
	}
	// During the default delay of a minute, a writer can append many times the local limit.
	delay := l.settings().FileDeleteDelay
	defer l.removal.undelayed.Store(l.removal.undelayed.Swap(delay == defaultFileDeleteDelay || delay < 0))
	res, err := l.detachLeading(func(s retention.Segment) bool { return !s.Active && s.Next <= v.LocalStart() })
	return res, errors.Join(err, l.finishRemoval())
}

// offloadsMore reports whether the log copies sealed segments and applies local retention.
func (o *Options) offloadsMore() bool { return o.Tiered && !o.RemoteCopyDisabled }

// dropsRemote reports whether the remote segments are to be deleted.
func (o *Options) dropsRemote() bool { return !o.Tiered && o.RemoteDeleteOnDisable }

func (o *Options) localPolicy() retention.Policy {
	p := o.retentionPolicy()
	p.CapsTime = true // offloading loses no record, so a timestamp in the future need not delay it
	if o.LocalRetentionBytes != 0 && o.LocalRetentionBytes != sameAsTotal {
		p.Bytes = o.LocalRetentionBytes
	}
	if o.LocalRetentionTime != 0 {
		p.Time = o.LocalRetentionTime
	}
	return p
}

// pastLocalRetention returns the oldest segments that exceed the local limits. Holds do not count, because
// offloaded records stay readable.
func (l *Log) pastLocalRetention(ctx context.Context) ([]retention.Segment, error) {
	facts := l.retentionFacts(l.retentionView())
	facts.Holds = nil
	plan, err := facts.Plan(ctx, l.settings().localPolicy(), time.Now().UnixMilli())
	return plan.Segments, err
}

// rollForLocalRetention seals the active segment if it exceeds the local limits, so that the segment can be
// tiered. The caller holds no lock.
func (l *Log) rollForLocalRetention(ctx context.Context) error {
	if !l.settings().offloadsMore() || l.shipping.to == nil {
		return nil
	}
	l.maintain.Lock()
	past, err := l.pastLocalRetention(ctx)
	l.maintain.Unlock()
	if err == nil && len(past) > 0 && past[len(past)-1].Active {
		_, err = l.Roll()
	}
	return err
}

// offloadBelow makes readers use the remote copies below the offset `local`, and removes the local files.
func (l *Log) offloadBelow(local int64) error {
	if err := l.files.Removal().Offload(l.logStart(), local); err != nil {
		return l.failIfUnknown(err)
	}
	l.publish(func(v *view) { v.Local = local })
	res, err := l.removeOffloaded()
	if res.Segments > 0 {
		l.logger().Info("offloaded segments", "segments", res.Segments, "bytes", res.Bytes, "local_start", local)
	}
	return err
}
