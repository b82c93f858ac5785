package seglog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/waiting"
)

// CleanerOptions are the settings of a Cleaner.
type CleanerOptions struct {
	// MapBytes is log.cleaner.dedupe.buffer.size, and BytesPerSecond is
	// log.cleaner.io.max.bytes.per.second. They work as in CompactOptions, but are shared by all
	// logs.
	MapBytes, BytesPerSecond int64
	// LoadFactor is log.cleaner.io.buffer.load.factor: how full the map of keys may get. A
	// fuller map holds more keys and is slower. Default: 0.9.
	LoadFactor float64
}

// Cleaner compacts many logs, the dirtiest first, and reuses one key map for all of them. Call
// CleanWorst in a loop, and pause when it finds nothing to compact. A Dir has its own Cleaner. A
// Cleaner is safe for concurrent use.
type Cleaner struct {
	working chan struct{} // semaphore: one compaction at a time
	cleaner *compaction.Cleaner

	// retry is the delay before an uncleanable log is retried. 0 means never. A damaged log is not
	// retried.
	retry time.Duration
	// report is called after a log was compacted, or with an error after a log was marked
	// uncleanable. It may be nil.
	report func(*Log, CompactResult, error)

	mu    sync.Mutex
	aside map[*Log]putAside
	stats CleanerStats
}

type putAside struct {
	err       error
	at        time.Time
	succeeded int64 // the log's count of successful compactions when it was set aside
}

// stands reports whether l is still set aside. A later successful compaction clears that state, and
// so does a reopen, which creates another Log.
func (a putAside) stands(l *Log) bool { return !l.closed() && l.rewriter.Compactions() == a.succeeded }

// CleanerStats are the statistics of a Cleaner since it was created.
type CleanerStats struct {
	// Runs counts the successful compactions, and Failed counts the failed attempts.
	Runs, Failed int64
	// Read is the total volume that the compactions have read, and Kept is the volume that they
	// retained.
	Read, Kept Volume
	// Looked is when the logs were last checked. Cleaned is when the last compaction finished, and
	// LastRun is how long that compaction took. Each field is zero until the first such event.
	Looked, Cleaned time.Time
	LastRun         time.Duration
	// DirtiestRatio is the largest dirty ratio at the last check. MostOverdue is the longest time by
	// which a log exceeded Options.MaxCompactionLag at that check.
	DirtiestRatio float64
	MostOverdue   time.Duration
	// MapFill is the fraction of the key map that the most recent compaction filled, from 0 to 1.
	MapFill float64
	// Uncleanable has the error of each log that is set aside because its compaction failed. The key
	// is the log's directory or, in a Dir, the partition name, such as "orders-0".
	Uncleanable map[string]error
}

// NewCleaner returns a Cleaner.
func NewCleaner(o CleanerOptions) (*Cleaner, error) {
	c, err := compaction.New(compaction.Options{MapBytes: o.MapBytes, LoadFactor: o.LoadFactor, BytesPerSecond: o.BytesPerSecond})
	if err != nil {
		return nil, fmt.Errorf("cleaner: %w: %w", ErrOption, err)
	}
	return &Cleaner{working: make(chan struct{}, 1), cleaner: c, aside: map[*Log]putAside{}}, nil
}

// CleanWorst compacts the dirtiest log that needs compaction, and returns that log. It returns nil if
// no log needs compaction. If a compaction fails, CleanWorst sets the log aside until Retry is
// called, and tries the next log. It skips a log that is closed, paused, already being compacted or
// not configured for compaction, and a log whose compaction is aborted. It returns an error only if
// ctx ends.
func (c *Cleaner) CleanWorst(ctx context.Context, logs []*Log) (*Log, error) {
	select {
	case c.working <- struct{}{}:
		defer func() { <-c.working }()
	case <-ctx.Done():
		return nil, waiting.Err(ctx)
	}
	passed := map[*Log]bool{}
	for {
		if err := waiting.Err(ctx); err != nil {
			return nil, err
		}
		l := c.worst(ctx, logs, passed)
		if l == nil {
			return nil, nil
		}
		res, err := l.compact(ctx, c.cleaner, CompactOptions{})
		switch cause := waiting.Err(ctx); {
		case err == nil && res.Passes > 0:
			c.count(l, res)
			return l, nil
		case cause != nil:
			return nil, cause
		case err == nil, // the dirty part is not durable yet, or another caller has cleaned it
			errors.Is(err, ErrClosed), errors.Is(err, ErrCompactionAborted), errors.Is(err, ErrCompactionPaused):
			passed[l] = true
		default:
			c.setAside(l, err)
			passed[l] = true
		}
	}
}

