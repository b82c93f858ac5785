package txn

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// Producer holds a transactional id and runs one transaction at a time. It needs no Close.
// Its methods and those of its Tx are safe for concurrent use. Their errors are of the
// types *RetryError, *AbortError and *FatalError.
type Producer struct {
	c       *Coordinator
	timeout time.Duration

	mu      sync.Mutex // also guards the fields of each Tx
	session Session
	open    *Tx
	// sequences counts from 0 in each transaction, because each has an epoch of its own.
	sequences map[TopicPartition]int32
}

// Init returns the producer for a transactional id. It fences the producer that held the
// id, and aborts that one's open transaction. Give each worker an id that survives restarts.
//
// The coordinator aborts a transaction that is still open timeout after its first write.
// 0 means one minute.
func (c *Coordinator) Init(ctx context.Context, id string, timeout time.Duration) (*Producer, error) {
	if timeout == 0 {
		timeout = min(time.Minute, c.opts.MaxTimeout)
	}
	s, err := c.Hooks().InitProducerID(ctx, Session{ID: id, ProducerID: -1, Epoch: -1, V2: true, local: true}, timeout)
	if err != nil {
		return nil, advise(err)
	}
	return &Producer{c: c, timeout: timeout, session: s, sequences: map[TopicPartition]int32{}}, nil
}

// Identity returns the producer id and epoch. Each transaction raises the epoch. When the
// epochs run out, the producer id changes.
func (p *Producer) Identity() (producerID int64, epoch int16) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.session.ProducerID, p.session.Epoch
}

// Tx is a transaction. End it with Commit or Abort. After a failed write it can only abort.
type Tx struct {
	p       *Producer
	started bool  // the coordinator may know of it
	sealed  bool  // Commit or Abort was tried
	aborted bool  // Abort was tried
	failed  error // why it cannot commit
	// decided is the error of a Commit that has written its decision.
	decided *seglog.UnconfirmedError
}

var (
	errStillOpen = &FatalError{fmt.Errorf("%w: commit or abort the open transaction first", ErrInvalidState)}
	errEnded     = &FatalError{fmt.Errorf("%w: the transaction has ended", ErrInvalidState)}
)

// Begin starts a transaction. A transaction without writes does not touch the disk.
// If the last transaction's Abort has failed, as on a full disk, Begin repeats it first.
func (p *Producer) Begin(ctx context.Context) (*Tx, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.open; t != nil && t.aborted && t.decided == nil {
		if err := t.abort(ctx); err != nil {
			return nil, advise(definite(err))
		}
	}
	if p.open != nil {
		return nil, errStillOpen
	}
	if err := p.confirm(ctx); err != nil {
		return nil, advise(err)
	}
	clear(p.sequences)
	p.open = &Tx{p: p}
	return p.open, nil
}

// confirm checks that the producer holds its id. It takes the id again if it has expired.
func (p *Producer) confirm(ctx context.Context) error {
	err := p.c.as(ctx, p.session, func(*entry) error { return nil })
	if errors.Is(err, ErrUnknownProducer) {
		p.session, err = p.c.Hooks().InitProducerID(ctx, p.session, p.timeout)
	}
	return err
}

// write runs one write of the transaction. Any failure rules the commit out.
func (t *Tx) write(do func(*Producer) error) error {
	t.p.mu.Lock()
	defer t.p.mu.Unlock()
	switch {
	case t.sealed:
		return errEnded
	case t.failed != nil:
		return t.failed
	}
	t.started = true
	err := do(t.p)
	switch {
	case err == nil:
		return nil
	case isFatal(err) && !errors.Is(err, ErrNotFound):
		t.failed = &FatalError{definite(err)}
		return &FatalError{err}
	}
	t.failed = &AbortError{definite(err)}
	return &AbortError{err}
}

// afterDecision makes err match seglog.ErrUnconfirmed if an earlier Commit has written its decision.
func (t *Tx) afterDecision(err error) error {
	if err == nil || t.decided == nil || isAny(err, seglog.ErrUnconfirmed, ErrAborted, ErrNotDurable) {
		return err
	}
	again := *t.decided
	again.Err = err
	return &again
}

// Include announces the partitions and groups that the transaction will write to. It is
// optional and costs one sync. Without it, the first write to each of them costs one.
func (t *Tx) Include(ctx context.Context, partitions []TopicPartition, groups ...string) error {
	if len(partitions)+len(groups) == 0 {
		return nil
	}
	return t.write(func(p *Producer) error { return p.c.include(ctx, p.session, partitions, groups) })
}

