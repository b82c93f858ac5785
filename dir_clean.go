package seglog

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/waiting"
)

// retryAside is the delay before a log that could not be opened or compacted is retried, since
// causes such as a full disk pass. A damaged log is not retried.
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

// keepClean compacts logs until the Dir is closed. It has its own goroutine, because a log of many
// gigabytes takes minutes and must not delay flushes. Its first check waits as long as the first
// round of retention, so that opening a directory briefly does not compact it.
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

// Clean compacts the logs that are due, the dirtiest first, until none is. A Dir does so on its
// own, unless DirOptions.ManualCleaning is set. A log that cannot be compacted is set aside and
// does not affect the others; CleanerStats and DirEvents report it. The error is that of ctx, or
// ErrClosed.
//
// An active segment is sealed first if it makes its log due: by the dirty ratio once it has
// 64 KiB, and by MaxCompactionLag at any size.
//
// Then Clean packs the logs that have Options.Pack. It opens every log of both kinds.
func (d *Dir) Clean(ctx context.Context) error {
	if d.opts.ReadOnly {
		return fmt.Errorf("clean: %w", ErrReadOnly)
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("clean: %w", err)
	}
	defer d.working.Done()
	ctx, cancel := waiting.WithStop(ctx)
	defer cancel(nil)
	defer context.AfterFunc(d.running, func() { cancel(ErrClosed) })()
	for seal := true; ; seal = false {
		if l, err := d.cleanWorst(ctx, seal); err != nil {
			return fmt.Errorf("clean: %w", err)
		} else if l == nil {
			d.packDue(ctx)
			return waiting.Err(ctx)
		}
	}
}

// CleanerStats returns the statistics of the Dir's cleaner. The caller owns them.
func (d *Dir) CleanerStats() CleanerStats {
	s := d.cleaner.Stats()
	partitions := make(map[string]error, len(s.Uncleanable))
	for path, err := range s.Uncleanable {
		partitions[filepath.Base(path)] = err
	}
	s.Uncleanable = partitions
	return s
}

// cleanWorst compacts one log; nil if none is due. Only the first call of a round seals, or
// a busy writer would keep the round from ending.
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

// These bound the compaction that Close does.
const (
	closeCleaningTime  = 5 * time.Second
	closeCleaningBytes = 256 << 20
)

// cleanBriefly compacts the small logs that this Dir has appended to, if they are due.
func (d *Dir) cleanBriefly() {
	if d.opts.ManualCleaning || d.opts.Cleaner.BytesPerSecond > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeCleaningTime)
	defer cancel()
	for _, p := range d.all() {
		l := p.log.Load()
		if l == nil || l.append.bytes.Load() == 0 || !l.settings().CleanupPolicy.Compacts() {
			continue
		}
		if size, err := l.Size(); err == nil && size <= closeCleaningBytes && ctx.Err() == nil {
			l.rewriter.SealIfDue(time.Now())
			_, _ = d.cleaner.CleanWorst(ctx, []*Log{l}) // the error is the timeout
		}
	}
}