// worst returns the dirtiest log that needs compaction. If the dirtiness of a log cannot be
// determined, worst sets that log aside.
func (c *Cleaner) worst(ctx context.Context, logs []*Log, passed map[*Log]bool) *Log {
	now := time.Now()
	c.takeBack()
	var worst *Log
	var ratio, dirtiest float64
	var overdue time.Duration
	for _, l := range logs {
		if passed[l] || l.opts.ReadOnly || l.closed() || !l.settings().CleanupPolicy.Compacts() || c.isAside(l, now) {
			continue
		}
		d, err := l.rewriter.Dirtiness(ctx, now, true)
		if err != nil {
			if !l.closed() {
				c.setAside(l, err)
			}
			continue
		}
		dirtiest, overdue = max(dirtiest, d.Ratio), max(overdue, d.Overdue)
		busy := d.Paused || l.rewriter.Busy()
		if d.Due && !busy && (worst == nil || d.Ratio > ratio) {
			worst, ratio = l, d.Ratio
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Looked, c.stats.DirtiestRatio, c.stats.MostOverdue = now, dirtiest, overdue
	return worst
}

func (c *Cleaner) isAside(l *Log, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	aside, is := c.aside[l]
	return is && (c.retry == 0 || errors.Is(aside.err, ErrCorrupt) || now.Sub(aside.at) < c.retry)
}

// setAside marks l as uncleanable. It does not report a retry that fails with the same error.
func (c *Cleaner) setAside(l *Log, err error) {
	c.mu.Lock()
	before, again := c.aside[l]
	c.aside[l] = putAside{err: err, at: time.Now(), succeeded: l.rewriter.Compactions()}
	c.stats.Failed++
	c.mu.Unlock()
	if again && before.err.Error() == err.Error() {
		return
	}
	l.logger().Error("compaction failed; the log is marked uncleanable", "cause", err)
	l.tellOwnerOfDamage(err)
	if c.report != nil {
		c.report(l, CompactResult{}, err)
	}
}

// takeBack removes from c.aside the logs that have since been closed or compacted successfully.
func (c *Cleaner) takeBack() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.aside, func(l *Log, a putAside) bool { return !a.stands(l) })
}

func (c *Cleaner) count(l *Log, r CompactResult) {
	c.mu.Lock()
	delete(c.aside, l)
	c.stats.Runs++
	c.stats.Read = c.stats.Read.Plus(r.Read)
	c.stats.Kept = c.stats.Kept.Plus(r.Kept)
	c.stats.Cleaned, c.stats.LastRun = time.Now(), r.Elapsed
	c.stats.MapFill = r.MapFill
	c.mu.Unlock()
	if c.report != nil {
		c.report(l, r, nil)
	}
}

// release frees the key map, unless a compaction is using it.
func (c *Cleaner) release() {
	select {
	case c.working <- struct{}{}:
		c.cleaner.Release()
		<-c.working
	default:
	}
}

// Retry makes a log that was set aside eligible for compaction again.
func (c *Cleaner) Retry(l *Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.aside, l)
}

// Stats returns a copy of the cleaner's statistics.
func (c *Cleaner) Stats() CleanerStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Uncleanable = map[string]error{}
	for l, aside := range c.aside {
		if aside.stands(l) {
			s.Uncleanable[l.files.Path] = aside.err
		}
	}
	return s
}
