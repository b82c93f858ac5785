package txn

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/offsetslog"
)

// Session is how a Kafka client names itself in a request.
type Session struct {
	ID         string // the transactional id
	ProducerID int64
	Epoch      int16
	// V2 selects the second transaction protocol (KIP-890): a write adds its partition by
	// itself, and every end of a transaction raises the epoch.
	V2 bool

	local bool // of a Producer
}

func (s Session) of(m Metadata) Session {
	s.ID, s.ProducerID, s.Epoch = m.ID, m.ProducerID, m.Epoch
	return s
}

func (s Session) version() int16 {
	if s.V2 {
		return 2
	}
	return 0
}

// errExpired answers a session whose id the coordinator does not know.
var errExpired = fmt.Errorf("%w: %w", ErrUnknownProducer, ErrNotFound)

// errSessionEnded answers a session that was ended because a partition has lost records.
var errSessionEnded = fmt.Errorf("%w: a partition was truncated or has lost records, which aborts its transactions", errExpired)

// enter begins a request. It locks the id and finishes what earlier requests left undone.
func (c *Coordinator) enter(ctx context.Context, id string, create bool) (*entry, error) {
	if err := waiting.Err(ctx); err != nil {
		return nil, unavailable(err)
	}
	if len(c.store.Hooks().Rewinds().Pending(Topic)) > 0 {
		if err := c.awaitReset(); err != nil {
			return nil, unavailable(err)
		}
	}
	e, err := c.lock(id, create)
	if errors.Is(err, ErrNotFound) {
		return nil, errExpired
	}
	if err != nil {
		return nil, err
	}
	if err := c.finish(e); err != nil {
		e.mu.Unlock()
		return nil, err
	}
	return e, nil
}

// enterSession is enter for the request of a producer that has a session.
func (c *Coordinator) enterSession(ctx context.Context, s Session) (*entry, error) {
	e, err := c.enter(ctx, s.ID, false)
	if err == nil && e.sessionEnded {
		e.mu.Unlock()
		return nil, errSessionEnded
	}
	return e, err
}

// as runs do if s holds its id.
func (c *Coordinator) as(ctx context.Context, s Session, do func(*entry) error) error {
	e, err := c.enterSession(ctx, s)
	if err != nil {
		return err
	}
	defer e.mu.Unlock()
	if err := e.check(s); err != nil {
		return err
	}
	return do(e)
}

// InitProducerID answers InitProducerId. It aborts the id's open transaction and returns a
// session with a new epoch. A new producer passes ProducerID -1 and fences the earlier one.
// A producer that recovers from an error passes its session, and may be fenced itself
// (KIP-360).
func (c coordinatorHooks) InitProducerID(ctx context.Context, s Session, timeout time.Duration) (Session, error) {
	if timeout < time.Millisecond || timeout > c.opts.MaxTimeout {
		return s, fmt.Errorf("%w: %v, want 1ms to %v", ErrInvalidTimeout, timeout, c.opts.MaxTimeout)
	}
	e, err := c.enter(ctx, s.ID, true)
	if err != nil {
		return s, err
	}
	defer e.mu.Unlock()
	s.ID = e.ID
	if s.ProducerID >= 0 && e.exists() && !e.sessionEnded {
		if s == e.renewed { // it missed the answer
			return s.of(e.Metadata), nil
		}
		if !e.heldBy(s) && !e.endedFor(s) {
			return s, ErrFenced
		}
	}
	if err := c.renew(e, s, timeout.Truncate(time.Millisecond)); err != nil {
		if !e.exists() {
			c.remove(e)
		}
		return s, err
	}
	return s.of(e.Metadata), nil
}

