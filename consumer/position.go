package consumer

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/offsetslog"
)

// setLocked sets the place by other means than reading, which ends what is in flight.
func (p *partition) setLocked(to place) {
	p.place, p.reset, p.missed = to, nil, false
	p.confirmLocked()
	p.epochs = nil
	p.delivered, p.released = to.position, to.position
	p.seeks++
	if p.safe != nil {
		p.generation = p.safe.Reset(to.position)
	}
}

// Seek sets the position of a partition: the next Poll reads from there. Records that
// were delivered before can no longer be completed. An offset that the log does not hold
// is dealt with in Poll, as Options.OffsetReset says.
func (c *Consumer) Seek(tp offsetslog.TopicPartition, offset int64) error {
	return c.SeekToEpoch(tp, offset, -1)
}

// SeekToEpoch is Seek with the leader epoch of the record before, from a Batch, by which
// Poll notices that the log was truncated below the position since (KIP-320). Only
// [seglog.Log.CheckPosition] shows that the partition was deleted and created again.
func (c *Consumer) SeekToEpoch(tp offsetslog.TopicPartition, offset int64, leaderEpoch int32) error {
	if offset < 0 {
		return &PartitionError{tp, offset, offsetslog.ErrInvalidRequest}
	}
	return c.each([]offsetslog.TopicPartition{tp}, func(p *partition) {
		if now := c.current(tp, nil); p.position < 0 || p.missed {
			p.revision = revisions.Now().At(now, offset)
		} else {
			p.revision = p.revision.Sought(now, p.position, offset)
		}
		p.setLocked(place{offset, leaderEpoch})
	})
}

// SeekToBeginning sets the positions of partitions to the starts of their logs. It is done
// when they are next needed.
func (c *Consumer) SeekToBeginning(partitions ...offsetslog.TopicPartition) error {
	return c.each(partitions, func(p *partition) { p.needLocked(Earliest) })
}

// SeekToEnd sets the positions of partitions to the ends of their logs, or with
// seglog.ReadCommitted to their last stable offsets. It is done when they are next
// needed.
func (c *Consumer) SeekToEnd(partitions ...offsetslog.TopicPartition) error {
	return c.each(partitions, func(p *partition) { p.needLocked(Latest) })
}

// needLocked discards the position, so that it is looked up again.
func (p *partition) needLocked(r OffsetReset) {
	p.setLocked(place{-1, -1})
	p.reset = &r
}

// Position is the offset of the next record that Poll delivers from a partition, which is
// also what CommitSync commits unless Options.MaxInFlight is set. If it is not known yet
// it is found.
func (c *Consumer) Position(ctx context.Context, tp offsetslog.TopicPartition) (int64, error) {
	for {
		position, err := c.known(tp)
		if position >= 0 || err != nil {
			return position, err
		}
		if err := c.locate(ctx, tp); err != nil {
			return -1, err
		}
		if position, err := c.known(tp); position >= 0 || err != nil {
			return position, err
		}
		if err := c.wait(ctx, c.opts.RetryBackoff); err != nil {
			return -1, err
		}
	}
}

func (c *Consumer) known(tp offsetslog.TopicPartition) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.mu.assigned[tp]
	switch {
	case c.life.Err() != nil:
		return -1, ErrClosed
	case p == nil:
		return -1, &PartitionError{tp, -1, ErrNotAssigned}
	}
	return p.position, nil
}

// Committed returns what the group has committed for partitions, assigned or not. Where
// that is nothing the Offset is -1. A transaction that has not ended yet is waited for.
func (c *Consumer) Committed(ctx context.Context, partitions ...offsetslog.TopicPartition) ([]offsetslog.Fetched, error) {
	if c.opts.Group == "" {
		return nil, ErrNoGroup
	}
	for {
		fetched, err := c.fetch(ctx, partitions)
		for _, f := range fetched {
			err = errors.Join(err, f.Err)
		}
		if !retriable(err) || storageFault(err) {
			return fetched, err
		}
		if err := c.wait(ctx, c.opts.RetryBackoff); err != nil {
			return nil, err
		}
	}
}

