package seglog

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/rewrite"
)

// This file compacts and packs the logs of a Dir.

// retryAside is the delay before the Dir retries a log that it could not open or compact. Retrying is
// useful because causes such as a full disk are temporary. A damaged log is not retried.
const retryAside = 5 * time.Minute

func (d *Dir) newCleaner() (*Cleaner, error) {
	c, err := NewCleaner(d.opts.Cleaner)
	if err != nil {
		return nil, err
	}
	c.retry, c.report = retryAside, d.notifyCleaner
	return c, nil
}

func (d *Dir) notifyCleaner(l *Log, r CompactResult, err error) {
	p, e := l.owner.(*partition), &d.opts.Events
	switch {
	case err != nil && e.Uncleanable != nil:
		e.Uncleanable(p.topic, p.partition, err)
	case err == nil && e.Cleaned != nil:
		e.Cleaned(p.topic, p.partition, r)
	}
}

// keepClean compacts logs until the Dir is closed. It has its own goroutine, because compacting a log
// of many gigabytes takes minutes and must not delay flushes. Like retention, it first waits for
// InitialTaskDelay, so that opening a directory briefly does not compact it.
func (d *Dir) keepClean() {
	for wait := d.opts.InitialTaskDelay; waiting.Sleep(d.running, wait) == nil; {
		seal := wait > 0
		wait = 0
		if l, err := d.cleanWorst(d.running, seal); l == nil && err == nil {
			d.cleaner.release()
			wait = d.opts.CleanerBackoff
		}
		d.packDue(d.running)
	}
}

// Clean compacts the logs that need compaction, the dirtiest first, until no such log is left. A Dir
// does this automatically unless DirOptions.ManualCleaning is set. A log that cannot be compacted is
// set aside and does not affect the other logs; CleanerStats and DirEvents report the failure. Clean
// itself fails only if ctx ends, or the Dir is closed or read-only.
//
// Clean first seals an active segment if the log would then need compaction. For the dirty ratio this
// applies once the segment has 64 KiB, or is older than SegmentAge. For the other reasons in
// Dirtiness.Due it applies at any size.
//
// After compacting, Clean packs the logs that have Options.Pack. Clean opens every log that is
// configured for compaction or packing.
func (d *Dir) Clean(ctx context.Context) error {
	ctx, done, err := d.beginWork(ctx)
	if err != nil {
		return fmt.Errorf("clean: %w", err)
	}
	defer done()
	for seal := true; ; seal = false {
		if l, err := d.cleanWorst(ctx, seal); err != nil {
			return fmt.Errorf("clean: %w", err)
		} else if l == nil {
			d.packDue(ctx)
			return waiting.Err(ctx)
		}
	}
}

// CleanerStats returns a copy of the statistics of the Dir's cleaner.
func (d *Dir) CleanerStats() CleanerStats {
	s := d.cleaner.Stats()
	partitions := make(map[string]error, len(s.Uncleanable))
	for path, err := range s.Uncleanable {
		partitions[filepath.Base(path)] = err
	}
	s.Uncleanable = partitions
	return s
}

// cleanWorst compacts one log and returns it, or returns nil if no log needs compaction. Only the
// first call of a round should set `seal`; otherwise a busy writer would keep the round from ending.
func (d *Dir) cleanWorst(ctx context.Context, seal bool) (*Log, error) {
	var logs []*Log
	now := time.Now()
	for _, p := range d.all() {
		if ctx.Err() != nil {
			break
		}
		if !d.TopicOptions(p.topic).CleanupPolicy.Compacts() {
			continue
		}
		l := p.openForMaintenance()
		if l == nil {
			continue
		}
		if seal {
			l.rewriter.SealIfDue(now)
		}
		logs = append(logs, l)
	}
	l, err := d.cleaner.CleanWorst(ctx, logs)
	d.closeExcessFiles(true)
	return l, err
}

// packDue packs the new segments of the logs that have Options.Pack.
func (d *Dir) packDue(ctx context.Context) {
	for _, p := range d.all() {
		if ctx.Err() != nil || !d.TopicOptions(p.topic).Pack {
			continue
		}
		if l := p.openForMaintenance(); l != nil {
			_ = d.report("packing", l.packDue(ctx, d.opts.Cleaner.BytesPerSecond))
			d.closeExcessFiles(true)
		}
	}
}

// Limits on the compaction that Close performs.
const (
	closeCleaningTime  = 5 * time.Second
	closeCleaningBytes = 256 << 20
	// closeSearchTime is how long Close looks for work in the logs that were not appended to.
	closeSearchTime = 250 * time.Millisecond
)

// cleanBriefly compacts the small logs that this Dir has appended to, if they need compaction. If the cleaner has
// never run, a Dir that has appended anything then turns to the other logs.
func (d *Dir) cleanBriefly() {
	if d.opts.ManualCleaning || d.opts.Cleaner.BytesPerSecond > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeCleaningTime)
	defer cancel()
	clean := func(l *Log, maxBytes int64) {
		if size, err := l.Size(); err == nil && size <= maxBytes && ctx.Err() == nil {
			l.rewriter.SealIfDue(time.Now())
			_, _ = d.cleaner.CleanWorst(ctx, []*Log{l}) // the only possible error is the timeout
		}
	}
	hasRun, appended := !d.cleaner.Stats().Looked.IsZero(), false
	var others []*partition
	for _, p := range d.all() {
		l := p.log.Load()
		written := l != nil && l.writes.Bytes() > 0
		appended = appended || written
		switch {
		case !d.TopicOptions(p.topic).CleanupPolicy.Compacts():
		case written:
			clean(l, closeCleaningBytes)
		default:
			others = append(others, p)
		}
	}
	if hasRun || !appended || d.roster.IsBrokers() {
		return
	}
	began := time.Now()
	order := rand.New(rand.NewPCG(uint64(began.UnixNano()), 0)) // so that each log gets its turn in some run
	for _, i := range order.Perm(len(others)) {
		if ctx.Err() != nil || time.Since(began) > closeSearchTime {
			return
		}
		if l := others[i].openForMaintenance(); l != nil {
			clean(l, rewrite.SmallLogBytes)
		}
	}
}
