package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

type failure struct {
	err   error
	at    time.Time
	pause time.Duration // before the next attempt
	// waiting is when the partition began to wait for a leader or a marker, by Copier.now. It is zero if the
	// failure has another cause. While this field is set, the partition is retried even without Options.Persist.
	// A copy without Options.Follow waits only a limited time, and then clears the field.
	waiting time.Time
}

// mustWait reports whether a partition has failed because it lacks a leader or a marker.
func mustWait(err error) bool { return kafka.IsLeaderless(err) || errors.Is(err, ErrUnconfirmed) }

// now returns the time of a clock that stops while the source or the target throttles the copy.
func (c *Copier) now() time.Time {
	now := time.Now()
	for _, side := range []any{c.source, c.target} {
		if cluster, ok := side.(interface{ paused() time.Duration }); ok {
			now = now.Add(-cluster.paused())
		}
	}
	return now
}

// due reports whether the partition is inactive and should be attached now. A failed partition is retried only
// if Options.Persist is set or the partition is waiting (see mustWait). Such a partition is due once
// failure.pause has passed.
func (c *Copier) due(p *partition) bool {
	f, failed := c.failures[p.TopicPartition] // no lock is needed: only this goroutine changes the map
	return !p.active && (!failed || (c.opts.Persist || !f.waiting.IsZero()) && time.Since(f.at) > f.pause)
}

// firstWaiting returns the error of the first partition that waits for a leader or a marker, or nil.
func (c *Copier) firstWaiting() error {
	for _, tp := range slices.SortedFunc(maps.Keys(c.failures), compare) {
		if f := c.failures[tp]; !f.waiting.IsZero() {
			return f.err
		}
	}
	return nil
}

func (c *Copier) succeed(p *partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.failures, p.TopicPartition)
}

// failSource is like Copier.fail, but for an error from reading the source. Some errors suggest that the log
// has just been deleted or shortened. For those, failSource records no failure, and lets the next step check
// what has happened.
func (c *Copier) failSource(ctx context.Context, err error, p *partition) error {
	switch {
	case c.opts.Follow && isGone(err):
		p.active, c.relist = false, true
		return nil
	case p.active && p.misses < 3 && (errors.Is(err, seglog.ErrOffsetOutOfRange) || errors.Is(err, seglog.ErrTruncated)):
		p.misses++ // the checks of the next step show whether records are lost
		return nil
	}
	return c.fail(ctx, err, p)
}

// fail deactivates partitions because of err, and does nothing if err is nil. It returns an error only if the
// session must end.
func (c *Copier) fail(ctx context.Context, err error, parts ...*partition) error {
	waits := mustWait(err)
	if err == nil || ctx.Err() != nil || isTransient(err) && !waits {
		return err
	}
	for _, p := range parts {
		wasActive := p.active
		p.active = false
		if wasActive && c.forced(p, err) {
			continue // record no failure: attaching the partition again moves its position
		}
		if c.opts.Follow && errors.Is(err, seglog.ErrOffline) {
			c.relist = true
			continue
		}
		before := c.failures[p.TopicPartition]
		f := failure{err: fmt.Errorf("%s: %w", p, err), at: time.Now()}
		f.pause = min(max(2*before.pause, firstRetry*c.opts.Interval), lastRetry*c.opts.Interval)
		if since := cmp.Or(before.waiting, c.now()); waits && (c.opts.Follow || c.now().Sub(since) < lastRetry*c.opts.Interval) {
			f.waiting, f.pause = since, min(f.pause, maxPause*c.opts.Interval)
		} else if waits {
			f.err = fmt.Errorf("%w; gave up after %v, and the next run copies the rest", f.err, lastRetry*c.opts.Interval)
		} else if c.opts.Persist {
			c.warnf("%v", f.err)
		}
		c.mu.Lock()
		c.failures[p.TopicPartition] = f
		c.mu.Unlock()
	}
	return nil
}

// forced reports whether Options.Force lets the partition continue after err.
func (c *Copier) forced(p *partition, err error) bool {
	return isForcible(err) && c.opts.Force.Match(p.Topic)
}
