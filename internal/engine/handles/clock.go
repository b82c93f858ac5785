package handles

import (
	"container/list"
	"sync"
)

// clock is a set with round-robin iteration. A new member is added at the end of the order.
type clock[T comparable] struct {
	mu      sync.Mutex
	order   list.List
	members map[T]*list.Element
}

func (c *clock[T]) set(v T, member bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e := c.members[v]; {
	case member && e == nil:
		if c.members == nil {
			c.members = map[T]*list.Element{}
		}
		c.members[v] = c.order.PushBack(v)
	case !member && e != nil:
		c.order.Remove(e)
		delete(c.members, v)
	}
}

func (c *clock[T]) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.order.Len()
}

// next returns the next member in round-robin order. ok is false if the set is empty.
func (c *clock[T]) next() (v T, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.order.Front()
	if e == nil {
		return v, false
	}
	c.order.MoveToBack(e)
	return e.Value.(T), true
}

// all returns a copy of the members. It does not advance the round-robin order, so concurrent callers
// each see every member.
func (c *clock[T]) all() []T {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]T, 0, c.order.Len())
	for e := c.order.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(T))
	}
	return all
}
