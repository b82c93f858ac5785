package rewrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// compactRun is one compaction.
type compactRun struct {
	*Rewriter
	opts    CompactOptions
	cleaner *compaction.Cleaner
	res     CompactResult

	dropTombstones bool // the passes remove every tombstone
	view           View // the log when the current pass chose its range, which is valid only for this view
}

// Compact compacts the log with the given cleaner. If the cleaner is nil, Compact creates one.
func (w *Rewriter) Compact(ctx context.Context, cleaner *compaction.Cleaner, opts CompactOptions) (CompactResult, error) {
	c, began := compactRun{Rewriter: w, opts: opts, cleaner: cleaner}, time.Now()
	if opts.Now.IsZero() {
		c.opts.Now = began
	}
	if cleaner == nil {
		var err error
		c.cleaner, err = compaction.New(compaction.Options{MapBytes: opts.MapBytes, BytesPerSecond: opts.BytesPerSecond, DryRun: opts.DryRun, Progress: c.reportProgress})
		if err != nil {
			return c.res, fmt.Errorf("%w: %w", fault.ErrOption, err)
		}
	}
	err := w.run(ctx, opts.DryRun, func(ctx context.Context) error {
		if opts.Active && !opts.DryRun {
			if err := w.sealActive(); err != nil {
				return err
			}
		}
		// Tombstones must outlive the records that they delete: a reader that begins meanwhile may get those records,
		// and a remote store has them until the next shipment.
		dropLater := opts.DeleteRetention < 0 && !opts.DryRun
		c.dropTombstones = opts.DeleteRetention < 0 && opts.DryRun
		err := w.onOneView(func() error {
			c.res = CompactResult{}
			return c.passes(ctx, math.MaxInt64)
		})
		// A successful dry run or a canceled run does not change whether the log is uncleanable.
		if err == nil && !opts.DryRun || err != nil && ctx.Err() == nil && !errors.Is(err, ErrAborted) {
			w.remember(err)
		}
		if err == nil && dropLater {
			return c.dropCleanTombstones(ctx)
		}
		return err
	})
	c.res.Elapsed = time.Since(began)
	return c.res, err
}

// dropCleanTombstones waits until a remote store has the clean part of the log, and then removes the
// tombstones from that part. See holdsTombstones.
func (c *compactRun) dropCleanTombstones(ctx context.Context) error {
	if c.holdsTombstones() {
		if err := c.log.AwaitStore(ctx); err != nil {
			return fmt.Errorf("%w: %w", errTombstonesHeld, err)
		}
	}
	if c.holdsTombstones() {
		return errTombstonesHeld
	}
	c.dropTombstones = true
	first := c.res
	if first.Passes == 0 {
		return c.passes(ctx, first.FirstDirty)
	}
	c.res.Read, c.res.Kept, c.res.Segments = compaction.Volume{}, compaction.Volume{}, nil
	err := c.passes(ctx, first.FirstDirty)
	c.res.follow(first)
	return err
}

// follow makes the result of a further cleaning of the same segments describe both as one, as a dry run does.
func (r *CompactResult) follow(first CompactResult) {
	change := r.Kept.Plus(compaction.Volume{Records: -r.Read.Records, Batches: -r.Read.Batches, Bytes: -r.Read.Bytes})
	r.Passes, r.Read, r.Kept = first.Passes, first.Read, first.Kept.Plus(change)
	later := r.Segments
	r.Segments = first.Segments
	for _, g := range later {
		for i, s := range r.Segments {
			if s.BaseOffset == g.BaseOffset && s.NextOffset == g.NextOffset {
				r.Segments[i].Left, r.Segments[i].After, g.Segments = g.Left, g.After, 0
			}
		}
		if g.Segments > 0 { // it has merged what the first cleaning left
			r.Segments = append(r.Segments, g)
		}
	}
}

var errTombstonesHeld = errors.New("the log is compacted, but keeps its tombstones " +
	"while the remote store may have the records that they delete")

// sealActive rolls the active segment, so that it can be rewritten.
func (w *Rewriter) sealActive() error {
	if _, err := w.log.Roll(); err != nil {
		return err
	}
	_ = w.log.FlushSealed() // see prepare
	return nil
}

func (w *Rewriter) remember(outcome error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.uncleanable = w.Failed(outcome)
	if outcome == nil {
		w.succeeded++
	}
}

// Compactions returns the number of successful compactions.
func (w *Rewriter) Compactions() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.succeeded
}

// settings returns the log's settings, with those that the caller has replaced.
func (c *compactRun) settings() Settings {
	s := c.log.Settings()
	s.MinLag = max(0, cmp.Or(c.opts.MinLag, s.MinLag))
	s.DeleteRetention = max(0, cmp.Or(c.opts.DeleteRetention, s.DeleteRetention))
	s.SegmentBytes = cmp.Or(min(c.opts.SegmentBytes, math.MaxInt32), s.SegmentBytes)
	return s
}

func (c *compactRun) reportProgress(p compaction.Progress) {
	if c.opts.Progress != nil {
		c.opts.Progress(CompactProgress{Pass: c.res.Passes, Rewriting: p.Rewriting, Done: p.Done, Total: p.Total})
	}
}

