package consumer

import (
	"errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/offsetslog"
)

// This file keeps commits valid when a partition of the Dir loses its end.

// noteRead records what the last read has passed, for the commits that will refer to it. The caller holds turn.
func (c *Consumer) noteRead(f *fetched) {
	p := f.p
	if c.opts.Group == "" || len(p.reader.epochs) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.seeks != f.seeks {
		return
	}
	for _, run := range p.reader.epochs {
		p.epochs.add(run)
	}
	p.epochs = p.epochs[max(0, len(p.epochs)-maxEpochRuns):]
	c.reachedLocked(p.TopicPartition, p.reader.position, f.revision)
}

// reachedLocked tells the partition how far the group has come, so that the coordinator can judge commits.
func (c *Consumer) reachedLocked(tp offsetslog.TopicPartition, position int64, r revisions.Running) {
	t := c.dir.Hooks().Rewinds(tp.Topic, tp.Partition)
	if t == nil || c.life.Err() != nil {
		return
	}
	if c.mu.trackers[tp] != t {
		c.forgetDeletedLocked()
		t.Join(c.opts.Group)
		c.mu.trackers[tp] = t
	}
	t.Reached(c.opts.Group, position, r.Mark())
}

// forgetDeletedLocked drops the trackers of deleted partitions, each of which keeps a closed log in memory.
func (c *Consumer) forgetDeletedLocked() {
	if len(c.mu.trackers) <= 2*len(c.mu.assigned) {
		return
	}
	for tp, t := range c.mu.trackers {
		if c.dir.Hooks().Rewinds(tp.Topic, tp.Partition) != t {
			delete(c.mu.trackers, tp)
			delete(c.mu.reported, tp)
			delete(c.mu.empty, tp)
		}
	}
}

// errTruncating makes the consumer look again later; see notYetOpen.
var errTruncating = errors.New("a truncation is running")

// logToRead returns the log of a partition, or errTruncating. A truncation holds locks of the log, and no context ends
// a wait for those.
func (c *Consumer) logToRead(tp offsetslog.TopicPartition) (*seglog.Log, error) {
	if c.isTruncating(tp) {
		return nil, errTruncating
	}
	return c.dir.Partition(tp.Topic, tp.Partition)
}

// isTruncating reports whether a truncation is running. It changes the log before it notes its rewind, and only the
// rewind says where the consumer must continue.
func (c *Consumer) isTruncating(tp offsetslog.TopicPartition) bool {
	return c.dir.Hooks().Rewinds(tp.Topic, tp.Partition).Locked()
}

// lowered returns the commit of o, lowered if the partition was rewound since its position was read.
func (c *Consumer) lowered(o numbered) offsetslog.Commit {
	commit := o.Commit
	end := c.check(o.TopicPartition, o.Offset, o.revision).Kept
	if c.readOnly { // the coordinator does this only for its own Dir
		end = min(end, c.dir.Hooks().Rewinds(o.Topic, o.Partition).Limit(c.opts.Group, o.Offset))
	}
	if end < o.Offset {
		commit.Offset = end
		commit.LeaderEpoch = -1
		commit.RewoundFrom = o.Offset
	}
	return commit
}

// hasReported reports whether Events.Reset was called for the rewind that has lowered a committed offset.
func (c *Consumer) hasReported(f offsetslog.Fetched) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	to, found := c.mu.reported[f.TopicPartition]
	return found && to == f.Offset
}
