package waiting

import (
	"container/heap"
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// Offsets lets goroutines wait until a limit, such as the log end offset or the high watermark,
// exceeds a given offset. A value of type L identifies a limit. The cost of Wake does not depend on
// the number of waiters that it leaves waiting. The zero value is ready to use.
type Offsets[L comparable] struct {
	count  atomic.Int64
	spare  sync.Pool // not global, because a channel must stay in its testing/synctest bubble
	mu     sync.Mutex
	limits []L
	queues []*queue // queues[i] holds the waiters for limits[i]
}

// A Waiter represents one wait for an offset. A value is sent on C when the waiter is woken.
type Waiter struct {
	C      chan struct{}
	offset int64
	queue  *queue // nil once woken
	index  int
}

// Add registers a waiter that is woken when the given limit is > offset. To avoid a lost wakeup, the
// caller must check its condition after Add. It must call Remove exactly once when it is done.
func (o *Offsets[L]) Add(limit L, offset int64) *Waiter {
	w, ok := o.spare.Get().(*Waiter)
	if !ok {
		w = &Waiter{C: make(chan struct{}, 1)}
	}
	o.count.Add(1)
	o.mu.Lock()
	defer o.mu.Unlock()
	w.offset, w.queue = offset, o.queueOf(limit)
	heap.Push(w.queue, w)
	return w
}

func (o *Offsets[L]) queueOf(limit L) *queue {
	if i := slices.Index(o.limits, limit); i >= 0 {
		return o.queues[i]
	}
	q := new(queue)
	o.limits, o.queues = append(o.limits, limit), append(o.queues, q)
	return q
}

// Remove ends a wait. w must not be used afterwards.
func (o *Offsets[L]) Remove(w *Waiter) {
	o.mu.Lock()
	if w.queue != nil {
		heap.Remove(w.queue, w.index)
		o.count.Add(-1)
	}
	o.mu.Unlock()
	select {
	case <-w.C:
	default:
	}
	o.spare.Put(w)
}

// Wake wakes the waiters whose offset is below the value of their limit.
func (o *Offsets[L]) Wake(value func(L) int64) {
	if o.count.Load() > 0 {
		o.wake(value)
	}
}

// WakeAll wakes every waiter.
func (o *Offsets[L]) WakeAll() { o.Wake(nil) }

func (o *Offsets[L]) wake(value func(L) int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, q := range o.queues {
		for len(*q) > 0 && (value == nil || (*q)[0].offset < value(o.limits[i])) {
			heap.Pop(q).(*Waiter).C <- struct{}{}
			o.count.Add(-1)
		}
	}
}

// queue is a heap of waiters, lowest offset first.
type queue []*Waiter

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].offset < q[j].offset }

func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *queue) Push(w any) {
	w.(*Waiter).index = len(*q)
	*q = append(*q, w.(*Waiter))
}

func (q *queue) Pop() any {
	last := len(*q) - 1
	w := (*q)[last]
	(*q)[last], w.queue = nil, nil
	*q = (*q)[:last]
	return w
}

// Sleep waits until w is woken or ctx is done, and then removes w. If ctx is done first, Sleep returns
// Err(ctx).
func (o *Offsets[L]) Sleep(ctx context.Context, w *Waiter) error {
	defer o.Remove(w)
	select {
	case <-w.C:
		return nil
	case <-ctx.Done():
		return Err(ctx)
	}
}
