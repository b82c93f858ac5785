package consumer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/offsetslog"
)

// OffsetAndMetadata is a position to be committed: the offset of the next record to be
// read, and whatever is to be remembered with it.
type OffsetAndMetadata struct {
	Offset   int64
	Metadata string
}

// commit is one call for a commit.
type commit struct {
	offsets map[*partition]numbered
	done    func(error) // nil if nobody wants to know
	// periodic says that only Options.AutoCommitInterval asks for the commit, so unchanged offsets are not written.
	periodic bool
}

// numbered is an offset with the number of the call: of two for the same partition the
// one with the higher number counts, in whatever order they are sent.
type numbered struct {
	call     int64
	revision revisions.Running
	offsetslog.Commit
}

// CommitSync commits positions of partitions, or with nil those of all partitions as they
// are now: behind what Poll has returned, or before the first record that is not
// completed if Options.MaxInFlight is set. It returns when they are on disk.
//
// What the coordinator can only not do now is tried again until ctx ends, or for
// Options.APITimeout if it has no deadline. Other errors are final: with
// offsetslog.ErrRebalancing, ErrIllegalGeneration or ErrUnknownMember the group goes on
// without the consumer until it calls Poll, and somebody will get the records again.
// Offsets that were refused by themselves are *PartitionErrors; all others were
// committed. If the error matches seglog.ErrUnconfirmed, the commit may still take effect.
//
// A commit that was called for later is never undone by one called for earlier, and none
// for a partition that has gone is sent: ErrStale. Of records that are not on disk yet
// the log is synced first, so that no committed offset can lie above the end of a log
// that was opened after a crash.
func (c *Consumer) CommitSync(ctx context.Context, offsets map[offsetslog.TopicPartition]OffsetAndMetadata) error {
	r, err := c.newCommit(offsets)
	if err != nil {
		return err
	}
	return c.sendRetrying(ctx, r)
}

// CommitAsync is CommitSync without the wait and without a second try. Commits that are
// called for while another is being sent go together. done, if not nil, is called with the
// result, from another goroutine, in the order of the calls; it must not wait for the
// consumer. An error returned at once says that nothing will be committed.
func (c *Consumer) CommitAsync(offsets map[offsetslog.TopicPartition]OffsetAndMetadata, done func(error)) error {
	r, err := c.newCommit(offsets)
	if err != nil {
		return err
	}
	r.done = done
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return ErrClosed
	}
	c.enqueueLocked(r)
	return nil
}

// Offsets returns what CommitSync(ctx, nil) would commit, for txn.Tx.SendOffsets. Unlike offsets that you fill in
// yourself, these let the group's next consumer notice an expired tombstone. ErrStale says that records which the
// consumer has read were replaced: abort the transaction. An offset that an operator or a Kafka client has committed
// counts as having missed no tombstone before the consumer starts.
func (c *Consumer) Offsets() ([]offsetslog.Commit, error) {
	r, err := c.newCommit(nil)
	if err != nil {
		return nil, err
	}
	offsets, valid := c.forTransaction(r)
	if !valid {
		return nil, ErrStale
	}
	return offsets, nil
}

// forTransaction returns the offsets of a commit, unless one of them is no longer valid.
func (c *Consumer) forTransaction(r *commit) (offsets []offsetslog.Commit, valid bool) {
	for _, o := range r.offsets {
		o.Revision = c.revisionText(o)
		if c.check(o.TopicPartition, o.Offset, o.revision).Recreated || c.lowered(o) != o.Commit {
			return nil, false
		}
		offsets = append(offsets, o.Commit)
	}
	return offsets, true
}

func (c *Consumer) newCommit(offsets map[offsetslog.TopicPartition]OffsetAndMetadata) (*commit, error) {
	if c.opts.Group == "" {
		return nil, ErrNoGroup
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, ErrClosed
	}
	if offsets == nil {
		if !c.mu.leaving { // a Listener does not know whether the work has failed
			c.confirmAllLocked()
		}
		return c.consumedLocked(func(*partition) bool { return true }), nil
	}
	c.mu.calls++
	r := &commit{offsets: make(map[*partition]numbered, len(offsets))}
	for tp, o := range offsets {
		p := c.mu.assigned[tp]
		switch {
		case p == nil:
			return nil, &PartitionError{tp, -1, ErrNotAssigned}
		case o.Offset < 0:
			return nil, &PartitionError{tp, o.Offset, offsetslog.ErrInvalidRequest}
		}
		r.offsets[p] = c.number(p, o.Offset, o.Metadata)
	}
	for p, o := range r.offsets {
		p.confirmToLocked(o)
	}
	return r, nil
}

// consumedLocked is a commit of what is done in the partitions that are wanted.
func (c *Consumer) consumedLocked(wanted func(*partition) bool) *commit {
	c.mu.calls++
	r := &commit{offsets: map[*partition]numbered{}}
	for _, p := range c.mu.assigned {
		if p.position >= 0 && wanted(p) {
			r.offsets[p] = c.doneLocked(p)
		}
	}
	return r
}

