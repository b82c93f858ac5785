package seglog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

const (
	// maxTieredSegments and maxTieredBytes limit one round of a log, so that other logs get their turn.
	maxTieredSegments, maxTieredBytes = 256, 4 << 30
	// parallelTiering is how many logs are tiered at a time, and how many segments of each log.
	parallelTiering = 8
	// tieringPause is how many intervals pass before a log that has not changed checks its local limits
	// again, or repeats work that has failed.
	tieringPause = 10
	// maxOffloadRepeats is how many rounds of Offload in a row may end because a file or an object has changed.
	maxOffloadRepeats = 16
)

// Offload does now what a tiered log does in the background: it uploads the sealed segments, records them
// as remote segments, and applies local retention. It skips the segments from the oldest open transaction
// on. While the store is unreachable, Offload keeps waiting until ctx ends.
func (l *Log) Offload(ctx context.Context) error {
	if err := l.offload(ctx); err != nil {
		return fmt.Errorf("offload: %w", err)
	}
	return nil
}

func (l *Log) offload(ctx context.Context) error {
	err := l.mayMaintain()
	if err == nil && l.shipping.to == nil {
		err = errNoShipping
	}
	if err == nil {
		l.tiers.retained.Store(true)
		err = l.rollForLocalRetention(ctx)
	}
	if err == nil {
		_, err = l.flushSealed()
	}
	// Repeat until two rounds in a row have had nothing to tier. The first of them may have found an object
	// lost, which the second then replaces.
	for target, idle, repeats := l.set().Active.Base(), 0, 0; err == nil && idle < 2; {
		before, outdated := l.view.Load(), l.tiers.outdated.Load()
		err = l.shipping.to.Wait(ctx)
		earlier := l.tiers.failed.Load() // the store may have been away then
		if err == nil {
			l.tiers.asked.Store(true)
			err = l.shipping.to.TierNow(ctx)
		}
		if failed := l.tiers.failed.Load(); err == nil && failed != nil && failed != earlier {
			err = *failed
		}
		switch idle++; {
		case err != nil || before.Remote.End() >= target:
		case l.view.Load().Remote != before.Remote:
			idle, repeats = 0, 0
		case l.tiers.outdated.Load() != outdated:
			if idle, repeats = 0, repeats+1; repeats == maxOffloadRepeats {
				err = fmt.Errorf("%d attempts to upload a segment have failed, because it or its objects in the store keep changing: %w",
					repeats, *l.tiers.outdated.Load())
			}
		}
	}
	return err
}

// prepareOffload reports whether sealed segments exceed the local limits, and makes them ready for the next round
// of tiering. That round, or Close, reports the errors.
func (l *Log) prepareOffload() (overdue bool) {
	if !l.settings().offloadsMore() {
		return false
	}
	_ = l.maintaining(func(*view) error {
		past, err := l.pastLocalRetention(context.Background())
		overdue = len(past) > 0 && !past[0].Active
		return err
	})
	if overdue {
		_, _ = l.flushSealed()
		l.tiers.asked.Store(true)
	}
	return overdue
}

// hasTiering reports whether keepTiers may have work to do, or an earlier error to clear.
func (l *Log) hasTiering() bool {
	return l.settings().Tiered || l.view.Load().Remote != nil || l.tiers.failed.Load() != nil
}

// keepTiers runs one round of tiering. `folder` is the log's path in the store. The shipper calls it, from
// one goroutine at a time.
func (l *Log) keepTiers(ctx context.Context, folder string) {
	l.append.Lock()
	t, refusal := &l.tiers, l.writableLocked()
	l.append.Unlock()
	if refusal != nil || ctx.Err() != nil || !l.hasTiering() {
		return
	}
	due := t.asked.Swap(false) || time.Since(t.checked) >= tieringPause*t.interval || t.settings != l.settings()
	if t.failed.Load() != nil && !due {
		return
	}
	if due {
		t.checked, t.settings = time.Now(), l.settings()
	}
	err := l.tierOnce(ctx, folder, due)
	if err == nil {
		t.failed.Store(nil)
	} else if errors.Is(err, backup.ErrChanged) {
		t.outdated.Store(&err)
	} else if ctx.Err() == nil && !l.closed() {
		t.checked = time.Now()
		if before := t.failed.Swap(&err); before == nil || (*before).Error() != err.Error() {
			condition.Covered.Error(l.logger(), "cannot tier segments", "cause", err)
		}
	}
}

