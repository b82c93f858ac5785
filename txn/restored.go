package txn

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

// rewinds is the coordinator's progress with the rewinds of its Dir.
type rewinds struct {
	turn sync.Mutex // held while the clients are reset; taken before any entry.mu
	// fenced has the rewinds since which no transaction from before is undecided.
	fenced   atomic.Pointer[[]rewound.Rewind]
	reset    []rewound.Rewind // those for which resetClients has finished; guarded by turn
	affected map[string]bool  // the transactional ids that are to be reset; guarded by turn

	mu sync.Mutex // taken after entry.mu
	// unsettled has the partitions in which transactions may be open because their markers are lost. Nothing is
	// written to such a partition before settle has ended them.
	unsettled map[TopicPartition]bool
	any       atomic.Bool // unsettled is not empty
	history   *history    // of the unsettled partitions; nil until it is needed
	undecided bool        // a transaction was left open, because a partition of the state does not load
}

var errRewound = fmt.Errorf("%w: a partition may have lost records, and the transactions are being reset", ErrConcurrent)

// unfenced returns the rewinds that the open transactions may be older than.
func (c *Coordinator) unfenced() []rewound.Rewind {
	pending := c.store.Hooks().Rewinds().Pending(Topic)
	if fenced := c.rewinds.fenced.Load(); fenced != nil {
		return slices.DeleteFunc(pending, func(r rewound.Rewind) bool { return slices.ContainsFunc(*fenced, r.Is) })
	}
	return pending
}

// resetAfterRestore calls awaitReset. It also handles a directory that last ran with Remote.Sync, now runs
// without, and could not tell its store. A restore would let the current producers continue, although it lacks
// their next writes. So they are fenced now, and continue with ids that the store does not have.
func (c *Coordinator) resetAfterRestore() error {
	if err := c.awaitReset(); err != nil { // Maintain does the rest
		return err
	}
	if c.dir.Hooks().RemoteOptions().Sync || c.opts.NoProducers {
		return nil
	}
	fsys, marker := c.dir.TopicOptions(Topic).FS, filepath.Join(c.dir.Path(), layout.SyncedName)
	if _, err := fsys.Stat(marker); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err := c.fenceAll(); err != nil {
		return err
	}
	return errors.Join(fsys.Remove(marker), fsys.SyncDir(c.dir.Path()))
}

// fenceAll forgets all producers. Writing their markers opens partitions, and each of those may turn out to be rewound.
func (c *Coordinator) fenceAll() error {
	const reason = "the directory no longer waits for its remote store, and could not tell the store"
	members := len(c.entries) > 0
	for {
		if err := c.resetClients(reason, func(*entry) bool { return true }, c.forget, members, false); !errors.Is(err, errRewound) {
			return err
		}
		if err := c.awaitReset(); err != nil {
			return err
		}
	}
}

// followRewinds handles a directory, or single partitions, that may lack writes which clients saw
// acknowledged. A producer that went on would commit a transaction whose first records are lost. A member of
// a group would commit offsets past input whose output is lost. The caller holds no entry.
func (c *Coordinator) followRewinds() error {
	s := &c.rewinds
	s.turn.Lock()
	defer s.turn.Unlock()
	pending := c.store.Hooks().Rewinds().Pending(Topic)
	if len(pending) == 0 || c.closed.Load() {
		return nil
	}
	if err := c.resetLocked(pending); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	for _, tp := range slices.Collect(maps.Keys(s.unsettled)) {
		err = errors.Join(err, c.settleLocked(tp))
	}
	if err != nil || s.undecided {
		return err // the rewinds stay in the file, so that the next Open goes on
	}
	return c.store.Hooks().Rewinds().Done(pending, Topic)
}

// awaitReset returns when the clients have been reset for all rewinds. Unlike followRewinds, it does not try
// again to open a partition that no transaction needs.
func (c *Coordinator) awaitReset() error {
	c.rewinds.turn.Lock()
	defer c.rewinds.turn.Unlock()
	if c.closed.Load() {
		return seglog.ErrClosed
	}
	return c.resetLocked(c.store.Hooks().Rewinds().Pending(Topic))
}

