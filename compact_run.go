package seglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/segment"
)

// compactRun is one call of Compact.
type compactRun struct {
	log     *Log
	opts    CompactOptions
	cleaner *compaction.Cleaner
	res     CompactResult

	generation int64 // of the log, when the segments of the present pass were taken
}

func (c *compactRun) compact(ctx context.Context) (CompactResult, error) {
	began := time.Now()
	if c.opts.Now.IsZero() {
		c.opts.Now = began
	}
	err := c.do(ctx)
	c.res.Elapsed = time.Since(began)
	c.log.tellCompacted(c.res, c.opts.DryRun, err)
	if err != nil {
		return c.res, fmt.Errorf("compact: %w", c.log.tellDamaged(err))
	}
	return c.res, nil
}

func (c *compactRun) tellProgress(p compaction.Progress) {
	c.opts.Progress(CompactProgress{Pass: c.res.Passes, Rewriting: p.Rewriting, Done: p.Done, Total: p.Total})
}

// do goes on pass by pass up to the offset that was the last that could be cleaned
// when it began.
func (c *compactRun) do(ctx context.Context) error {
	l := c.log
	if policy := l.settings().CleanupPolicy; !policy.Compacts() {
		return &OptionError{Field: "CleanupPolicy", Value: policy.String(), Want: "compact or compact,delete"}
	}
	ctx, end, err := l.beginCompaction(ctx)
	if err != nil {
		return err
	}
	defer end()
	if !c.opts.DryRun {
		if err := l.readyToCompact(); err != nil {
			return err
		}
	}
	if err = c.passesOnOneView(ctx); err == nil && c.opts.DryRun {
		return nil
	}
	return l.notClean(ctx, err)
}

// passesOnOneView begins a dry run again if another process has changed the log under it.
func (c *compactRun) passesOnOneView(ctx context.Context) error {
	if !c.log.opts.ReadOnly {
		return c.passes(ctx)
	}
	return c.log.retrying(func() error {
		c.res = CompactResult{}
		err := c.passes(ctx)
		if errors.Is(err, errRemovedMeanwhile) {
			return errStale
		}
		return err
	})
}

func (c *compactRun) passes(ctx context.Context) error {
	l := c.log
	target, expired := int64(-1), int64(0)
	for {
		d, err := c.round(c.res.Passes == 0 && c.opts.Full)
		if err == nil && c.res.Passes == 0 && d.FirstDirty >= d.FirstUncleanable {
			if expired = l.expiredHorizon(ctx, c.opts.Now); expired > 0 {
				d, err = c.round(true)
			}
		}
		if err != nil {
			return err
		}
		if d.Reset && !c.opts.DryRun {
			l.tellCleaned()
		}
		if target < 0 {
			target = d.FirstUncleanable
		}
		d.FirstUncleanable = min(d.FirstUncleanable, target)
		c.res.FirstDirty = d.FirstDirty
		if d.FirstDirty >= d.FirstUncleanable {
			if c.res.Passes > 0 {
				l.noteCleaned(c.opts.Now, expired)
			}
			return nil
		}
		c.res.Passes++
		if err := c.pass(ctx, d); err != nil || c.opts.DryRun {
			return err
		}
	}
}

// round is the part of the log that may be cleaned now.
func (c *compactRun) round(full bool) (compaction.Choice, error) {
	l := c.log
	l.maintain.Lock()
	defer l.maintain.Unlock()
	c.generation = l.generation()
	d, err := l.chooseMaintained(c.opts.Now, !c.opts.DryRun)
	if err != nil {
		return d, err
	}
	if d.Reset && !c.opts.DryRun {
		if err := l.resetFirstDirty(d.FirstDirty); err != nil {
			return d, err
		}
	}
	if full {
		d.FirstDirty = l.logStart()
	}
	if !c.opts.DryRun && d.FirstDirty < d.FirstUncleanable {
		// Before the first segment is replaced: a crash may come before FirstDirty moves.
		err = l.files.ChangeState(func(st *checkpoint.State) { st.KnownGaps = max(st.KnownGaps, d.FirstUncleanable) })
	}
	return d, err
}