func (l *Log) tierOnce(ctx context.Context, folder string, due bool) error {
	origin := l.shipping.to.Origin()
	if origin.History == "" {
		return nil
	}
	if due && l.settings().dropsRemote() && l.view.Load().Offloads() {
		l.readGroupPositions()
	}
	// Offloading goes on after an error, because it may free the space that the list needs.
	err := l.reconcileRemote(origin)
	err = errors.Join(err, l.rebuildIndexes(ctx))
	before := l.view.Load()
	if !l.settings().offloadsMore() || before.Remote != nil && before.Remote.History != origin.History {
		return err
	}
	if t := &l.tiers; due || t.planned != t.recorded.Load() || t.plannedFor != l.set().Active {
		t.planned, t.plannedFor = t.recorded.Load(), l.set().Active
		err = errors.Join(err, l.applyLocalRetention(ctx))
	}
	if due || l.view.Load().Local != before.Local { // before appends have used up the freed space
		l.keepSpare()
	}
	return errors.Join(err, l.copySealed(ctx, folder, origin))
}

// rebuildIndexes uploads the indexes and the manifests that the store has lost, or that a read has found
// damaged.
func (l *Log) rebuildIndexes(ctx context.Context) error {
	cache, list := l.tiers.cache, l.view.Load().Remote
	for _, s := range cache.BadIndexes(list) {
		// Only a local segment has a snapshot at its base offset, and the log needs no other.
		producers, _ := vfs.ReadFile(l.opts.FS, filepath.Join(l.files.Path, layout.SnapshotName(s.Next)), shipment.MaxSmallFile)
		rebuilt, indexes, manifest, err := cache.Rebuild(ctx, list, s, producers, l.epochs.Entries())
		if errors.Is(err, ErrCorrupt) { // the records are damaged too, which their readers report
			cache.ForgetBadIndexes(s.Key)
			continue
		}
		if err == nil {
			err = l.shipping.to.ReplaceIndexes(ctx, rebuilt, indexes, manifest)
		}
		if err == nil {
			err = l.maintaining(func(v *view) error {
				if !v.Remote.Has(s) || *rebuilt == *s {
					return nil
				}
				return l.saveRemote(v.Remote.Replace(s, rebuilt))
			})
		}
		if err != nil {
			return fmt.Errorf("rebuild %s: %w", s.Key+tier.IndexesSuffix, err)
		}
		cache.ForgetBadIndexes(s.Key)
		l.shipping.to.Request()
		condition.Notice.Warn(l.logger(), "rebuilt the lost indexes of a tiered segment", "object", s.Key+tier.IndexesSuffix)
	}
	return nil
}

// keepSpare reserves the disk space for the next list. If that fails, a later round tries again.
func (l *Log) keepSpare() {
	_ = l.maintaining(func(*view) error { return tier.KeepSpare(l.opts.FS, l.files.Path) })
}

// reconcileRemote drops a list that the settings or the store have made obsolete, and writes one that an error has kept
// from following the log start.
func (l *Log) reconcileRemote(origin tier.Origin) error {
	obsolete := func(v *view) bool {
		return v.Remote != nil && (l.settings().dropsRemote() || (v.Remote.History != origin.History && !v.Offloads()))
	}
	if !obsolete(l.view.Load()) && l.tiers.failed.Load() == nil {
		return nil
	}
	return l.maintaining(func(v *view) error {
		if !obsolete(v) {
			return l.failIfUnknown(l.files.Removal().UpdateTiers(v.Remote, v.Offloads()))
		}
		if held, err := l.holdsOffloaded(); held || err != nil {
			return err
		}
		if _, err := l.removeOffloaded(); err != nil {
			return err
		}
		if v.Offloads() {
			if err := l.moveStart(v.LocalStart()); err != nil {
				return err
			}
			l.holds.Lose(l.logStart())
		}
		if err := l.saveRemote(nil); err != nil {
			return err
		}
		l.logger().Info("dropped the remote segments", "segments", v.Remote.Len(), "start", l.logStart())
		_ = tier.RemoveSpare(l.opts.FS, l.files.Path) // a file that stays is never read
		return nil
	})
}

