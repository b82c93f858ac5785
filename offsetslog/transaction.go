package offsetslog

import (
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// Producer identifies a transactional producer by the id and epoch from its transaction coordinator.
type Producer struct {
	ID    int64
	Epoch int16
}

// TransactionalCommitRequest says which offsets are committed within the transaction of
// a producer.
type TransactionalCommitRequest struct {
	Group string
	// Member is nil if the producer does not know the consumer's membership. In that case the commit is
	// accepted even if the consumer's partitions have been reassigned: there is no KIP-447 fencing.
	Member   *Member
	Producer Producer
	Offsets  []Commit
}

// sequence holds the epoch and the next sequence number of a producer with an open transaction.
type sequence struct {
	epoch int16
	next  int32
}

// CommitTransactional commits offsets within a transaction, and returns when they are on disk. The
// offsets take effect once EndTransactionIn ends the transaction with seglog.Commit. Until then Fetch
// returns the previous offsets, or ErrUnstable. CommitTransactional returns the same errors as Commit,
// plus seglog.ErrInvalidProducerEpoch if the producer is fenced.
func (s storeHooks) CommitTransactional(ctx context.Context, r TransactionalCommitRequest) error {
	if r.Group == "" {
		return ErrInvalidGroupID
	}
	if r.Producer.ID < 0 || r.Producer.Epoch < 0 {
		return fmt.Errorf("%w: producer %d, epoch %d", ErrInvalidRequest, r.Producer.ID, r.Producer.Epoch)
	}
	p, err := s.groupOrNew(ctx, r.Group)
	if err != nil {
		return err
	}
	return s.commitChecked(r.Group, r.Offsets, func(offsets []Commit) error {
		defer s.announceMoves(r.Group, p.heldMoves(r.Group, offsets))
		e := newEncoder()
		refused := s.encode(e, r.Group, offsets, time.Now().UnixMilli(), -1)
		last, err := p.commitTransactional(&r, e)
		return p.finishCommit(ctx, e, last, refused, err)
	})
}

func (p *partition) commitTransactional(r *TransactionalCommitRequest, e *encoder) (last int64, err error) {
	p.order.Lock()
	defer p.order.Unlock()
	p.mu.RLock()
	err = p.mayCommitLocked(&CommitRequest{Group: r.Group, Member: r.Member, Offsets: r.Offsets}, true)
	p.mu.RUnlock()
	if err != nil || e.len() == 0 {
		return -1, err
	}
	log, err := p.writable()
	if err != nil {
		return -1, err
	}
	seq, err := p.sequence(log, r.Producer)
	if err != nil {
		return -1, err
	}
	n := int32(e.len())
	last, err = p.append(e, &seglog.Producer{ID: r.Producer.ID, Epoch: r.Producer.Epoch, Sequence: seq, Transactional: true})
	if err != nil {
		return -1, err
	}
	p.sequences[r.Producer.ID] = sequence{r.Producer.Epoch, record.IncrementSequence(seq, n)}
	return last, nil
}

// sequence returns the sequence number of the producer's next record. A broker always writes 0 and
// skips the sequence check, but a seglog.Log does check sequence numbers. The number cached in
// p.sequences stays valid, because the log never expires a producer with an open transaction.
func (p *partition) sequence(log *seglog.Log, producer Producer) (int32, error) {
	if s, ok := p.sequences[producer.ID]; ok {
		if s.epoch == producer.Epoch {
			return s.next, nil
		}
		return 0, nil
	}
	known, err := log.Producers()
	if err != nil {
		return 0, coordinatorError(err)
	}
	for _, k := range known {
		if k.ID == producer.ID && k.Epoch == producer.Epoch {
			return record.IncrementSequence(k.LastSequence, 1), nil
		}
	}
	return 0, nil
}

// EndTransactionIn ends a producer's transaction in a partition of __consumer_offsets, and returns once the marker is
// on disk. It waits while the partition is loading. On commit, the transaction's offsets take effect, except for
// partitions that have a later commit. On abort, they are dropped. The Store does not see a marker that is appended
// directly to the log until it is reopened. The errors are the same as for seglog.Log.EndTransaction.
//
// Even with seglog.RemoteOptions.Sync, EndTransactionIn does not wait for the marker to reach the
// remote store. So before the call, the coordinator's decision to commit or abort must already be in
// the remote store.
func (s storeHooks) EndTransactionIn(ctx context.Context, partition int32, producer Producer, result seglog.TransactionResult, coordinatorEpoch int32) error {
	if partition < 0 || partition >= s.Partitions() {
		return ErrUnknownPartition
	}
	p := s.partitions[partition]
	if err := p.ready(ctx, true); err != nil {
		return err
	}
	last, err := p.endTransaction(producer, result, coordinatorEpoch)
	if err != nil {
		return err
	}
	if s.remote == nil || s.opts.Sync == seglog.SyncNever {
		err = p.awaitApplied(ctx, last)
	} else {
		err = p.applyDecided(ctx, last)
	}
	if err == nil && p.hasMisplaced.Load() {
		return s.gather(ctx)
	}
	return p.unconfirmed(last, err, nil)
}

// applyDecided applies the transaction marker at the offset `last`, once the marker is on the local
// disk. It does not wait for the marker to reach the remote store. But changes are applied in log
// order, so it does wait for earlier queued changes to reach the remote store, unless those changes are
// markers too.
func (p *partition) applyDecided(ctx context.Context, last int64) error {
	if err := p.log.Load().SyncLocal(last + 1); err != nil {
		return coordinatorError(err)
	}
	before := int64(-1)
	p.mu.RLock()
	for _, c := range p.mu.queue {
		if c.last < last && !c.ends {
			before = c.last
		}
	}
	p.mu.RUnlock()
	if before >= 0 {
		if err := p.awaitApplied(ctx, before); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applyLocked(last)
	return nil
}

func (p *partition) endTransaction(producer Producer, result seglog.TransactionResult, coordinatorEpoch int32) (last int64, err error) {
	p.order.Lock()
	defer p.order.Unlock()
	log, err := p.writable()
	if err != nil {
		return 0, err
	}
	opts := seglog.AppendOptions{Sync: &never, CoordinatorEpoch: coordinatorEpoch}
	at, err := log.EndTransaction(seglog.Producer{ID: producer.ID, Epoch: producer.Epoch}, result, &opts)
	if err != nil {
		return 0, coordinatorError(err)
	}
	delete(p.sequences, producer.ID)
	p.enqueue(change{base: at.BaseOffset, last: at.LastOffset, producerID: producer.ID, ends: true, result: result})
	return at.LastOffset, nil
}