// passes runs cleaning passes until the log is clean up to the offset that was cleanable at the
// start, or up to target if that is lower.
func (c *compactRun) passes(ctx context.Context, target int64) error {
	expired := int64(0)
	for first := true; ; first = false {
		d, err := c.round(first && c.opts.Full)
		if err == nil && first && d.FirstDirty >= min(d.FirstUncleanable, target) {
			if expired = c.expiredHorizon(ctx, c.opts.Now); expired > 0 || c.dropTombstones {
				d, err = c.round(true)
			}
		}
		if err != nil {
			return err
		}
		if d.Reset && !c.opts.DryRun {
			c.log.Cleaned()
		}
		target = min(target, d.FirstUncleanable)
		d.FirstUncleanable = target
		c.res.FirstDirty = d.FirstDirty
		if d.FirstDirty >= d.FirstUncleanable {
			if c.res.Passes > 0 {
				c.noteCleaned(c.opts.Now.Add(c.settings().DeleteRetention), expired)
			}
			return nil
		}
		c.res.Passes++
		if err := c.pass(ctx, d); err != nil || c.opts.DryRun {
			return err
		}
	}
}

// round returns the range of the log that may be cleaned now. Unless this is a dry run, it also
// updates the state file for that range.
func (c *compactRun) round(full bool) (compaction.Choice, error) {
	c.log.Lock()
	defer c.log.Unlock()
	v, stable, err := c.stableView()
	if err != nil {
		return compaction.Choice{}, err
	}
	c.view = v
	d, limit, err := c.chooseLocked(v, stable, c.settings().Policy, c.opts.Now, c.scope())
	if err != nil {
		return d, err
	}
	c.res.Limit = cmp.Or(c.res.Limit, limit)
	if d.Reset && !c.opts.DryRun {
		if err := c.resetFirstDirty(d.FirstDirty); err != nil {
			return d, err
		}
	}
	if full {
		d.FirstDirty = v.Start
	}
	if !c.opts.DryRun && d.FirstDirty < d.FirstUncleanable {
		// Record the gaps before replacing any segment, because a crash may happen before FirstDirty
		// advances.
		err = c.files.ChangeState(func(st *checkpoint.State) { st.KnownGaps = max(st.KnownGaps, d.FirstUncleanable) })
	}
	return d, err
}

func (c *compactRun) scope() scope {
	switch {
	case !c.opts.DryRun:
		return flushedSegments
	case c.opts.Active:
		return allSegments
	}
	return sealedSegments
}

// pass runs one cleaning pass and saves the new first dirty offset.
func (c *compactRun) pass(ctx context.Context, d compaction.Choice) error {
	r, err := c.newRound(c.view, 0, d.FirstUncleanable)
	if err != nil {
		return err
	}
	o := c.settings()
	r.FirstDirty, r.SegmentBytes = d.FirstDirty, o.SegmentBytes
	// Stored horizons are compared with the time without a step of the clock. New ones, the sum, follow the clock.
	step, _ := wallclock.Step(o.DeleteRetention)
	r.Now, r.DeleteRetention = c.opts.Now.Add(-step), o.DeleteRetention+step
	if held := c.log.HeldFrom(); held < d.FirstUncleanable {
		r.HeldOffsets = d.FirstUncleanable - held
		c.noteHeld(d.FirstUncleanable)
	}
	if c.dropTombstones {
		r.DeleteRetention = -1
	} else if c.holdsTombstones() { // no delete horizon has passed at time 0, and new horizons stay the same
		r.Now, r.DeleteRetention = time.UnixMilli(0), r.Now.Add(r.DeleteRetention).Sub(time.UnixMilli(0))
	}
	res, err := c.cleaner.Clean(ctx, r, func(g compaction.Group) error { return c.replace(ctx, g) })
	c.add(res)
	if err != nil || c.opts.DryRun {
		return err
	}
	// Compaction has made batches small again, so packing starts over.
	if err := c.note(ctx, c.view.Generation, func(st *checkpoint.State) { st.FirstDirty, st.Packed = res.End, 0 }); err != nil {
		return err
	}
	c.log.Cleaned()
	return nil
}

func (c *compactRun) replace(ctx context.Context, g compaction.Group) error {
	var tellReaders func(*checkpoint.State)
	if g.Expired > c.files.StateNow().Expired {
		tellReaders = func(st *checkpoint.State) { st.Expired, st.ExpiredByCut = g.Expired, 0 }
	}
	if err := c.swap(ctx, c.view.Generation, g, tellReaders); err != nil {
		return err
	}
	c.res.Segments = append(c.res.Segments, CompactedSegments{
		BaseOffset: g.Sources[0].Base(), NextOffset: g.Next, Segments: len(g.Sources), Left: max(1, len(g.Bases)), Before: g.Before, After: g.After,
	})
	c.log.Logger().Debug("compacted segments", "base", g.Sources[0].Base(), "next", g.Next, "segments", len(g.Sources), "bytes", g.Before.Bytes, "left", g.After.Bytes)
	return nil
}

func (c *compactRun) add(res compaction.Result) {
	t := &c.res
	t.FirstDirty = res.End
	t.Read, t.Kept = t.Read.Plus(res.Read), t.Kept.Plus(res.Kept)
	t.Superseded += res.Superseded
	t.Expired += res.Expired
	t.Aborted += res.Aborted
	t.Markers += res.Markers
	t.Keys = max(t.Keys, res.Keys)
	if res.Slots > 0 {
		t.MapFill = max(t.MapFill, float64(res.Keys)/float64(res.Slots))
	}
}
