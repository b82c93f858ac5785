package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// End answers EndTxn, and returns the session for the next transaction. It succeeds once
// the decision is on disk, and again if the request is repeated. Markers that cannot be
// written yet are left to Maintain; until then the id's requests get ErrConcurrent. An error after this
// call has written the decision matches seglog.ErrUnconfirmed.
func (c coordinatorHooks) End(ctx context.Context, s Session, result seglog.TransactionResult) (Session, error) {
	if result != seglog.Commit && result != seglog.Abort {
		return s, fmt.Errorf("%w: %v", ErrInvalidState, result)
	}
	e, err := c.enterSession(ctx, s)
	if err != nil {
		return s, definite(err)
	}
	defer e.mu.Unlock()
	repeated := s.V2 && e.endedFor(s) || !s.V2 && e.heldBy(s) && e.State != Ongoing
	switch {
	case repeated && e.State == completeState(result):
		return s.of(e.Metadata), nil
	case repeated && s.V2 && e.State == CompleteAbort:
		return s, lateError{ErrInvalidState}
	case !repeated && !e.heldBy(s):
		return s, e.check(s)
	case repeated, e.State != Ongoing && result == seglog.Commit:
		return s, fmt.Errorf("%w: %s in state %s", ErrInvalidState, result, e.State)
	}
	if err := c.decide(e, result, s.version()); err != nil {
		if e.State.prepared() {
			err = unconfirmed(e.log, e.offset, err)
		}
		return s, err
	}
	next := s.of(e.completed())
	_ = c.finish(e) // the decision stands; Maintain tries again and reports
	return next, nil
}

// fence aborts a transaction without its producer. The raised epoch keeps the producer
// from committing the rest as a transaction of its own.
func (c *Coordinator) fence(e *entry) error {
	if err := c.decide(e, seglog.Abort, 2); err != nil {
		return err
	}
	return c.finish(e)
}

// decide is the first phase.
func (c *Coordinator) decide(e *entry, result seglog.TransactionResult, version int16) (err error) {
	next := e.Metadata
	next.State, next.version, next.local = PrepareAbort, version, false
	if !e.State.undecided() { // V2 may abort a transaction that wrote nothing
		next.Partitions, next.Started = nil, time.Now().UnixMilli()
	}
	outcomes, err := c.outcomes(e, result) // an abort needs none
	if result == seglog.Commit {
		if err != nil { // the partition may come back without the records
			return unavailable(err)
		}
		if len(c.unfenced()) > 0 {
			return errRewound
		}
		if err := c.syncWritten(e); err != nil {
			return fmt.Errorf("%w: %w", ErrNotDurable, err)
		}
		next.State = PrepareCommit
	}
	if version >= 2 {
		next.Epoch = min(e.Epoch, lastEpoch) + 1
		if next.Epoch > lastEpoch {
			next.nextID, err = c.ids.Next()
			if err != nil {
				return unavailable(err)
			}
		}
	}
	e.outcomes = outcomes
	return c.write(e, next)
}

// finish is the second phase. Without a decision it only waits for the id's last record.
//
// A marker releases records to readers, so the remote store must have the decision first. The
// markers need not be there: Open writes them again after a restore.
func (c *Coordinator) finish(e *entry) error {
	if e.State == PrepareEpochFence {
		return c.fence(e)
	}
	if err := c.settle(e); err != nil || !e.State.prepared() {
		return err
	}
	if err := c.writeMarkers(e); err != nil {
		return fmt.Errorf("%w: %w", ErrConcurrent, err)
	}
	// No sync: if the end is lost, the markers are repeated. They cannot hit the next
	// transaction, because its first step syncs this log.
	if err := c.append(e, e.completed()); err != nil {
		return err
	}
	clear(e.marked)
	e.spans, e.outcomes = nil, nil
	if e.State == CompleteCommit {
		c.committed.Add(1)
	} else {
		c.aborted.Add(1)
	}
	return nil
}

// writeMarkers ends the transaction in each partition. One that fails holds up no other.
// The offsets come last, so that a consumer that takes over finds the output ended.
func (c *Coordinator) writeMarkers(e *entry) (failed error) {
	if e.marked == nil {
		e.marked = map[TopicPartition]bool{}
	}
	clear(e.written)
	defer func() { clear(e.written) }()
	// A broker's coordinator epoch is the leader epoch of the id's partition.
	m := Marker{ProducerID: e.ProducerID, Epoch: e.Epoch, Result: e.result(), CoordinatorEpoch: max(e.log.LeaderEpoch(), 0)}
	for _, offsets := range [...]bool{false, true} {
		for _, tp := range e.Partitions {
			if offsets != (tp.Topic == offsetslog.Topic) || e.marked[tp] {
				continue
			}
			var err error
			if offsets {
				c.whileSyncing(e, func() { err = c.mark(e, tp, m) })
			} else {
				err = c.mark(e, tp, m)
			}
			e.marked[tp] = err == nil
			if err != nil {
				failed = errors.Join(failed, fmt.Errorf("marker for %s: %w", tp, err))
			}
		}
	}
	if err := c.syncWritten(e); err != nil {
		clear(e.marked)
		return errors.Join(failed, err)
	}
	return failed
}

func (c *Coordinator) mark(e *entry, tp TopicPartition, m Marker) error {
	err := c.withPartition(tp, func(log *seglog.Log) error { return c.markIn(log, e, tp, m) })
	if isDeleted(err) {
		if c.cluster.elsewhere(tp) || c.cluster.blind && m.ProducerID < firstID {
			return errElsewhere
		}
		return nil // deleted, with its part of the transaction
	}
	return err
}

func (c *Coordinator) markIn(log *seglog.Log, e *entry, tp TopicPartition, m Marker) error {
	err := c.appendMarker(log, tp, m)
	if errors.Is(err, seglog.ErrCoordinatorFenced) { // by a broker that had the directory before
		known, _ := producerIn(log, m.ProducerID)
		m.CoordinatorEpoch = known.CoordinatorEpoch
		err = c.appendMarker(log, tp, m)
	}
	if errors.Is(err, seglog.ErrInvalidProducerEpoch) {
		return nil // the partition is past this transaction
	}
	if err == nil {
		e.wrote(log, log.Offsets().End)
	}
	return err
}

func (c *Coordinator) appendMarker(log *seglog.Log, tp TopicPartition, m Marker) error {
	if tp.Topic == offsetslog.Topic && c.store != nil {
		producer := offsetslog.Producer{ID: m.ProducerID, Epoch: m.Epoch}
		ctx, release := c.remote.Bound(context.Background())
		defer release()
		return c.store.Hooks().EndTransactionIn(ctx, tp.Partition, producer, m.Result, m.CoordinatorEpoch)
	}
	opts := seglog.AppendOptions{Sync: &never, CoordinatorEpoch: m.CoordinatorEpoch}
	_, err := log.EndTransaction(seglog.Producer{ID: m.ProducerID, Epoch: m.Epoch}, m.Result, &opts)
	return err
}
