package txn

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog"
)

// A marker can be lost without a rewind: an older copy of a partition looks like a log after a power loss. Its
// transaction is then an orphan: it is open in the log, and has ended for the coordinator. So the coordinator looks
// for orphans before its first write to each partition.

// orphans is the progress of that search.
type orphans struct {
	// inherited has the transactions that were open when the state was loaded, by producer id.
	inherited map[int64]Metadata
	producers map[int64]bool // all producer ids of the loaded state
	checked   sync.Map       // has a key for each TopicPartition without orphans
	// joined has, for each writer, the epoch in which it first added a partition that could not be searched.
	joined sync.Map
}

type writer struct {
	TopicPartition
	producerID int64
}

func (o *orphans) inherit(loaded []Metadata) {
	o.inherited = map[int64]Metadata{}
	o.producers = map[int64]bool{}
	for _, m := range loaded {
		o.producers[m.ProducerID] = true
		if m.State.Open() {
			o.inherited[m.ProducerID] = m.clone()
		}
	}
}

// mayBeRunning reports whether t may be a transaction that the coordinator has yet to end.
func (o *orphans) mayBeRunning(tp TopicPartition, t seglog.Transaction) bool {
	if epoch, found := o.joined.Load(writer{tp, t.ProducerID}); found && t.ProducerEpoch >= epoch.(int16) {
		return true
	}
	m, found := o.inherited[t.ProducerID]
	if m.State != Ongoing { // the decision may have raised the epoch
		m.Epoch--
	}
	return found && m.has(tp) && t.ProducerEpoch >= m.Epoch
}

// willEnd reports whether the coordinator may yet end a transaction that was open in a log when the Dir was opened.
func (c *Coordinator) willEnd(topic string, n int32, t seglog.Transaction) bool {
	tp := TopicPartition{Topic: topic, Partition: n}
	if len(c.store.Hooks().Rewinds().Peek(Topic)) > 0 && t.ProducerID >= firstID { // see endLost
		return true
	}
	_, searched := c.orphans.checked.Load(tp)
	return c.orphans.producers[t.ProducerID] && (!searched || c.orphans.mayBeRunning(tp, t))
}

// endOrphansBefore searches a partition that the transaction of e is about to add. A later search would take that
// transaction for an orphan.
func (c *Coordinator) endOrphansBefore(e *entry, tp TopicPartition) {
	if !c.orphans.producers[e.ProducerID] {
		return
	}
	if _, done := c.orphans.checked.Load(tp); done {
		return
	}
	if c.withPartition(tp, func(*seglog.Log) error { return nil }) != nil { // the first write reports the error
		c.orphans.joined.LoadOrStore(writer{tp, e.ProducerID}, e.Epoch)
	}
}

// endOrphans writes the lost markers of a partition, once.
func (c *Coordinator) endOrphans(log *seglog.Log, tp TopicPartition) error {
	if _, done := c.orphans.checked.Load(tp); done {
		return nil
	}
	open, err := log.Transactions() // outside the lock, because it waits for the log
	if err != nil {
		return err
	}
	open = slices.DeleteFunc(open, func(t seglog.Transaction) bool {
		return !c.orphans.producers[t.ProducerID] || c.orphans.mayBeRunning(tp, t)
	})
	if len(open) > 0 {
		c.rewinds.mu.Lock()
		defer c.rewinds.mu.Unlock()
		if _, done := c.orphans.checked.Load(tp); done {
			return nil
		}
		h, err := c.readHistory(map[string]bool{tp.String(): true})
		if err != nil {
			return err
		}
		open = slices.DeleteFunc(open, func(t seglog.Transaction) bool { // a broker's hanging ones are for the operator
			_, known := h.outcomeOf(tp, t)
			return !known && t.ProducerID < firstID
		})
		if err := c.endLost(log, tp, h, open); err != nil {
			return err
		}
	}
	c.orphans.checked.Store(TopicPartition{Topic: strings.Clone(tp.Topic), Partition: tp.Partition}, nil)
	return nil
}

// endAllOrphans searches the open logs, so that no reader waits for a producer to come back.
func (c *Coordinator) endAllOrphans() (err error) {
	if len(c.orphans.producers) == 0 {
		return nil
	}
	for _, p := range c.dir.Partitions() {
		tp := TopicPartition{Topic: p.Topic, Partition: p.Partition}
		if _, done := c.orphans.checked.Load(tp); done || !p.Open {
			continue
		}
		if _, held := c.heldAt(tp); held {
			if failed := c.withPartition(tp, func(*seglog.Log) error { return nil }); !errors.Is(failed, errRewound) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}

// restoreCommits writes the lost commit markers of a producer in the partitions of its open transaction.
func (c *Coordinator) restoreCommits(m Metadata) error {
	logs := map[string]bool{}
	for _, tp := range m.Partitions {
		logs[tp.String()] = true
	}
	h, err := c.readHistory(logs)
	if err != nil {
		return err
	}
	for _, tp := range m.Partitions {
		log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition)
		if err != nil {
			continue // it gets no other marker either
		}
		open, err := log.Transactions()
		if err != nil {
			return err
		}
		open = slices.DeleteFunc(open, func(t seglog.Transaction) bool {
			o := h.parts[part{tp.String(), t.ProducerID, t.FirstOffset}]
			return t.ProducerID != m.ProducerID || !o.committed || o.epoch != t.ProducerEpoch
		})
		if err := c.endLost(log, tp, h, open); err != nil {
			return err
		}
	}
	return nil
}
