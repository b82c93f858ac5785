package consumer

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/offsetslog"
)

// This file keeps records that are in memory from being delivered or copied after an erasure, a truncation or the
// deletion of their partition has removed them.

// errRemoved makes ExactlyOnce read its input again.
var errRemoved = fmt.Errorf("%w: a record of the input was erased or replaced", ErrStale)

// origin is the log from which records were read, the result of Invalidations.Erasures before that read, and a revision
// at which the partition had those records. It is the zero value in a Batch that a program has made.
type origin struct {
	log      *seglog.Log
	erasures int64
	revision revisions.Running
}

// keptSince returns the offset from which the partition no longer has the records of a read, because it was truncated or
// deleted, or revisions.Unchanged. The caller may hold mu.
func (c *Consumer) keptSince(tp offsetslog.TopicPartition, o origin) int64 {
	if o.log == nil || o.revision.Unrewound() && !o.log.Hooks().Invalidations().Closed() {
		return revisions.Unchanged
	}
	now := c.current(tp, nil)
	if u := o.revision.Check(now, 0); !now.Absent && !u.Recreated {
		return u.Kept
	}
	return 0
}

// withoutRemoved returns the records of a batch that its partition still has. It does not change the batch.
func (c *Consumer) withoutRemoved(ctx context.Context, b *Batch) (left []seglog.Record, _ error) {
	if c.keptSince(b.TopicPartition, b.origin) >= b.Next && !c.erasedSince(b.TopicPartition, b.origin) {
		return b.Records, nil
	}
	for _, r := range b.Records {
		if removed, _, err := c.isRemoved(ctx, b.TopicPartition, b.origin, r.Offset); err != nil {
			return nil, err
		} else if !removed {
			left = append(left, r)
		}
	}
	return left, nil
}

// erasedSince reports whether the partition has had an erasure since the read. It may have another Log by now.
func (c *Consumer) erasedSince(tp offsetslog.TopicPartition, o origin) bool {
	if o.log == nil {
		return false
	}
	switch changes := o.log.Hooks().Invalidations(); {
	case changes.Erasures() != o.erasures:
		return true
	case !changes.Closed():
		return false
	}
	log, err := c.dir.Partition(tp.Topic, tp.Partition)
	return err == nil && log != o.log && log.Hooks().Invalidations().Erasures() != o.erasures
}

// isRemoved reports whether a record that was read is not kept, or has left a log that has had an erasure since. If the
// record is below the log start, the erasure may have been meant for it too. The result `deleted` is then true.
func (c *Consumer) isRemoved(ctx context.Context, tp offsetslog.TopicPartition, o origin, offset int64) (removed, deleted bool, _ error) {
	if offset >= c.keptSince(tp, o) {
		return true, false, nil
	}
	if !c.erasedSince(tp, o) {
		return false, false, nil
	}
	for {
		log, err := c.awaitLog(ctx, tp)
		if err == nil {
			_, err = log.GetUncommitted(offset)
		}
		switch {
		case err == nil:
			return false, false, nil
		case errors.Is(err, seglog.ErrNoRecord), errors.Is(err, seglog.ErrNoPartition):
			return true, false, nil
		case errors.Is(err, seglog.ErrOffsetOutOfRange):
			return true, offset < log.Offsets().Start, nil
		case log == nil || !errors.Is(err, seglog.ErrClosed) || !c.reopened(tp, log):
			return false, false, &PartitionError{tp, offset, err}
		}
	}
}

// awaitLog returns the log of a partition. It waits while the partition is offline for a repair.
func (c *Consumer) awaitLog(ctx context.Context, tp offsetslog.TopicPartition) (*seglog.Log, error) {
	for {
		log, err := c.dir.Partition(tp.Topic, tp.Partition)
		if !c.notYetOpen(err) {
			return log, err
		}
		if err := c.wait(ctx, c.opts.RetryBackoff); err != nil {
			return nil, err
		}
	}
}

// delayErasuresOf keeps the erasures of some partitions from returning until `end` is called.
func (c *Consumer) delayErasuresOf(partitions ...offsetslog.TopicPartition) (end func()) {
	var ends []func()
	for _, tp := range partitions {
		if log, err := c.dir.Partition(tp.Topic, tp.Partition); err == nil { // otherwise no erasure can run
			ends = append(ends, log.Hooks().Invalidations().DelayErasures())
		}
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}