// holdsOffloaded reports whether groups or holds need an offloaded record, or may still come to need one. It logs their
// names whenever those change. The caller holds the maintain lock.
func (l *Log) holdsOffloaded() (bool, error) {
	v := l.retentionView()
	if err := l.mayRetain(); err != nil || !v.Offloads() {
		return false, err
	}
	facts := l.bothTiers(v)
	facts.Groups = l.groupHolds()
	names := facts.HoldersBelow(v.LocalStart())
	if len(names) > 0 && !slices.Equal(names, l.tiers.heldBy) {
		condition.Notice.Warn(l.logger(), "tiers are off, but the offloaded records stay until they are consumed", "held_by", names, "local_start", v.LocalStart())
	}
	l.tiers.heldBy = names
	return len(names) > 0 || l.awaitsHolds(), nil
}

// maintaining calls the function `do` with the maintain lock held, if the log may change its files.
func (l *Log) maintaining(do func(*view) error) error {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return err
	}
	return do(l.view.Load())
}

// applyLocalRetention offloads the segments that exceed the local limits. It first asks the store whether
// it still has their objects, because the upload may have been long ago.
func (l *Log) applyLocalRetention(ctx context.Context) error {
	var copies []*tier.Segment
	var local int64
	planErr := l.maintaining(func(*view) (err error) {
		copies, local, err = l.planOffload(ctx)
		return err
	})
	if len(copies) == 0 {
		return planErr
	}
	lost, err := l.shipping.to.FindLost(ctx, copies)
	if err != nil {
		return err
	}
	return errors.Join(planErr, l.maintaining(func(v *view) error {
		if slices.ContainsFunc(copies, func(r *tier.Segment) bool { return !v.Remote.Has(r) }) || local <= v.LocalStart() || l.tiers.erasures.Load() > 0 {
			l.tiers.asked.Store(true) // retention, a truncation or an erasure has changed the log, so plan again
			return nil
		}
		if lost == nil {
			return l.offloadBelow(local)
		}
		condition.StoreProblem.Warn(l.logger(), "the store has lost a tiered segment; it is uploaded again", "object", lost.Key)
		return l.saveRemote(v.Remote.Below(max(v.Set.Floor(max(lost.BaseOffset, v.LocalStart())).Base(), v.LocalStart())))
	}))
}

// sealed is a segment that is ready to be tiered.
type sealed struct {
	*segment.Segment
	next int64
}

// tieringLimit returns the offset below which segments may be tiered. They are on disk, and have no open
// transaction. With Options.Pack a segment also waits for packing, but only while it is within the local
// limits: packing may have to wait a day for a producer to expire.
func (l *Log) tieringLimit(ctx context.Context, v *view) (int64, error) {
	state := l.files.StateNow()
	limit := min(l.lastStable(), state.RecoveryPoint)
	if !l.settings().Pack || state.Packed >= min(limit, v.Set.Active.Base()) {
		return limit, nil
	}
	err := l.maintaining(func(*view) error {
		past, err := l.pastLocalRetention(ctx)
		if len(past) > 0 {
			state.Packed = max(state.Packed, past[len(past)-1].Next)
		}
		return err
	})
	return min(limit, state.Packed), err
}

// untiered returns the next segments to tier.
func (l *Log) untiered(ctx context.Context, v *view) (ready []sealed, sources []backup.Source, err error) {
	limit, err := l.tieringLimit(ctx, v)
	if err != nil {
		return nil, nil, err
	}
	// After a failure, do not repeat the work for many segments that may again be in vain.
	most := maxTieredSegments
	if failed := l.tiers.failed.Load(); failed != nil && vfs.IsNoSpace(*failed) {
		most = tier.SpareSegments
	} else if failed != nil {
		most = 1
	}
	var bytes int64
	for s := range v.Set.From(max(v.Remote.End(), v.LocalStart())) {
		next := v.Set.After(s.Base())
		if next == nil || next.Base() > limit || len(ready) == most || bytes > maxTieredBytes {
			break
		}
		size, err := s.Size()
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %v", backup.ErrChanged, err)
		}
		if bytes += size; size > 0 {
			ready = append(ready, sealed{s, next.Base()})
			sources = append(sources, shipment.SegmentSource(shippedLog{l}, v, s, size))
		}
	}
	return ready, sources, nil
}

