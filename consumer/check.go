package consumer

import (
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/offsetslog"
)

// This file checks positions, and acts on the result. Each position has a revision; package revisions compares that
// with the partition.

// check returns what has changed since a position had a revision. The caller may hold mu.
func (c *Consumer) check(tp offsetslog.TopicPartition, position int64, was revisions.Running) revisions.Update {
	return was.Check(c.current(tp, nil), position)
}

// current returns the partition as it is now. If log is nil, that has the log which is open, if any.
func (c *Consumer) current(tp offsetslog.TopicPartition, log *seglog.Log) revisions.Partition {
	return c.dir.Hooks().Revised(tp.Topic, tp.Partition, log)
}

// follow acts on a check of the place f.from. It reports whether anything has changed; the caller must then drop what
// it has read.
func (c *Consumer) follow(f *fetched, log *seglog.Log, u revisions.Update) (changed bool, err error) {
	p, from := f.p, f.from.position
	switch {
	case u.Recreated: // also with Latest, because all of its records are new to the consumer
		err = c.restart(f, log, u.Now, seglog.ErrRecreated)
	case u.Kept < from:
		to := max(u.Kept, log.Offsets().Start)
		if err = c.rewind(f, log, u.Now, to); err == nil {
			c.reportOvertaken(p.TopicPartition, from, to)
		}
	case u.Expired && !f.revision.Blank():
		err = c.missTombstone(f, log, u.Now)
	case u.Expired, u.Kept != revisions.Unchanged: // only what was read ahead is affected
		c.revise(f, u.Now)
	default:
		return false, nil
	}
	if err == nil {
		c.wakeUp()
	}
	return true, err
}

// revise gives a position another revision, unless the partition was sought meanwhile. It reports whether it did.
func (c *Consumer) revise(f *fetched, now revisions.Running) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.p.seeks != f.seeks {
		return false
	}
	f.p.revision = now
	return true
}

// restart moves to the log start, unless OffsetReset is None.
func (c *Consumer) restart(f *fetched, log *seglog.Log, now revisions.Running, cause error) error {
	tp, start := f.p.TopicPartition, log.Offsets().Start
	cause = &PartitionError{tp, f.from.position, cause}
	if c.opts.OffsetReset == None {
		return cause
	}
	if c.settle(f, place{start, -1}, now.At(c.current(tp, log), start)) {
		c.reportReset(tp, f.from.position, start, cause)
	}
	return nil
}

// rewind goes back to where the log was cut, unless OffsetReset is None; with MaxInFlight to the
// first record that is not finished, since what was in flight is forgotten.
// (SubscriptionState.maybeCompleteValidation)
func (c *Consumer) rewind(f *fetched, log *seglog.Log, now revisions.Running, to int64) error {
	p, from := f.p, f.from.position
	cause := &PartitionError{p.TopicPartition, from, fmt.Errorf("%w: the log diverges from the consumed records at offset %d", seglog.ErrTruncated, to)}
	if c.opts.OffsetReset == None {
		return cause
	}
	c.mu.Lock()
	c.mu.reported[p.TopicPartition] = to
	c.mu.Unlock()
	if p.safe != nil {
		if safe := p.safe.Position(); safe >= 0 { // else nothing was in flight
			to = min(to, max(safe, log.Offsets().Start))
		}
	}
	if c.settle(f, place{to, -1}, now) {
		c.reportReset(p.TopicPartition, from, to, cause)
	}
	return nil
}

// missTombstone reports that compaction has removed a record which the consumer needed, and reads the partition again. A
// Queue and ExactlyOnce stay where they are: they would repeat their work, and still not get the record.
func (c *Consumer) missTombstone(f *fetched, log *seglog.Log, now revisions.Running) error {
	tp, from := f.p.TopicPartition, f.from.position
	current := c.current(tp, log)
	cause := revisions.Missed(current.Log.Latest())
	if c.opts.OffsetReset == None {
		c.mu.Lock()
		defer c.mu.Unlock()
		f.p.missed = f.p.seeks == f.seeks
		return &PartitionError{tp, from, cause}
	}
	if cause == seglog.ErrTombstoneExpired {
		condition.MissedTombstone(c.logger(), c.opts.Group, tp.Topic, tp.Partition, from)
	}
	if !c.ownsCommits {
		return c.restart(f, log, now, cause)
	}
	if c.revise(f, now.Told(current)) {
		c.reportReset(tp, from, from, &PartitionError{tp, from, cause})
	}
	return nil
}

// revisionText returns the text that a commit stores. It is "" if the log cannot be opened.
func (c *Consumer) revisionText(o numbered) string {
	log, err := c.dir.Partition(o.Topic, o.Partition)
	switch {
	case err != nil:
		return ""
	case c.readOnly: // the writer cannot lower the commit
		return o.revision.FullText(c.current(o.TopicPartition, log), o.Offset)
	}
	return o.revision.ShortText(c.current(o.TopicPartition, log), o.Offset)
}