func (c *Consumer) fetch(ctx context.Context, partitions []offsetslog.TopicPartition) ([]offsetslog.Fetched, error) {
	fetched, err := c.opts.Coordinator.Fetch(ctx, offsetslog.FetchRequest{Group: c.opts.Group, Partitions: partitions, RequireStable: true})
	return fetched, c.explain(err)
}

// Lag is how many offsets lie between the position of a partition, or the start of its log
// if that is above it, and the end of what can be read; -1 while the position is not known,
// 0 at the least.
func (c *Consumer) Lag(tp offsetslog.TopicPartition) (int64, error) {
	position, err := c.known(tp)
	if position < 0 || err != nil {
		return -1, err
	}
	log, err := c.dir.Partition(tp.Topic, tp.Partition)
	if err != nil {
		return -1, &PartitionError{tp, position, err}
	}
	return max(0, end(log, c.opts.Isolation)-max(position, log.Offsets().Start)), nil
}

// unlocated is a partition without a position, at one moment.
type unlocated struct {
	fetched
	reset *OffsetReset
}

// locate finds the positions of partitions that have none, of all if none is named: where
// a Seek says, what is committed, or where Options.OffsetReset says. What can be tried
// again is left for a later call, and else the error is that of the first that failed.
func (c *Consumer) locate(ctx context.Context, only ...offsetslog.TopicPartition) error {
	c.mu.Lock()
	var missing []unlocated
	var ask []offsetslog.TopicPartition
	for tp, p := range c.mu.assigned {
		if p.position >= 0 || len(only) > 0 && tp != only[0] {
			continue
		}
		missing = append(missing, unlocated{fetched{p: p, seeks: p.seeks, revision: revisions.Now()}, p.reset})
		if p.reset == nil && c.opts.Group != "" {
			ask = append(ask, tp)
		}
	}
	c.mu.Unlock()
	if len(missing) == 0 {
		return nil
	}
	committed, err := c.committed(ctx, ask)
	if err != nil {
		return c.later(err)
	}
	for _, u := range missing {
		if one := c.locateOne(ctx, &u.fetched, u.reset, committed[u.p.TopicPartition]); err == nil {
			err = one
		}
	}
	return err
}

// later notes when to try again, if there is any use in it.
func (c *Consumer) later(err error) error {
	if !retriable(err) && !c.notYetOpen(err) || storageFault(err) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.locateAt = time.Now().Add(c.opts.RetryBackoff)
	return nil
}

func (c *Consumer) committed(ctx context.Context, ask []offsetslog.TopicPartition) (map[offsetslog.TopicPartition]offsetslog.Fetched, error) {
	if len(ask) == 0 {
		return nil, nil
	}
	fetched, err := c.fetch(ctx, sorted(func(yield func(offsetslog.TopicPartition) bool) {
		for _, tp := range ask {
			if !yield(tp) {
				return
			}
		}
	}))
	byPartition := make(map[offsetslog.TopicPartition]offsetslog.Fetched, len(fetched))
	for _, f := range fetched {
		byPartition[f.TopicPartition] = f
	}
	return byPartition, err
}

