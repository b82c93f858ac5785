package seglog

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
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

// The following functions add the stored list to a log that is being opened or refreshed.

// readRemote reads the list of remote segments, and refuses a log that needs a store and has none. It
// must run after the segments were listed: a writer in another process adds a segment to the list before
// it removes the segment's files.
func (l *Log) readRemote(found logfiles.Segments) (*tier.List, error) {
	list, err := removal.ReadTiers(l.opts.FS, l.files.Path, l.files.Manifest())
	if l.tiers.cache == nil && l.opts.Remote.Store == nil && l.lacksLocally(list, found) {
		return nil, &NeedsStoreError{Path: l.files.Path, Store: list.Store}
	}
	l.tiers.opening = list
	return list, err
}

// lacksLocally reports whether the list has records below the local segments that were found.
func (l *Log) lacksLocally(list *tier.List, found logfiles.Segments) bool {
	return list != nil && (len(found.Bases) == 0 || list.Start < max(found.Bases[0], l.files.State.LogStartOffset))
}

// startOf returns the log start of a log that has the list, and whose local segments start at `local`.
func startOf(list *tier.List, local int64) int64 {
	if list == nil {
		return local
	}
	return min(list.Start, local)
}

// adoptRemote adds the remote segments to a log whose local segments are open.
func (l *Log) adoptRemote(stored *tier.List) error {
	l.tiers.opening = nil
	if st := l.files.State; stored == nil && st.Offloaded && st.LogStartOffset > 0 && !(l.opts.ReadOnly && l.files.LockedElsewhere()) {
		l.files.NoteMissing(OffsetRange{Next: st.LogStartOffset})
	}
	if m := l.files.Manifest(); stored == nil && m.Deleted == 0 && !m.Offloaded && !l.files.State.Offloaded {
		return nil // it has never had a list
	}
	// Only sealed segments can have a remote copy. The list may have more if a repair has shortened the log,
	// or if the writer has rolled since this reader listed the segments.
	v := l.view.Load()
	list := stored.Below(max(v.Set.Active.Base(), v.Start))
	if l.files.Foreign() && !l.opts.ReadOnly { // a broker may have rewritten the local segments
		list = list.Below(v.Start)
	}
	if hole := tier.Hole(list, l.files.State.LogStartOffset, l.files.State.KnownGaps); hole.First < hole.Next {
		l.files.NoteMissing(hole)
	}
	l.publish(func(v *view) {
		v.Remote = list
		if list != nil && list.Start < v.Start {
			v.Local = v.Start
		}
		if list != nil {
			v.Start = list.Start
		}
	})
	if l.opts.ReadOnly {
		return nil
	}
	l.warnOfSnapshot(l.restoreFirstSnapshot())
	v = l.view.Load()
	err := l.files.Removal().SettleTiers(list, v.Start, v.LocalStart())
	if err == nil {
		err = l.files.SaveState()
	}
	if vfs.IsNoSpace(err) { // a log must open on a full disk
		return nil
	}
	return err
}

// restoreFirstSnapshot replaces a lost or damaged producer snapshot at the first local segment. Reindex,
// and with it a restore, has no other source for the transactions that began in offloaded segments.
func (l *Log) restoreFirstSnapshot() error {
	v := l.view.Load()
	if !v.Offloads() || !l.producers.any {
		return nil
	}
	base := v.Set.First().Base()
	_, err := producerstate.ReadFile(l.opts.FS, filepath.Join(l.files.Path, layout.SnapshotName(base)))
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, producerstate.ErrCorrupt) {
		return err
	}
	if err := l.producers.DeleteSnapshots(base); err != nil {
		return err
	}
	if err := l.secureProducers(base); err != nil {
		return err
	}
	return l.writeSnapshots(base)
}