// number gives a commit the number of the present call, and the epoch if it is known: a
// wrong one would look like a truncation.
func (c *Consumer) number(p *partition, offset int64, metadata string) numbered {
	epoch := int32(-1)
	switch {
	case offset == p.position && p.epoch >= 0:
		epoch = p.epoch
	case offset == p.position: // it may have been sought
		c.reachedLocked(p.TopicPartition, offset, p.revision)
	case offset > p.position, p.safe != nil: // the position lags inside a Records loop, and leads with MaxInFlight
		epoch = p.epochs.before(offset)
	}
	return numbered{c.mu.calls, p.revision, offsetslog.Commit{
		TopicPartition: p.TopicPartition, Offset: offset, LeaderEpoch: epoch, Metadata: metadata, TopicID: p.revision.TopicID(),
	}}
}

// sendRetrying sends a commit until it has succeeded or that is of no use.
func (c *Consumer) sendRetrying(ctx context.Context, r *commit) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.opts.APITimeout)
		defer cancel()
	}
	var last error // what has kept it from succeeding
	for {
		result, err := c.send(ctx, r)
		if err == nil {
			err = result.of(r)
		}
		if !retriable(err) || (storageFault(err) && c.isLastCommitOfRun()) {
			if err != nil && last != nil && (ctx.Err() != nil || errors.Is(last, seglog.ErrUnconfirmed)) {
				return fmt.Errorf("%w, after %w", err, last)
			}
			return err
		}
		if !errors.Is(last, seglog.ErrUnconfirmed) { // a later failure does not undo that write
			last = err
		}
		if err := c.wait(ctx, c.opts.RetryBackoff); err != nil {
			return fmt.Errorf("%w, after %w", err, last)
		}
	}
}

// isLastCommitOfRun reports whether a Queue is closing the consumer. Its context has ended or it has failed, so it does
// not wait for an operator to repair the disk.
func (c *Consumer) isLastCommitOfRun() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ownsCommits && c.mu.closed
}

// refused are the partitions of a commit that were refused by themselves.
type refused map[*partition]error

// of is what a call is told.
func (f refused) of(r *commit) error {
	var errs []error
	for p, o := range r.offsets {
		if err := f[p]; err != nil {
			errs = append(errs, &PartitionError{p.TopicPartition, o.Offset, err})
		}
	}
	return errors.Join(errs...)
}

// send sends what is still of interest of a commit. An error is about all of it.
func (c *Consumer) send(ctx context.Context, r *commit) (refused, error) {
	if err := c.take(ctx, c.sending); err != nil {
		return nil, err
	}
	defer c.give(c.sending)
	for {
		began := revisions.Now()
		failed, err := c.sendOnce(ctx, r)
		again := false // the commit may have arrived after the coordinator lowered the offsets
		for _, o := range r.offsets {
			again = again || c.check(o.TopicPartition, o.Offset, began).Invalidates(o.Offset)
		}
		if err != nil || !again {
			return failed, err
		}
	}
}

