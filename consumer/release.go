package consumer

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// This file commits past the offsets that have nothing to deliver: markers, aborted records and gaps. Poll does not
// return for them, so nobody else would commit, and a log that the group holds would stay full.

// unheldInterval is how often a consumer that has passed such offsets checks whether its group now holds the topic.
const unheldInterval = 5 * time.Second

// nextReleaseLocked returns the time of the next release, if the position follows offsets that have delivered nothing,
// and may not be committed. The consumer of a read-only Dir holds nothing, and its stored offset may be that of
// replaced records.
func (c *Consumer) nextReleaseLocked(p *partition) (at time.Time, ok bool) {
	switch {
	case c.opts.Group == "" || c.readOnly || p.position <= p.delivered:
		return time.Time{}, false
	case p.position > p.released:
		return p.releaseAt, true
	}
	recheck := c.mu.recheck[p.TopicPartition]
	return p.releaseAt, recheck != nil && recheck.Load()
}

// watchCommitsLocked precedes a release, and makes it due again after any later commit of the group. A program can
// repeat its last commit in a transaction, where raisedLocked does not see it.
func (c *Consumer) watchCommitsLocked(p *partition) {
	if !c.opts.ManualCommit || c.ownsCommits {
		return
	}
	recheck := c.mu.recheck[p.TopicPartition]
	if recheck == nil {
		recheck = new(atomic.Bool)
		c.mu.recheck[p.TopicPartition] = recheck
		context.AfterFunc(c.life, c.dir.Hooks().GroupPositions().Watch(c.opts.Group, p.Topic, p.Partition, func() {
			if !recheck.Swap(true) {
				c.wakeUp()
			}
		}))
	}
	recheck.Store(false)
	p.released = p.delivered // so that it stays due until it succeeds
}

// resumeRelease follows the first position of a partition, if that is a committed offset. An earlier consumer may have
// released the offsets before it, and the program may repeat the commit that it had made then.
func (c *Consumer) resumeRelease(ctx context.Context, f *fetched, log *seglog.Log) {
	p, start := f.p, log.Offsets().Start
	if !c.opts.ManualCommit || c.ownsCommits || c.readOnly || f.from.position <= start ||
		!slices.Contains(c.dir.RetentionGroups(p.Topic), c.opts.Group) || f.from.position > end(log, c.opts.Isolation) {
		return
	}
	delivered := start
	for r, err := range log.RecordsBackward(ctx, seglog.FromStart, &seglog.IterOptions{Isolation: c.opts.Isolation, To: f.from.position}) {
		if err != nil { // the consumer does not need these records
			return
		}
		delivered = r.Offset + 1
		break
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.seeks == f.seeks+1 && p.delivered == f.from.position { // nothing has happened since settle
		p.delivered, p.released = delivered, delivered
	}
}

// passed is a commit that is allowed if the group has committed the offset `delivered`.
type passed struct {
	numbered
	seeks     int
	delivered int64
}

// emptyRange is the latest run of offsets that a consumer has released in a partition. A commit within it is raised to
// its end. A program that repeats its last commit would otherwise undo the release.
type emptyRange struct {
	first int64
	end   numbered
}

// emptyRangeLocked returns the partition's range, unless its offsets may have other records by now.
func (c *Consumer) emptyRangeLocked(tp offsetslog.TopicPartition) (r emptyRange, ok bool) {
	r, ok = c.mu.empty[tp]
	return r, ok && !c.check(tp, r.end.Offset, r.end.revision).Invalidates(r.end.Offset)
}

// noteEmpty records the offsets that o passes. It extends the previous range if no record was delivered in between.
func (c *Consumer) noteEmpty(o passed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := o.delivered
	if before, ok := c.emptyRangeLocked(o.TopicPartition); ok && before.first <= first && first <= before.end.Offset {
		first = before.first
	}
	c.mu.empty[o.TopicPartition] = emptyRange{first, o.numbered}
}

// raisedLocked returns o, moved to the end of the empty range if it lies within that range.
func (c *Consumer) raisedLocked(o numbered) numbered {
	if r, ok := c.emptyRangeLocked(o.TopicPartition); ok && r.first <= o.Offset && o.Offset < r.end.Offset {
		o.Offset, o.LeaderEpoch = r.end.Offset, r.end.LeaderEpoch
	}
	return o
}

// releasePassed commits the positions of the partitions in which all delivered records are committed. It waits for
// that commit, which could otherwise undo a later one within a transaction. The caller holds turn.
func (c *Consumer) releasePassed(ctx context.Context) {
	due := c.dueForRelease()
	if len(due) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.APITimeout)
	defer cancel()
	for p, o := range due {
		next := c.opts.RetryBackoff
		var done bool
		if c.ownsCommits || slices.Contains(c.dir.RetentionGroups(p.Topic), c.opts.Group) {
			var err error
			done, err = c.release(ctx, p, o)
			if ctx.Err() == nil && (!retriable(err) || storageFault(err)) {
				c.commitFailed(err)
			}
		} else {
			next = unheldInterval
		}
		c.mu.Lock()
		p.releaseAt = time.Now().Add(next)
		if done && p.seeks == o.seeks {
			p.released = o.Offset
		}
		c.mu.Unlock()
	}
}

func (c *Consumer) dueForRelease() (due map[*partition]passed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.mu.order {
		if at, ok := c.nextReleaseLocked(p); !ok || time.Now().Before(at) {
			continue
		}
		if due == nil {
			due = map[*partition]passed{}
		}
		c.watchCommitsLocked(p)
		o := c.number(p, p.position, "")
		o.call = p.sent // so that any commit of the program outranks this one
		due[p] = passed{o, p.seeks, p.delivered}
	}
	return due
}

// release reports whether the group has the offset of o afterwards. It keeps the metadata of the last commit.
func (c *Consumer) release(ctx context.Context, p *partition, o passed) (done bool, _ error) {
	fetched, err := c.fetch(ctx, []offsetslog.TopicPartition{p.TopicPartition})
	if err != nil || len(fetched) != 1 || fetched[0].Err != nil { // a transaction may be about to commit an offset
		return false, err
	}
	log, err := c.dir.Partition(p.Topic, p.Partition)
	if err != nil {
		return false, nil // the next read reports it
	}
	stored := fetched[0]
	if max(stored.Offset, log.Offsets().Start) < o.delivered {
		return false, nil
	}
	c.noteEmpty(o)
	if stored.Offset < o.Offset {
		o.Metadata = stored.Metadata
		r := &commit{offsets: map[*partition]numbered{p: o.numbered}}
		var result refused
		if result, err = c.send(ctx, r); err == nil {
			err = result.of(r)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return err == nil && p.sent == o.call, err
}
