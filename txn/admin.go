package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
)

// List returns all transactional ids, sorted.
func (c *Coordinator) List() []Metadata {
	var all []Metadata
	_ = c.each(func(e *entry) error {
		all = append(all, e.clone())
		return nil
	})
	slices.SortFunc(all, compareIDs)
	return all
}

func compareIDs(a, b Metadata) int { return cmp.Compare(a.ID, b.ID) }

// Describe returns the state of a transactional id, or ErrNotFound.
func (c *Coordinator) Describe(id string) (Metadata, error) {
	e, err := c.lock(id, false)
	if err != nil {
		return Metadata{}, err
	}
	defer e.mu.Unlock()
	return e.clone(), nil
}

// Abort aborts the open transaction of an id in all its partitions, as its timeout would.
// Without an undecided transaction it returns seglog.ErrNoTransaction.
func (c *Coordinator) Abort(ctx context.Context, id string) error {
	e, err := c.enter(ctx, id, false)
	if errors.Is(err, ErrNotFound) {
		return fmt.Errorf("%w: %q", ErrNotFound, id)
	}
	if err != nil {
		return err
	}
	defer e.mu.Unlock()
	if e.State != Ongoing {
		return fmt.Errorf("%w: %q is in state %s", seglog.ErrNoTransaction, id, e.State)
	}
	return c.fence(e)
}

// AbortStored is Coordinator.Abort for a Dir that has neither a Coordinator nor a store
// open. It leaves all other transactions as they are.
func AbortStored(ctx context.Context, dir *seglog.Dir, id string) error {
	if dir == nil {
		return errNoDir
	}
	c, err := load(dir, nil, Options{})
	if err != nil {
		return err
	}
	// In the first protocol all transactions of a session share an epoch. So after a rewind the one that is open in a
	// log may be an earlier one, and must get its own outcome.
	if m, err := c.Describe(id); err == nil && m.State == Ongoing {
		if err := c.restoreCommits(m); err != nil {
			return err
		}
	}
	return c.Abort(ctx, id)
}

// Marker ends a producer's transaction in one partition.
type Marker struct {
	ProducerID       int64
	Epoch            int16
	Result           seglog.TransactionResult
	CoordinatorEpoch int32
}

// WriteMarker answers WriteTxnMarkers, with which an operator ends a hanging transaction.
// It never tears a transaction that the coordinator runs: an abort then applies to all of
// its partitions, and a commit is refused.
func (c coordinatorHooks) WriteMarker(ctx context.Context, tp TopicPartition, m Marker) error {
	if c.closed.Load() {
		return errClosed
	}
	if tp.Topic == Topic {
		return ErrInternalTopic
	}
	log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition)
	if err != nil {
		return err
	}
	all := c.List()
	if i := slices.IndexFunc(all, func(o Metadata) bool { return o.ProducerID == m.ProducerID }); i >= 0 {
		e, err := c.enter(ctx, all[i].ID, false)
		if err != nil {
			return err
		}
		defer e.mu.Unlock()
		switch {
		case e.ProducerID != m.ProducerID || e.State != Ongoing || !e.has(tp):
		case m.Epoch != e.Epoch:
			return fmt.Errorf("%w: %q has epoch %d", seglog.ErrInvalidProducerEpoch, e.ID, e.Epoch)
		case m.Result != seglog.Abort:
			return fmt.Errorf("%w: only its producer can commit %q", ErrInvalidState, e.ID)
		default:
			return c.fence(e)
		}
	}
	if err := c.appendMarker(log, tp, m); err != nil {
		return err
	}
	if err := c.awaitStore(log, log.Offsets().End); err != nil {
		return unavailable(err)
	}
	return log.Sync()
}
