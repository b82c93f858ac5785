package consumer

import (
	"context"
	"slices"
	"time"

	"github.com/seglog/seglog/offsetslog"
)

// This file commits past the offsets that have nothing to deliver: markers, aborted records and gaps. Poll does not
// return for them, so nobody else would commit, and a log that the group holds would stay full.

// unheldInterval is how often a consumer that has passed such offsets checks whether its group now holds the topic.
const unheldInterval = 5 * time.Second

// hasPassedLocked reports whether the position follows offsets that have delivered nothing, and may not be committed.
// The consumer of a read-only Dir holds nothing, and its stored offset may be that of replaced records.
func (c *Consumer) hasPassedLocked(p *partition) bool {
	return c.opts.Group != "" && !c.readOnly && p.position > max(p.delivered, p.released)
}

// passed is a commit that is allowed if the group has committed the offset `delivered`.
type passed struct {
	numbered
	seeks     int
	delivered int64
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
		if !c.hasPassedLocked(p) || time.Now().Before(p.releaseAt) {
			continue
		}
		if due == nil {
			due = map[*partition]passed{}
		}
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
	if stored.Offset >= o.Offset {
		return true, nil
	}
	if max(stored.Offset, log.Offsets().Start) < o.delivered {
		return false, nil
	}
	o.Metadata = stored.Metadata
	r := &commit{offsets: map[*partition]numbered{p: o.numbered}}
	result, err := c.send(ctx, r)
	if err == nil {
		err = result.of(r)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return err == nil && p.sent == o.call, err
}
