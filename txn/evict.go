package txn

import (
	"container/list"
	"sync"

	"github.com/seglog/seglog"
)

// idleIDs lists the entries without an open transaction, the longest idle first.
type idleIDs struct {
	mu   sync.Mutex
	list list.List
}

// update follows each change of e, which is locked.
func (q *idleIDs) update(e *entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.idle != nil {
		q.list.Remove(e.idle)
		e.idle = nil
	}
	if !e.State.Open() && e.State != Dead {
		e.idle = q.list.PushBack(e)
	}
}

func (q *idleIDs) first() *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	if front := q.list.Front(); front != nil {
		return front.Value.(*entry)
	}
	return nil
}

// fullLocked reports whether a new id would exceed Options.MaxIDs.
func (c *Coordinator) fullLocked() bool { return c.opts.MaxIDs > 0 && len(c.entries) >= c.opts.MaxIDs }

func (c *Coordinator) full() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.fullLocked()
}

// evict forgets the ids that have been idle for longest, until a new one fits. The caller
// holds no lock.
func (c *Coordinator) evict() error {
	tombstones := positions{}
	for c.full() {
		e := c.idle.first()
		if e == nil {
			return ErrTooManyIDs
		}
		if err := c.evictIfFirst(e, tombstones); err != nil {
			return err
		}
	}
	if c.opts.Sync == seglog.SyncNever {
		return nil
	}
	if err := tombstones.sync(); err != nil {
		return unavailable(err)
	}
	return nil
}

func (c *Coordinator) evictIfFirst(e *entry, tombstones positions) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c.closed.Load() {
		return errClosed
	}
	if c.idle.first() != e || !c.full() { // a request or another eviction came first
		return nil
	}
	if err := c.forget(e); err != nil {
		c.idle.update(e) // the next try takes another id, whose log may work
		return err
	}
	tombstones[e.log] = e.log.Offsets().End
	c.logger.Debug("evicted an idle transactional id", "transactional_id", e.ID)
	return nil
}

// forget writes the tombstone of an id and removes it. It does not sync.
func (c *Coordinator) forget(e *entry) error {
	if err := c.append(e, Metadata{ID: e.ID, State: Dead}); err != nil {
		return err
	}
	c.remove(e)
	return nil
}