// locateOne finds the position of one partition. stored is the zero value if nothing was asked.
func (c *Consumer) locateOne(ctx context.Context, f *fetched, reset *OffsetReset, stored offsetslog.Fetched) error {
	if stored.Err != nil {
		return c.later(stored.Err)
	}
	tp := f.p.TopicPartition
	log, err := c.logToRead(tp)
	if c.notYetOpen(err) {
		return c.later(err)
	}
	if err != nil {
		return &PartitionError{tp, -1, err}
	}
	now := c.current(tp, log)
	switch {
	case reset != nil:
		to := target(log, *reset, c.opts.Isolation)
		c.settle(f, place{to, -1}, f.revision.At(now, to))
		return nil
	case stored.Topic == "" || stored.Offset < 0:
		return c.reset(f, log, -1, ErrNoOffset)
	}
	f.from = place{stored.Offset, stored.LeaderEpoch}
	u := f.revision.At(now, stored.Offset).Resume(now, revisions.Stored{
		Position: stored.Offset, Epoch: stored.LeaderEpoch, TopicID: stored.TopicID, Text: stored.Revision,
	})
	switch {
	case u.Invalidates(stored.Offset):
		_, err = c.follow(f, log, u)
	case stored.RewoundFrom > stored.Offset && !c.hasReported(stored):
		to := max(stored.Offset, log.Offsets().Start)
		f.from.position = stored.RewoundFrom
		if err = c.rewind(f, log, u.Now, to); err == nil {
			c.reportOvertaken(tp, stored.Offset, to)
		}
	case c.settle(f, f.from, u.Now):
		c.resumeRelease(ctx, f, log)
	}
	return err
}

// settle sets the place of a partition, unless it was sought meanwhile. It reports
// whether it did.
func (c *Consumer) settle(f *fetched, to place, revision revisions.Running) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.p.seeks != f.seeks {
		return false
	}
	f.p.setLocked(to)
	f.p.revision = revision
	return true
}

func target(log *seglog.Log, r OffsetReset, isolation seglog.Isolation) int64 {
	if r == Earliest {
		return log.Offsets().Start
	}
	return end(log, isolation)
}

// reset sets the place as Options.OffsetReset says, because of cause.
func (c *Consumer) reset(f *fetched, log *seglog.Log, from int64, cause error) error {
	p := f.p
	if c.opts.OffsetReset == None {
		return &PartitionError{p.TopicPartition, from, cause}
	}
	to := log.Offsets().Start
	overtaken := 0 <= from && from < to
	if c.opts.OffsetReset == Latest && !overtaken && (from >= 0 || !c.isAdded(p)) {
		to = end(log, c.opts.Isolation)
	}
	if !c.settle(f, place{to, -1}, f.revision.At(c.current(p.TopicPartition, log), to)) {
		return nil
	}
	if overtaken {
		c.reportOvertaken(p.TopicPartition, from, to)
	}
	c.reportReset(p.TopicPartition, from, to, &PartitionError{p.TopicPartition, from, cause})
	return nil
}

// isAdded reports whether a partition was created after the consumer had subscribed to its topic.
func (c *Consumer) isAdded(p *partition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	count, subscribed := c.mu.firstCounts[p.Topic]
	return subscribed && p.Partition >= count
}

// reportReset reports that the consumer has set its position. The first position, with from = -1, is not logged.
func (c *Consumer) reportReset(tp offsetslog.TopicPartition, from, to int64, cause error) {
	if from >= 0 {
		condition.Notice.Warn(c.logger(), "a consumer has reset its position",
			"group", c.opts.Group, "topic", tp.Topic, "partition", tp.Partition, "from", from, "to", to, "cause", cause)
	}
	if c.opts.Events.Reset != nil {
		c.opts.Events.Reset(tp, from, to, cause)
	}
}

func (c *Consumer) logger() *slog.Logger {
	return c.dir.Hooks().ReportingLogger(cmp.Or(c.opts.Logger, c.dir.Options().Logger, slog.Default()))
}

// reportOvertaken reports that the consumer skips the offsets [from, to), if there are any.
func (c *Consumer) reportOvertaken(tp offsetslog.TopicPartition, from, to int64) {
	if from >= to {
		return
	}
	condition.Overtaken(c.logger(), c.opts.Group, tp.Topic, tp.Partition, from, to)
	if c.opts.Events.Overtaken != nil {
		c.overtaking.Lock()
		defer c.overtaking.Unlock()
		c.opts.Events.Overtaken(tp, from, to)
	}
}