// resetLocked resets the clients, unless that was done for all of the pending rewinds.
func (c *Coordinator) resetLocked(pending []rewound.Rewind) error {
	if !slices.ContainsFunc(pending, func(r rewound.Rewind) bool { return !slices.ContainsFunc(c.rewinds.reset, r.Is) }) {
		return nil
	}
	err := c.abortOpen(pending)
	if err == nil {
		// For the rewind of one partition, the group coordinator removes the members.
		restored := slices.ContainsFunc(pending, func(r rewound.Rewind) bool { return r.Log == "" })
		reset := c.endSession
		if restored || slices.ContainsFunc(pending, rewindsState) {
			reset = c.forget // raising the epoch would not do: the producer may have reached the next one already
		}
		err = c.resetClients("acknowledged writes may be lost", c.isAffected, reset, restored, true)
	}
	if err == nil {
		c.rewinds.reset = pending
		clear(c.rewinds.affected)
	}
	return err
}

func rewindsState(r rewound.Rewind) bool { return strings.HasPrefix(r.Log, Topic+"-") }

// affects reports whether a rewind concerns the producer of e. A truncation has recorded whose records it removed.
func affects(r rewound.Rewind, e *entry) bool {
	if !r.Truncated || rewindsState(r) {
		return true
	}
	writesThere := e.State.Open() && slices.ContainsFunc(e.Partitions, func(tp TopicPartition) bool { return tp.String() == r.Log })
	_, lostRecords := r.Producers[e.ProducerID]
	return writesThere || lostRecords
}

func (c *Coordinator) isAffected(e *entry) bool { return c.rewinds.affected[e.ID] }

// endSession makes the producer of an id start again. The id keeps its producer id, by which a copy
// recognizes the records that it has written.
func (c *Coordinator) endSession(e *entry) error {
	if e.Epoch >= lastEpoch {
		return c.forget(e)
	}
	next := newMetadata(e.ID)
	next.Timeout = e.Timeout
	next.ProducerID, next.Epoch = e.ProducerID, e.Epoch+1
	e.sessionEnded = true
	return c.append(e, next)
}

// abortOpen decides to abort each affected transaction, but writes no marker. It then lists the partitions
// that may have lost markers.
func (c *Coordinator) abortOpen(pending []rewound.Rewind) error {
	fresh := slices.DeleteFunc(c.unfenced(), func(r rewound.Rewind) bool { return !slices.ContainsFunc(pending, r.Is) })
	if c.rewinds.affected == nil {
		c.rewinds.affected = map[string]bool{}
	}
	err := c.each(func(e *entry) error {
		if slices.ContainsFunc(fresh, func(r rewound.Rewind) bool { return affects(r, e) }) {
			c.rewinds.affected[e.ID] = true
		}
		if c.isAffected(e) && e.State.undecided() {
			return c.decide(e, seglog.Abort, 2)
		}
		return c.settle(e) // a marker must not be more durable than its decision
	})
	if err != nil {
		return fmt.Errorf("abort the open transactions, because acknowledged writes may be lost: %w", err)
	}
	s := &c.rewinds
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history = nil
	if s.unsettled == nil {
		s.unsettled = map[TopicPartition]bool{}
	}
	for _, p := range c.dir.Partitions() {
		// If the state has lost records, any partition may have a transaction that the state does not know.
		concerns := func(r rewound.Rewind) bool { return r.Log == p.Name || rewindsState(r) }
		if p.Topic != Topic && slices.ContainsFunc(fresh, concerns) {
			s.unsettled[TopicPartition{Topic: p.Topic, Partition: p.Partition}] = true
		}
	}
	s.any.Store(len(s.unsettled) > 0)
	s.fenced.Store(&pending)
	return nil
}

// withPartition calls write with a log that may take records and markers, and that is not truncated meanwhile.
// Opening the log may rewind it, so the check comes second.
func (c *Coordinator) withPartition(tp TopicPartition, write func(*seglog.Log) error) error {
	log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition)
	if err != nil {
		return err
	}
	truncations := c.dir.Hooks().Rewinds(tp.Topic, tp.Partition)
	truncations.Hold()
	defer truncations.Release()
	if len(c.unfenced()) > 0 {
		return errRewound
	}
	if c.rewinds.any.Load() {
		c.rewinds.mu.Lock()
		err = c.settleLocked(tp)
		c.rewinds.mu.Unlock()
	}
	if err == nil {
		err = c.endOrphans(log, tp)
	}
	if err != nil {
		return err
	}
	return write(log)
}

// isDeleted reports whether err is about a partition that does not exist, and whose directory cannot come back.
func isDeleted(err error) bool {
	return errors.Is(err, seglog.ErrNoPartition) && !errors.Is(err, partitionlist.ErrLost)
}

