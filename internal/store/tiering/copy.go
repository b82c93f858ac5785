package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// sealed is a segment that is ready to be tiered.
type sealed struct {
	*segment.Segment
	next int64
}

// limit returns the offset below which segments may be tiered. They are on disk, and have no open
// transaction. With Options.Pack a segment also waits for packing, but only while it is within the local
// limits: packing may have to wait a day for a producer to expire.
func (t *Tierer) limit(ctx context.Context, v *reading.View) (int64, error) {
	state := t.Log.Files().StateNow()
	limit := min(t.Log.LastStable(), state.RecoveryPoint)
	if !t.Log.Settings().Pack || state.Packed >= min(limit, v.Set.Active.Base()) {
		return limit, nil
	}
	err := t.Log.Maintaining(func(*reading.View) error {
		past, err := t.Log.PastLocalRetention(ctx)
		if len(past) > 0 {
			state.Packed = max(state.Packed, past[len(past)-1].Next)
		}
		return err
	})
	return min(limit, state.Packed), err
}

// untiered returns the next segments to tier.
func (t *Tierer) untiered(ctx context.Context, v *reading.View) (ready []sealed, sources []backup.Source, err error) {
	limit, err := t.limit(ctx, v)
	if err != nil {
		return nil, nil, err
	}
	// After a failure, do not repeat the work for many segments that may again be in vain.
	most := maxSegments
	if failed := t.failed.Load(); failed != nil && vfs.IsNoSpace(*failed) {
		most = tier.SpareSegments
	} else if failed != nil {
		most = 1
	}
	var bytes int64
	for s := range v.Set.From(max(v.Remote.End(), v.LocalStart())) {
		next := v.Set.After(s.Base())
		if next == nil || next.Base() > limit || len(ready) == most || bytes > maxBytes {
			break
		}
		size, err := s.Size()
		if err != nil {
			return nil, nil, fmt.Errorf("%w: %v", backup.ErrChanged, err)
		}
		if bytes += size; size > 0 {
			ready = append(ready, sealed{s, next.Base()})
			sources = append(sources, shipment.SegmentSource(t.Log, v, s, size))
		}
	}
	return ready, sources, nil
}

// copySealed gives indexes and a manifest to the segments that the shipper has uploaded whole, and adds
// those segments to the list.
func (t *Tierer) copySealed(ctx context.Context, folder string, origin tier.Origin) error {
	v, w := t.Log.View(), t.Log.Shipper()
	ready, sources, err := t.untiered(ctx, v)
	if err != nil || len(ready) == 0 {
		return err
	}
	files, err := w.Whole(ctx, folder, sources)
	copies, errs := make([]*tier.Segment, len(files)), make([]error, len(files))
	waiting.ForEach(Parallel, len(files), func(i int) {
		var d *tier.Description
		if d, errs[i] = t.describeSealed(ctx, ready[i], sources[i], files[i]); errs[i] == nil {
			copies[i], errs[i] = w.Complete(ctx, d, files[i])
		}
	})
	if first := slices.Index(copies, nil); first >= 0 {
		if copies, err = copies[:first], errs[first]; !t.Log.View().Set.Has(ready[first].Segment) {
			err = nil // the segment was removed or replaced meanwhile
		}
	}
	if len(copies) == 0 {
		return err
	}
	defer w.Request() // the next point records the list
	defer t.keepSpare()
	return errors.Join(err, t.Log.Maintaining(func(now *reading.View) error {
		for len(copies) > 0 && copies[0].Next <= now.Start {
			copies, ready = copies[1:], ready[1:]
		}
		if len(copies) == 0 || now.Generation != v.Generation || slices.ContainsFunc(ready[:len(copies)], func(s sealed) bool { return !now.Set.Has(s.Segment) }) {
			return nil // the next round plans again
		}
		if t.Log.IsErasing() || max(now.Remote.End(), now.LocalStart()) < v.Remote.End() {
			return nil // an erasure takes segments off the list
		}
		return t.Log.SaveRemote(now.Remote.Below(copies[0].BaseOffset).With(origin, now.Start, copies))
	}))
}

func (t *Tierer) describeSealed(ctx context.Context, s sealed, source backup.Source, f backup.File) (*tier.Description, error) {
	d, err := backup.Describe(ctx, source, f, s.Base(), s.next)
	if errors.Is(err, segment.ErrCorrupt) {
		return nil, fmt.Errorf("%w; repair the log to go on", t.Log.NotifyDamaged(err))
	}
	if err == nil && d.Transactional {
		d.Aborted, err = t.Log.AbortedIn(s.Segment)
	}
	if err == nil {
		d.Epochs = t.Log.Epochs()
		d.Producers, err = t.Log.SnapshotAt(s.next)
	}
	return d, err
}