// Append writes records to an existing partition as one batch. It does not keep them.
func (t *Tx) Append(ctx context.Context, topic string, partition int32, records ...seglog.Record) (at seglog.AppendResult, err error) {
	return t.AppendIf(ctx, topic, partition, seglog.Condition{}, records...)
}

// AppendIf is Append with a condition on the partition: seglog.EndsAt or seglog.KeyAt. If it does
// not hold, the error is an *AbortError that wraps a *seglog.ConflictError. Abort the transaction,
// read again and retry.
//
// The condition is checked once, atomically with the append, and not again by Commit. The records
// count for the conditions of all writers from then on, unless the transaction is aborted.
//
// Read a key's version with LatestByKey or RecordsByKey, after the abort, because they do not see the records of your
// own open transaction. Do not retry with ConflictError.Actual: that record may still be aborted. To write a key twice
// in one transaction, use the offset that the first append returned.
func (t *Tx) AppendIf(ctx context.Context, topic string, partition int32, condition seglog.Condition, records ...seglog.Record) (at seglog.AppendResult, err error) {
	tp := TopicPartition{Topic: topic, Partition: partition}
	err = t.write(func(p *Producer) (err error) {
		who := seglog.Producer{ID: p.session.ProducerID, Epoch: p.session.Epoch, Sequence: p.sequences[tp], Transactional: true}
		at, err = p.c.Hooks().Produce(ctx, p.session, tp, who.Sequence, func(log *seglog.Log) (seglog.AppendResult, error) {
			return log.Append(records, &seglog.AppendOptions{Sync: &never, Producer: &who, If: condition})
		})
		p.sequences[tp] = record.IncrementSequence(who.Sequence, int32(len(records)))
		return err
	})
	return at, err
}

// SendOffsets commits offsets of a group with the transaction. Pass the member that read
// the records (consumer.Consumer.Member): if it has lost its partitions since, you get an
// *AbortError. Pass nil if you assign partitions by hand.
func (t *Tx) SendOffsets(ctx context.Context, group string, member *offsetslog.Member, offsets ...offsetslog.Commit) error {
	return t.write(func(p *Producer) error {
		for {
			err := p.c.Hooks().CommitOffsets(ctx, p.session, group, member, offsets)
			if !errors.Is(err, offsetslog.ErrLoading) {
				return err
			}
			_ = p.c.store.Load(ctx) // waits for the other loader; the next try has the error
		}
	})
}

// Commit makes all records and offsets of the transaction count. When it returns nil, that
// is on disk. If the error matches seglog.ErrUnconfirmed, the decision is written, and the outcome
// will be the same in every partition. Do not repeat the transaction then: call Commit again, at once or
// after UnconfirmedError.Wait. After any other error nothing counts, unless a later Commit succeeds.
func (t *Tx) Commit(ctx context.Context) error {
	p := t.p
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.open != t:
		return errEnded
	case t.failed != nil:
		return t.failed
	}
	t.sealed = true
	var err error
	if t.started {
		p.session, err = p.c.Hooks().End(ctx, p.session, seglog.Commit)
	} else {
		err = p.confirm(ctx)
	}
	if err == nil {
		p.open = nil
	} else if t.decided == nil {
		errors.As(err, &t.decided)
	}
	if errors.Is(err, errSessionEnded) && t.decided == nil { // the next Begin takes the id again
		return &AbortError{err}
	}
	return advise(t.afterDecision(err))
}

// Abort discards the transaction, even if ctx has ended. After a successful Commit or Abort
// it does nothing, so you can defer it. After a *RetryError, call it again or leave that to the next Begin.
func (t *Tx) Abort(ctx context.Context) error {
	p := t.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open != t {
		return nil
	}
	t.sealed, t.aborted, t.failed = true, true, errEnded
	return advise(t.afterDecision(t.abort(ctx)))
}

// abort ends the producer's open transaction. The caller holds the producer's lock.
func (t *Tx) abort(ctx context.Context) error {
	p := t.p
	var err error
	if t.started {
		p.session, err = p.c.Hooks().End(context.WithoutCancel(ctx), p.session, seglog.Abort)
	}
	if errors.Is(err, ErrNotFound) { // the id has expired, so nothing is open
		err = nil
	}
	if err == nil || errors.Is(err, ErrFenced) { // Begin then names the real cause
		p.open = nil
	}
	return err
}