// pass cleans once, and notes how far.
func (c *compactRun) pass(ctx context.Context, d compaction.Choice) error {
	l, o := c.log, c.log.settings()
	set := l.set()
	r := compaction.Round{
		Start: l.logStart(), Dir: l.files.Path, Segment: l.segmentOptions(), Next: set.Active.Base(),
		FirstDirty: d.FirstDirty, FirstUncleanable: d.FirstUncleanable,
		SegmentBytes: o.SegmentBytes, IndexBytes: int64(o.SegmentIndexBytes),
		DeleteRetention: max(0, o.DeleteRetention), Now: c.opts.Now,
		Acquire: l.acquireHere,
	}
	for s := range set.Ascending() {
		if s != set.Active {
			r.Sources = append(r.Sources, s)
		}
	}
	var err error
	if r.Producers, err = l.lastRecords(); err != nil {
		return err
	}
	if r.Transactions = r.Producers != nil; r.Transactions {
		if r.Aborted, err = l.allAborted(set, d.FirstUncleanable); err != nil {
			return err
		}
	}
	res, err := c.cleaner.Clean(ctx, r, func(g compaction.Group) error { return c.swap(ctx, g) })
	c.add(res)
	if err != nil || c.opts.DryRun {
		return err
	}
	if err := c.advance(ctx, res.End); err != nil {
		return err
	}
	l.tellCleaned()
	return nil
}

func (c *compactRun) add(res compaction.Result) {
	t := &c.res
	t.FirstDirty = res.End
	t.Read, t.Kept = sum(t.Read, res.Read), sum(t.Kept, res.Kept)
	t.Superseded += res.Superseded
	t.Expired += res.Expired
	t.Aborted += res.Aborted
	t.Keyless += res.Keyless
	t.Markers += res.Markers
	t.Keys = max(t.Keys, res.Keys)
	if res.Slots > 0 {
		t.MapFill = max(t.MapFill, float64(res.Keys)/float64(res.Slots))
	}
}

// advance notes that the log is clean below offset.
func (c *compactRun) advance(ctx context.Context, offset int64) error {
	l := c.log
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := c.mayChange(ctx); err != nil {
		return err
	}
	return l.files.ChangeState(func(st *checkpoint.State) { st.FirstDirty = offset })
}

// mayChange: nothing has been truncated or removed since the segments of this pass
// were taken. maintain is held.
func (c *compactRun) mayChange(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if c.generation != c.log.generation() {
		return errTruncatedMeanwhile
	}
	return c.log.mayMaintain()
}

// lastRecords returns what tells the last records of active producers; nil if there
// are no producers.
func (l *Log) lastRecords() (func() map[int64]compaction.LastRecord, error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.knowProducersLocked(); err != nil {
		return nil, err
	}
	if !l.producers.any && l.producers.IsEmpty() {
		return nil, nil
	}
	return func() map[int64]compaction.LastRecord {
		l.append.Lock()
		defer l.append.Unlock()
		last := make(map[int64]compaction.LastRecord, l.producers.Len())
		for e := range l.producers.Producers() {
			last[e.ProducerID] = compaction.LastRecord{Offset: e.LastOffset, Epoch: e.ProducerEpoch}
		}
		return last
	}, nil
}

// allAborted are the aborted transactions that began below upper. Their markers may lie
// above, up to the active segment. A list that is lost is made anew.
func (l *Log) allAborted(set *segmentset.Set, upper int64) ([]segment.AbortedTxn, error) {
	for {
		all, err := l.listedAborted(set, upper)
		var lost *unlistedError
		if !errors.As(err, &lost) {
			return all, err
		}
		if err := l.listAborted(lost.s); err != nil {
			return nil, err
		}
		if l.set().Floor(lost.s.Base()) != lost.s {
			return nil, errRemovedMeanwhile
		}
	}
}

func (l *Log) listedAborted(set *segmentset.Set, upper int64) ([]segment.AbortedTxn, error) {
	first := set.First()
	if err := l.acquire(first); err != nil {
		return nil, err
	}
	defer first.Release()
	return l.abortedBetween(nil, set, first, 0, upper)
}

// tellCleaned has the checkpoint on disk follow a log that was compacted, as Kafka does
// after each round (LogCleanerManager.doneCleaning). That it cannot costs a log nothing
// but to be cleaned again: what is on disk is lower.
func (l *Log) tellCleaned() {
	if l.owner != nil {
		l.owner.compacted()
	}
}
