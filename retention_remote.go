package seglog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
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
// Their callers hold the maintain lock, unless a comment says otherwise.
//
// While a log has remote segments, seglog.tiers has its log start, and seglog.state has the local start.
// So recovery needs to know nothing of tiers.

// saveRemote writes the list of remote segments, and then publishes it. If the list starts later than the
// log, or leaves no offloaded segment, the log start moves.
func (l *Log) saveRemote(list *tier.List) error {
	err := l.writeRemote(list)
	if err == nil {
		l.publishRemote(list)
	}
	return err
}

func (l *Log) writeRemote(list *tier.List) error {
	if err := l.files.CheckPath(); err != nil {
		return err
	}
	l.tiers.shortened = l.mayLackRemote()
	if l.tiers.unsaved.Swap(true) || l.tiers.unpublished > 0 { // after an error the file may hold either list
		if err := l.undoUnpublishedStart(list); err != nil {
			return err
		}
	}
	if list == nil { // a marker without a list means damage
		if err := l.setMarker(false); err != nil {
			return err
		}
	}
	err := tier.WriteList(l.opts.FS, l.files.Path, list)
	if listed := l.view.Load().Remote.Len(); list.Len() < listed && (err == nil || !l.listsAtLeast(listed)) {
		l.tiers.shortened = true
	}
	if err != nil {
		return err
	}
	if list != nil && list.Start != l.files.Manifest().Deleted {
		l.files.Note(manifest.Delete(list.Start))
	}
	if err := l.setMarker(l.view.Load().OffloadsIn(list)); err != nil {
		return err
	}
	l.tiers.unsaved.Store(false)
	return nil
}

// undoUnpublishedStart writes the state again before `list` is written. The state may have the start of a failed
// deletion, which the next open would take for the end of the offloaded segments. A full disk is an error only if the list
// does not reach that start.
func (l *Log) undoUnpublishedStart(list *tier.List) error {
	err := l.files.ChangeState(func(*checkpoint.State) {})
	if err == nil {
		l.tiers.unpublished = 0
	} else if hole := tier.Hole(list, l.tiers.unpublished, 0); vfs.IsNoSpace(err) && hole.First >= hole.Next {
		return nil
	}
	return err
}

// listsAtLeast reports whether the list on disk is known to have that many segments.
func (l *Log) listsAtLeast(segments int) bool {
	list, err := tier.ReadList(l.opts.FS, l.files.Path)
	return err == nil && list.Len() >= segments
}

// mayLackRemote reports whether a failed change may have left a list on disk that lacks segments of the view.
func (l *Log) mayLackRemote() bool { return l.tiers.unsaved.Load() && l.tiers.shortened }

// setMarker creates or removes the marker of offloaded segments.
func (l *Log) setMarker(marked bool) error {
	t, change := &l.tiers, tier.RemoveOffloadedFile
	if marked == t.marked && !t.markerInDoubt {
		return nil
	} else if marked {
		change = tier.CreateOffloadedFile
	}
	var err error
	if !marked {
		err = l.recordOffloaded(false)
	}
	if err == nil {
		err = change(l.opts.FS, l.files.Path)
	}
	if err == nil && marked {
		err = l.recordOffloaded(true)
	}
	t.marked, t.markerInDoubt = marked, err != nil
	return err
}

// recordOffloaded repeats the marker in the log's state, so that the loss of both the marker and the list is
// not taken for a deletion.
func (l *Log) recordOffloaded(offloaded bool) error {
	if l.files.StateNow().Offloaded == offloaded {
		return nil
	}
	return l.files.ChangeState(func(st *checkpoint.State) { st.Offloaded = offloaded })
}

func (l *Log) publishRemote(list *tier.List) {
	l.publish(func(v *view) {
		if v.OffloadsIn(list) {
			v.Start = max(v.Start, list.Start)
		} else {
			v.Start, v.Local = v.LocalStart(), 0
		}
		v.Remote = list
	})
}

// dropRemoteBelow removes the remote segments below a new log start, for retention. The list on disk must
// change first. Otherwise a crash could bring back segments whose objects the clean-up has removed.
//
// Retention must be able to remove local segments on a full disk. If no offloaded segment remains,
// dropRemoteBelow then removes the whole list, which needs no space. The segments are tiered again later.
func (l *Log) dropRemoteBelow(start int64) error {
	v := l.view.Load()
	list := v.Remote.From(start)
	if list == v.Remote && !l.tiers.unsaved.Load() {
		return nil
	}
	err := l.saveRemote(list)
	if vfs.IsNoSpace(err) && list != nil && !v.OffloadsIn(list) {
		err = l.saveRemote(nil)
	}
	return err
}

// truncateRemote removes the remote segments that a truncation to offset affects. It must run before any
// local file changes. The caller also holds the append lock.
func (l *Log) truncateRemote(offset int64) error {
	v := l.view.Load()
	list := v.Remote.Below(offset)
	if offset <= v.Start {
		list = nil
	}
	if list == v.Remote && !l.tiers.unsaved.Load() {
		return nil
	}
	return l.saveRemote(list)
}

// refuseOffloaded returns an error if a truncation to offset would have to shorten an offloaded segment.
func refuseOffloaded(v *view, offset int64) error {
	if v.Start < offset && offset < v.LocalStart() {
		return fmt.Errorf("%w: the local segments begin at offset %d", ErrOffloaded, v.LocalStart())
	}
	return nil
}

// bothTiers describes the offloaded segments and then the local segments to the retention planner.
func (l *Log) bothTiers(v retentionView) retention.Log {
	local := l.retentionFacts(v)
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
	all.Newest = func(s retention.Segment) (TimestampOffset, error) {
		if r := remoteOf(s); r != nil {
			return TimestampOffset{Timestamp: r.MaxTimestamp, Offset: r.LastOffset}, nil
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

// detachFromBoth is like detach, for segments that the planner has chosen from bothTiers.
func (l *Log) detachFromBoth(v *view, chosen []retention.Segment) (res RetentionResult, err error) {
	for v.Offloads() && res.Segments < len(chosen) && chosen[res.Segments].Base < v.LocalStart() {
		res.Segments, res.Bytes = res.Segments+1, res.Bytes+chosen[res.Segments].Size
	}
	if res.Segments > 0 {
		if err := l.dropRemoteBelow(chosen[res.Segments-1].Next); err != nil {
			return RetentionResult{}, err
		}
		l.raiseStart(l.logStart())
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

// planOffload returns the remote copies of the segments that local retention may remove, and the local
// start after their removal. A copy counts only if the store's history has recorded it.
func (l *Log) planOffload(ctx context.Context) (copies []*tier.Segment, local int64, err error) {
	if _, err := l.removeOffloaded(); err != nil { // a crash or a failure has left local copies
		return nil, 0, err
	}
	v := l.view.Load()
	past, err := l.pastLocalRetention(ctx)
	recorded, local := l.tiers.recorded.Load(), v.LocalStart()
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

// offloadBelow makes readers use the remote copies below the offset `local`, and removes the local files.
func (l *Log) offloadBelow(local int64) error {
	if l.mayLackRemote() { // the next open needs the list to find the offloaded records
		if err := l.saveRemote(l.view.Load().Remote); err != nil {
			return err
		}
	}
	if err := l.setMarker(true); err != nil {
		return err
	}
	l.publish(func(v *view) { v.Local = local })
	res, err := l.removeOffloaded()
	if res.Segments > 0 {
		l.logger().Info("offloaded segments", "segments", res.Segments, "bytes", res.Bytes, "local_start", local)
	}
	return err
}