func (c *Coordinator) renew(e *entry, s Session, timeout time.Duration) (err error) {
	if e.State.undecided() {
		if err := c.fence(e); err != nil {
			return err
		}
	}
	next := newMetadata(e.ID)
	next.Timeout = timeout
	if e.exists() && e.Epoch < lastEpoch {
		next.previousID, next.ProducerID, next.Epoch = e.previousID, e.ProducerID, e.Epoch+1
	} else {
		next.previousID, next.Epoch = e.ProducerID, 0
		next.ProducerID, err = c.ids.Next()
		if err != nil {
			return unavailable(err)
		}
	}
	err = c.write(e, next)
	if e.heldBy(s.of(next)) { // also if only the sync failed
		e.renewed = s
		e.sessionEnded = false
	}
	return err
}

// CheckPartition returns why a partition cannot take part in a transaction, or nil.
func (c coordinatorHooks) CheckPartition(tp TopicPartition) error {
	switch {
	case tp.Topic == Topic || tp.Topic == offsetslog.Topic:
		return fmt.Errorf("%s: %w", tp.Topic, ErrInternalTopic)
	case c.dir.Incarnation(tp.Topic, tp.Partition).Serial == 0:
		return fmt.Errorf("%s: %w", tp, seglog.ErrNoPartition)
	}
	return nil
}

// AddPartitions answers AddPartitionsToTxn. It adds all partitions or none. The first
// partition begins the transaction.
func (c coordinatorHooks) AddPartitions(ctx context.Context, s Session, partitions ...TopicPartition) error {
	return c.include(ctx, s, partitions, nil)
}

// Lacks answers an AddPartitionsToTxn that only verifies. For each partition, it reports whether the
// partition is missing from the session's open transaction.
func (c coordinatorHooks) Lacks(ctx context.Context, s Session, partitions ...TopicPartition) (missing []bool, err error) {
	err = c.as(ctx, s, func(e *entry) error {
		for _, tp := range partitions {
			missing = append(missing, e.State != Ongoing || !e.has(tp))
		}
		return nil
	})
	return missing, err
}

// AddOffsets answers AddOffsetsToTxn. It lets the transaction commit offsets of a group.
func (c coordinatorHooks) AddOffsets(ctx context.Context, s Session, group string) error {
	return c.include(ctx, s, nil, []string{group})
}

func (c *Coordinator) include(ctx context.Context, s Session, partitions []TopicPartition, groups []string) error {
	return c.as(ctx, s, func(e *entry) error {
		for _, tp := range partitions {
			if err := c.Hooks().CheckPartition(tp); err != nil {
				return err
			}
		}
		for _, group := range groups {
			partitions = append(slices.Clip(partitions), c.offsetsOf(group))
		}
		return c.add(e, s, partitions...)
	})
}

func (c *Coordinator) offsetsOf(group string) TopicPartition {
	return TopicPartition{Topic: offsetslog.Topic, Partition: offsetslog.PartitionFor(group, c.store.Partitions())}
}

// add waits for the disk: records in a partition that the coordinator has forgotten would
// never get a marker. With V2 it does not wait for the remote store: if this record is lost, so are
// all later writes, and the next write adds its partition again.
func (c *Coordinator) add(e *entry, s Session, partitions ...TopicPartition) error {
	next := e.Metadata
	if e.State != Ongoing {
		next.State, next.Started, next.Partitions = Ongoing, time.Now().UnixMilli(), nil
		e.alarmed, e.spans = false, map[TopicPartition]span{}
	}
	var added []TopicPartition
	for _, tp := range partitions {
		if !next.has(tp) {
			added = append(added, TopicPartition{Topic: strings.Clone(tp.Topic), Partition: tp.Partition})
		}
	}
	if len(added) == 0 {
		return nil
	}
	for _, tp := range added {
		c.endOrphansBefore(e, tp)
	}
	added = append(added, next.Partitions...)
	slices.SortFunc(added, comparePartitions)
	next.Partitions, next.version, next.local = slices.Compact(added), s.version(), s.local
	if !s.V2 {
		return c.write(e, next)
	}
	if err := c.append(e, next); err != nil {
		return err
	}
	e.end = e.log.Offsets().End
	return c.settleLocally(e)
}