// copySealed gives indexes and a manifest to the segments that the shipper has uploaded whole, and adds
// those segments to the list.
func (l *Log) copySealed(ctx context.Context, folder string, origin tier.Origin) error {
	v, w := l.view.Load(), l.shipping.to
	ready, sources, err := l.untiered(ctx, v)
	if err != nil || len(ready) == 0 {
		return err
	}
	files, err := w.Whole(ctx, folder, sources)
	copies, errs := make([]*tier.Segment, len(files)), make([]error, len(files))
	waiting.ForEach(parallelTiering, len(files), func(i int) {
		var d *tier.Description
		if d, errs[i] = l.describeSealed(ctx, ready[i], sources[i], files[i]); errs[i] == nil {
			copies[i], errs[i] = w.Complete(ctx, d, files[i])
		}
	})
	if first := slices.Index(copies, nil); first >= 0 {
		if copies, err = copies[:first], errs[first]; !l.set().Has(ready[first].Segment) {
			err = nil // the segment was removed or replaced meanwhile
		}
	}
	if len(copies) == 0 {
		return err
	}
	defer w.Request() // the next point records the list
	defer l.keepSpare()
	return errors.Join(err, l.maintaining(func(now *view) error {
		for len(copies) > 0 && copies[0].Next <= now.Start {
			copies, ready = copies[1:], ready[1:]
		}
		if len(copies) == 0 || now.Generation != v.Generation || slices.ContainsFunc(ready[:len(copies)], func(s sealed) bool { return !now.Set.Has(s.Segment) }) {
			return nil // the next round plans again
		}
		if l.tiers.erasures.Load() > 0 || max(now.Remote.End(), now.LocalStart()) < v.Remote.End() {
			return nil // an erasure takes segments off the list
		}
		return l.saveRemote(now.Remote.Below(copies[0].BaseOffset).With(origin, now.Start, copies))
	}))
}

func (l *Log) describeSealed(ctx context.Context, s sealed, source backup.Source, f backup.File) (*tier.Description, error) {
	d, err := backup.Describe(ctx, source, f, s.Base(), s.next)
	if errors.Is(err, ErrCorrupt) {
		return nil, fmt.Errorf("%w; repair the log to go on", l.notifyDamaged(err))
	}
	if err == nil && d.Transactional {
		d.Aborted, err = l.abortedIn(s.Segment)
	}
	if err == nil {
		d.Epochs = l.epochs.Entries()
		d.Producers, err = l.snapshotAt(s.next)
	}
	return d, err
}

// abortedIn returns the transaction index of a sealed segment.
func (l *Log) abortedIn(s *segment.Segment) (txns []segment.AbortedTxn, err error) {
	err = l.retrying(func() (err error) {
		if !l.set().Has(s) {
			return backup.ErrChanged
		}
		if err := l.acquire(s); err != nil {
			return err
		}
		defer s.Release()
		txns, _, err = replay.ListedIn(nil, s, s.Base(), math.MaxInt64)
		return err
	})
	return txns, err
}

// snapshotAt returns the producer snapshot at the base offset of a segment.
func (l *Log) snapshotAt(base int64) ([]byte, error) {
	l.append.Lock()
	some := l.producers.any
	l.append.Unlock()
	if !some {
		return producerstate.Append(nil, nil), nil
	}
	if data, err := vfs.ReadFile(l.opts.FS, filepath.Join(l.files.Path, layout.SnapshotName(base)), shipment.MaxSmallFile); err == nil {
		if _, err := producerstate.Parse(data); err == nil {
			return data, nil
		}
	}
	var entries []producerstate.Entry
	err := l.maintaining(func(v *view) error {
		m, err := l.producersAt(v.Set.Slice(), base)
		if err == nil {
			entries = slices.Collect(m.Producers())
		}
		return err
	})
	return producerstate.Append(nil, entries), err
}