// settleLocked ends the open transactions of an unsettled partition. Otherwise they would hang, or get the
// marker of their producer's next transaction.
func (c *Coordinator) settleLocked(tp TopicPartition) error {
	s := &c.rewinds
	if !s.unsettled[tp] {
		return nil
	}
	log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition)
	if err == nil && s.history == nil {
		logs := map[string]bool{}
		for tp := range s.unsettled {
			logs[tp.String()] = true
		}
		var h history
		if h, err = c.readHistory(logs); err == nil {
			s.history = &h
		}
	}
	var open []seglog.Transaction
	if err == nil {
		open, err = log.Transactions()
	}
	if err == nil {
		err = c.endLost(log, tp, *s.history, open)
	}
	if err != nil && !isDeleted(err) {
		return fmt.Errorf("end the transactions that %s has open: %w", tp, err)
	}
	if delete(s.unsettled, tp); len(s.unsettled) == 0 {
		s.history = nil
		s.any.Store(false)
	}
	return nil
}

// endLost writes the markers of open transactions, and reports the committed transactions that have lost records.
func (c *Coordinator) endLost(log *seglog.Log, tp TopicPartition, h history, open []seglog.Transaction) error {
	for _, t := range open {
		result, known := h.outcomeOf(tp, t)
		if !known && !h.producers[t.ProducerID] {
			if t.ProducerID < firstID { // of another broker, or of a program that runs it on the Log
				continue
			} else if len(c.state.broken) > 0 {
				c.rewinds.undecided = true
				continue
			}
		}
		if !known {
			result, known = c.truncatedOutcome(tp, t)
		}
		if !known {
			c.logger.Warn("aborted a transaction whose outcome is lost", "topic", tp.Topic, "partition", tp.Partition, "producer", t.ProducerID, "first_offset", t.FirstOffset)
		}
		p, _ := producerIn(log, t.ProducerID)
		if err := c.appendMarker(log, tp, Marker{t.ProducerID, t.ProducerEpoch, result, max(p.CoordinatorEpoch, 0)}); err != nil {
			return err
		}
	}
	var torn []string
	for _, r := range c.store.Hooks().Rewinds().Pending(Topic) {
		for p, o := range h.parts {
			if r.Log == tp.String() && !r.Truncated && p.log == r.Log && o.committed && o.end > r.End {
				torn = append(torn, o.id)
			}
		}
	}
	if len(torn) > 0 {
		c.logger.Warn("committed transactions have lost records", "topic", tp.Topic, "partition", tp.Partition, "transactions", len(torn), "transactional_id", slices.Min(torn))
	}
	return log.SyncLocal(log.Offsets().End)
}

// truncatedOutcome returns the result in the marker of t, if a truncation has removed that.
func (c *Coordinator) truncatedOutcome(tp TopicPartition, t seglog.Transaction) (result seglog.TransactionResult, known bool) {
	m, known := rewound.MarkerOf(c.store.Hooks().Rewinds().Pending(Topic), tp.String(), t.ProducerID, t.ProducerEpoch, t.FirstOffset)
	if known && m.Commit {
		return seglog.Commit, true
	}
	return seglog.Abort, known
}

// resetClients aborts the open transactions of the chosen ids, calls reset for each of them, and optionally removes the
// members of all groups.
//
// With `lenient`, an id whose markers cannot be written yet is left to Maintain, so that one offline partition
// does not stop all producers.
func (c *Coordinator) resetClients(reason string, chosen func(*entry) bool, reset func(*entry) error, members, lenient bool) error {
	ids := 0
	err := c.each(func(e *entry) error {
		if !chosen(e) {
			return nil
		}
		ids++
		err := c.finish(e)
		if err == nil && e.State.undecided() {
			err = c.fence(e)
		}
		switch {
		case err == nil:
			return reset(e)
		case lenient && e.State.prepared():
			return nil
		}
		return err
	})
	ctx := context.Background()
	groups, _ := c.store.Groups(ctx) // a group that cannot be loaded takes no commits
	for _, g := range groups {
		if g.MemberCount > 0 && members {
			err = errors.Join(err, c.store.Hooks().RemoveMembers(ctx, g.Group))
		}
	}
	if err = errors.Join(err, c.state.ends().sync()); err != nil {
		return fmt.Errorf("reset the clients, because %s: %w", reason, err)
	}
	if ids > 0 {
		condition.Notice.Warn(c.logger, "transactional producers and group members must start again", "reason", reason, "transactional_ids", ids)
	}
	return nil
}