// admit makes sure that tp is part of the open transaction.
func (c *Coordinator) admit(e *entry, s Session, tp TopicPartition) error {
	switch {
	case e.State == Ongoing && e.has(tp):
		return nil
	case s.V2:
		return c.add(e, s, tp)
	}
	return fmt.Errorf("%s: %w", tp, ErrNotAdded)
}

// Produce guards the append of a transactional batch that begins at sequence. It calls
// write only if the partition is part of the session's open transaction, and that
// transaction cannot end meanwhile. write need not sync.
func (c coordinatorHooks) Produce(ctx context.Context, s Session, tp TopicPartition, sequence int32, write func(*seglog.Log) (seglog.AppendResult, error)) (at seglog.AppendResult, err error) {
	err = c.as(ctx, s, func(e *entry) error {
		if err := c.Hooks().CheckPartition(tp); err != nil {
			return err
		}
		return c.withPartition(tp, func(log *seglog.Log) (err error) {
			if err := c.admit(e, s, tp); err != nil {
				return err
			}
			// A log takes any sequence from a producer that it does not know. With V2 every
			// transaction counts from 0, so a batch that overtook a refused one can be caught.
			if s.V2 && sequence != 0 && e.written[log] == 0 {
				all, err := log.Producers()
				if err != nil {
					return err
				}
				if !slices.ContainsFunc(all, func(p seglog.ProducerInfo) bool { return p.ID == s.ProducerID }) {
					return fmt.Errorf("%w: the first batch in %s has sequence %d", seglog.ErrOutOfOrderSequence, tp, sequence)
				}
			}
			if at, err = write(log); err == nil {
				e.wrote(log, at.LastOffset+1)
				e.produced(tp, at)
			}
			return err
		})
	})
	return at, err
}

// CommitOffsets answers TxnOffsetCommit. See offsetslog.Store.CommitTransactional.
func (c coordinatorHooks) CommitOffsets(ctx context.Context, s Session, group string, member *offsetslog.Member, offsets []offsetslog.Commit) error {
	return c.as(ctx, s, func(e *entry) error {
		tp := c.offsetsOf(group)
		if err := c.admit(e, s, tp); err != nil {
			return err
		}
		if err := c.withPartition(tp, func(*seglog.Log) error { return nil }); errors.Is(err, errRewound) { // the store reports a log that does not open
			return err
		}
		ctx, release := c.remote.Bound(context.WithoutCancel(ctx))
		defer release()
		var err error
		c.whileSyncing(e, func() {
			err = c.store.Hooks().CommitTransactional(ctx, offsetslog.TransactionalCommitRequest{
				Group: group, Member: member, Offsets: offsets, Producer: offsetslog.Producer{ID: s.ProducerID, Epoch: s.Epoch},
			})
		})
		// The store may be one that does not sync. The input must reach the disk too: an
		// offset above the end of its log would skip the records that come after a power cut.
		c.dependOn(e, tp, math.MaxInt64)
		for _, o := range offsets {
			c.dependOn(e, o.TopicPartition, o.Offset)
		}
		if errors.Is(err, seglog.ErrNotShipped) {
			return unavailable(err)
		}
		return err
	})
}

// dependOn makes the commit wait until a partition is on disk below an offset.
func (c *Coordinator) dependOn(e *entry, tp TopicPartition, offset int64) {
	if log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition); err == nil {
		e.wrote(log, min(offset, log.Offsets().End))
	}
}

func producerIn(log *seglog.Log, id int64) (p seglog.ProducerInfo, known bool) {
	all, _ := log.Producers() // a closed log knows nobody, and takes no append either
	i := slices.IndexFunc(all, func(p seglog.ProducerInfo) bool { return p.ID == id })
	if i < 0 {
		return p, false
	}
	return all[i], true
}
