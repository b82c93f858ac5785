package rewrite

import (
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// resetFirstDirty resets an out-of-range first dirty offset to the log start
// (LogCleanerManager.cleanableOffsets). Either another writer or damage has shortened the log, or
// the log start has advanced. It warns only if retention does not delete from this log. The caller
// holds the log's lock.
func (w *Rewriter) resetFirstDirty(start int64) error {
	if err := w.log.Writable(); err != nil {
		return err
	}
	if !w.log.Settings().Deletes {
		condition.Notice.Warn(w.log.Logger(), "resetting the first dirty offset, which is outside the log", "was", w.files.StateNow().FirstDirty, "start", start)
	}
	return w.files.ChangeState(func(st *checkpoint.State) { st.FirstDirty = start })
}

// scope says which segments chooseLocked considers.
type scope int

const (
	sealedSegments  scope = iota
	flushedSegments       // those below the recovery point; see Rewriter.prepare
	allSegments           // for a dry run: as if the active segment were sealed
)

// stableView returns a view and the last stable offset. The view has the marker of every transaction
// below that offset. The caller holds the log's lock, which does not prevent a roll.
func (w *Rewriter) stableView() (View, int64, error) {
	for {
		v := w.log.Look()
		stable, err := w.log.Stable()
		if err != nil || w.log.Look().Set == v.Set {
			return v, stable, err
		}
	}
}

// chooseLocked computes the cleanable range of v, and what limits it. The caller holds the log's lock.
func (w *Rewriter) chooseLocked(v View, stable int64, policy compaction.Policy, now time.Time, in scope) (compaction.Choice, CompactLimit, error) {
	state := w.files.StateNow()
	firstDirty, point := state.FirstDirty, state.RecoveryPoint
	set := v.Set
	b := compaction.Bounds{
		Start: v.Start, End: v.End, ActiveBase: set.Active.Base(),
		LastStable: stable,
	}
	switch in {
	case flushedSegments:
		b.LastStable = min(stable, point)
	case allSegments:
		b.ActiveBase = v.End
	}
	if firstDirty == 0 {
		firstDirty = b.Start // the log was never compacted
	}
	for s := range set.Ascending() {
		if s.Base() >= b.ActiveBase {
			break
		}
		e, err := w.extentOf(s, policy, now, v.endOf(s) > firstDirty)
		if err != nil {
			return compaction.Choice{}, "", err
		}
		b.Sealed = append(b.Sealed, e)
	}
	policy.MinLag = wallclock.Extend(policy.MinLag)
	choice := compaction.Choose(b, firstDirty, policy, now.UnixMilli())
	switch next := v.endOf(set.Floor(choice.FirstUncleanable)); {
	case choice.FirstUncleanable >= v.End:
		return choice, LimitLogEnd, nil
	case choice.FirstUncleanable >= b.ActiveBase:
		return choice, LimitActiveSegment, nil
	case next > stable:
		return choice, LimitLastStable, nil
	case next > b.LastStable:
		return choice, LimitRecoveryPoint, nil
	}
	return choice, LimitMinLag, nil
}

// endOf returns the base offset of the segment after s, or the log end.
func (v View) endOf(s *segment.Segment) int64 {
	if next := v.Set.After(s.Base()); next != nil {
		return next.Base()
	}
	return v.End
}

// extentOf describes a segment for compaction.Choose. It reads timestamps only for a dirty segment,
// and only if the policy has a compaction lag.
func (w *Rewriter) extentOf(s *segment.Segment, policy compaction.Policy, now time.Time, dirty bool) (compaction.Extent, error) {
	size, err := s.Size()
	e := compaction.Extent{Base: s.Base(), Size: size, Largest: record.NoTimestamp, First: record.NoTimestamp}
	if err != nil || !dirty || policy.MinLag <= 0 && policy.MaxLag <= 0 {
		return e, err
	}
	if err := w.log.Acquire(s); err != nil {
		return e, err
	}
	defer s.Release()
	e, err = withTimes(e, s)
	if policy.MaxLag > 0 && e.First > now.UnixMilli() {
		e.First = w.begunAt(s, now, policy.MaxLag).UnixMilli()
	}
	return e, err
}

// withTimes adds the first and largest timestamps of s to e. The caller has acquired s.
func withTimes(e compaction.Extent, s *segment.Segment) (compaction.Extent, error) {
	newest, err := lookup.Newest(s)
	if err != nil {
		return e, err
	}
	e.Largest = newest.Timestamp
	if e.Largest < 0 { // as for retention (LogSegment.largestTimestamp)
		e.Largest, err = s.ModTime()
		if err != nil {
			return e, err
		}
	}
	var c segment.Scanner
	c.Reset(s, 0, e.Size)
	if h, err := c.Header(); err == nil {
		e.First = h.MaxTimestamp
	}
	return e, nil
}

// choose computes the cleanable range under the log's lock. If the argument `reset` is set, it also
// corrects an out-of-range first dirty offset.
func (w *Rewriter) choose(now time.Time, reset bool) (compaction.Choice, error) {
	w.log.Lock()
	defer w.log.Unlock()
	v, stable, err := w.stableView()
	if err != nil {
		return compaction.Choice{}, err
	}
	choice, _, err := w.chooseLocked(v, stable, w.log.Settings().Policy, now, sealedSegments)
	if err == nil && reset && choice.Reset {
		err = w.resetFirstDirty(choice.FirstDirty)
	}
	return choice, err
}

// Dirtiness reports what there is to compact at a given time. If the argument `reset` is set, it also
// corrects an out-of-range first dirty offset on disk, and reports a timestamp that blocks compaction.
func (w *Rewriter) Dirtiness(ctx context.Context, now time.Time, reset bool) (Dirtiness, error) {
	var choice compaction.Choice
	err := w.log.Retrying(func() (err error) {
		choice, err = w.choose(now, reset)
		return err
	})
	if err != nil {
		return Dirtiness{}, fmt.Errorf("dirtiness: %w", err)
	}
	if reset && choice.Reset {
		w.log.Cleaned()
	}
	if reset {
		w.reportStall(choice, now)
	}
	due := choice.Due(w.log.Settings().Policy) || w.expiredHorizon(ctx, now) > 0 || w.hasOldTombstone(ctx, choice, now)
	w.mu.Lock()
	defer w.mu.Unlock()
	return Dirtiness{
		FirstDirty: choice.FirstDirty, FirstUncleanable: choice.FirstUncleanable,
		CleanBytes: choice.CleanBytes, DirtyBytes: choice.CleanableBytes,
		Ratio: choice.Ratio(), Overdue: choice.Overdue, Due: due,
		Uncleanable: w.Remaining(w.uncleanable),
	}, nil
}

// SealIfDue rolls the active segment if compaction is waiting for that segment to be sealed. It
// ignores errors, because the cleaner or the next append will hit the same errors and report them.
func (w *Rewriter) SealIfDue(now time.Time) {
	choice, err := w.choose(now, false)
	if err != nil {
		return
	}
	active, err := w.extentOf(w.log.Look().Set.Active, w.log.Settings().Policy, now, true)
	w.mu.Lock()
	stuck := w.Remaining(w.uncleanable) != nil
	w.mu.Unlock()
	if err != nil || stuck {
		return
	}
	if choice.WaitsFor(active, w.log.Settings().Policy, now.UnixMilli()) || w.waitsForOld(choice, active, now) {
		_, _ = w.log.Roll()
	}
}