func (c *Consumer) sendOnce(ctx context.Context, r *commit) (refused, error) {
	for p, o := range r.offsets { // first, so that the checks below see each change that the texts include
		o.Revision = c.revisionText(o)
		r.offsets[p] = o
	}
	c.mu.Lock()
	member, err := c.actingLocked()
	failed := refused{}
	var parts []*partition
	for p, o := range r.offsets {
		switch {
		case c.mu.assigned[p.TopicPartition] != p, c.check(p.TopicPartition, o.Offset, o.revision).Recreated:
			failed[p] = ErrStale
		case p.sent <= o.call: // else a later commit has been there
			parts = append(parts, p)
			r.offsets[p] = c.raisedLocked(o)
		}
	}
	c.mu.Unlock()
	if len(parts) == 0 {
		return failed, nil
	}
	if err != nil {
		return nil, err
	}
	req := offsetslog.CommitRequest{Group: c.opts.Group, Member: member, Owner: c.owner}
	for _, p := range parts {
		offset := c.lowered(r.offsets[p])
		if err := c.onDisk(ctx, offset); err != nil {
			failed[p] = err
			continue
		}
		req.Offsets = append(req.Offsets, offset)
	}
	if r.periodic {
		req.Offsets = c.withoutStored(ctx, req.Offsets)
	}
	if len(req.Offsets) > 0 {
		err = c.explain(c.opts.Coordinator.Commit(ctx, req))
	}
	var some *offsetslog.PartitionsError
	if err != nil && !errors.As(err, &some) {
		c.noteGroupError(err, member)
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range parts {
		if some != nil {
			for _, one := range some.Partitions {
				if one.TopicPartition == p.TopicPartition {
					failed[p] = one.Err
				}
			}
		}
		if failed[p] == nil {
			p.sent = r.offsets[p].call
		}
	}
	return failed, nil
}

// renewals is how often an unchanged offset is committed within its retention. If the process is killed, the
// offset then lasts almost as long as one that was committed at that moment.
const renewals = 100

// withoutStored drops the offsets that the group has already, and that need no renewal. It asks the coordinator,
// because others can change or remove them.
func (c *Consumer) withoutStored(ctx context.Context, offsets []offsetslog.Commit) (changed []offsetslog.Commit) {
	store := c.opts.Coordinator
	if len(offsets) == 0 {
		return offsets
	}
	partitions := make([]offsetslog.TopicPartition, len(offsets))
	for i, o := range offsets {
		partitions[i] = o.TopicPartition
	}
	stored, err := c.fetch(ctx, partitions)
	if err != nil || len(stored) != len(offsets) { // the commit reports the error
		return offsets
	}
	for i, s := range stored {
		same := s.Err == nil && offsets[i] == offsetslog.Commit{
			TopicPartition: s.TopicPartition, Offset: s.Offset, LeaderEpoch: s.LeaderEpoch,
			Metadata: s.Metadata, TopicID: s.TopicID, RewoundFrom: s.RewoundFrom, Revision: s.Revision,
		}
		retention := store.OffsetRetention(s.Topic)
		aging := retention >= 0 && time.Since(time.UnixMilli(s.CommitTimestamp)) >= retention/renewals
		if !same || aging || s.ExpireTimestamp >= 0 {
			changed = append(changed, offsets[i])
		}
	}
	if len(changed) < len(offsets) && store.SkipCommit(c.opts.Group) != nil {
		return offsets
	}
	return changed
}

// onDisk makes sure that an offset that is committed cannot lie above the end of the log
// after a crash, where other records would come below it.
func (c *Consumer) onDisk(ctx context.Context, o offsetslog.Commit) error {
	log, err := c.dir.Partition(o.Topic, o.Partition)
	if err != nil {
		return err
	}
	bounds := log.Offsets()
	if o.Offset <= bounds.Durable {
		return nil
	}
	if c.dir.Hooks().RemoteOptions().Sync { // the shipment of the commit includes the records
		return log.SyncLocal(o.Offset)
	}
	return log.WaitDurable(ctx, min(o.Offset, bounds.End))
}

// enqueueLocked has an asynchronous commit sent.
func (c *Consumer) enqueueLocked(r *commit) {
	c.mu.queue = append(c.mu.queue, r)
	if !c.mu.draining {
		c.mu.draining = true
		c.background.Go(c.sendQueued)
	}
}

// sendQueued sends asynchronous commits until there are none, those that have come
// meanwhile together.
func (c *Consumer) sendQueued() {
	for {
		c.mu.Lock()
		queue := c.mu.queue
		c.mu.queue = nil
		c.mu.draining = len(queue) > 0
		c.mu.Unlock()
		if len(queue) == 0 {
			return
		}
		all := &commit{offsets: map[*partition]numbered{}, periodic: true}
		for _, r := range queue {
			all.periodic = all.periodic && r.periodic
			for p, o := range r.offsets {
				if all.offsets[p].call <= o.call { // they may have come here in another order
					all.offsets[p] = o
				}
			}
		}
		ctx, cancel := context.WithTimeout(c.life, c.opts.APITimeout)
		result, err := c.send(ctx, all)
		for _, r := range queue {
			told, failed := result, err
			if err == nil && result.stoodFor(r, all) {
				told, failed = c.send(ctx, r)
			}
			switch {
			case r.done == nil:
			case failed != nil && len(r.offsets) > 0:
				r.done(failed)
			default:
				r.done(told.of(r))
			}
		}
		cancel()
	}
}

// stoodFor reports whether an offset of a later call, among all, was sent in the place of
// one of r, and refused by itself: what was wrong with it is not wrong with that of r.
func (f refused) stoodFor(r, all *commit) bool {
	for p, o := range r.offsets {
		if err := f[p]; err != nil && !errors.Is(err, ErrStale) && all.offsets[p].call != o.call {
			return true
		}
	}
	return false
}

// maybeAutoCommit commits what was consumed, if it is time.
func (c *Consumer) maybeAutoCommit() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Since(c.began); c.autoCommitDueLocked(now) {
		c.autoCommitLocked(now)
	}
}

func (c *Consumer) autoCommitDueLocked(now time.Duration) bool {
	return now >= c.mu.autoCommit && !c.opts.ManualCommit && len(c.mu.assigned) > 0
}

func (c *Consumer) autoCommitLocked(now time.Duration) {
	c.mu.autoCommit = now + min(c.opts.AutoCommitInterval, math.MaxInt64-now)
	r := c.consumedLocked(func(*partition) bool { return true })
	r.periodic = true
	r.done = func(err error) {
		if retriable(err) {
			c.mu.Lock()
			c.mu.autoCommit = time.Since(c.began) + c.opts.RetryBackoff
			c.mu.Unlock()
			c.wakeUp()
		}
		c.commitFailed(err)
	}
	c.enqueueLocked(r)
}

// commitFailed tells of a commit that nobody waits for. That of a partition that has
// gone was made when it went.
func (c *Consumer) commitFailed(err error) {
	if err != nil && !errors.Is(err, ErrStale) && c.opts.Events.CommitFailed != nil {
		c.opts.Events.CommitFailed(err)
	}
}
