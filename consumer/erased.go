package consumer

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// This file keeps records that are in memory from being delivered or copied after seglog.Log.Erase has removed them.

// errErased makes ExactlyOnce read its input again.
var errErased = fmt.Errorf("%w: a record of the input was erased", ErrStale)

// origin is the log from which records were read, and the result of Invalidations.Erasures before that read.
type origin struct {
	log      *seglog.Log
	erasures int64
}

// erasedSince reports whether the partition has had an erasure since the read. It may have another Log by now.
func (c *Consumer) erasedSince(tp offsetslog.TopicPartition, o origin) bool {
	switch changes := o.log.Hooks().Invalidations(); {
	case changes.Erasures() != o.erasures:
		return true
	case !changes.Closed():
		return false
	}
	log, err := c.dir.Partition(tp.Topic, tp.Partition)
	return err == nil && log != o.log && log.Hooks().Invalidations().Erasures() != o.erasures
}

// isErased reports whether a record that was read has left its log, and the log has had an erasure since. If the record
// is below the log start, the erasure may have been meant for it too. The result `deleted` is then true.
func (c *Consumer) isErased(ctx context.Context, tp offsetslog.TopicPartition, o origin, offset int64) (erased, deleted bool, _ error) {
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
