package waiting

import (
	"container/heap"
	"context"
	"sync"
	"sync/atomic"
)

// Offsets wakes goroutines when a limit passes the offsets they wait for. L tells the
// limits apart, such as the log end and the high watermark. The cost of Wake does not depend
// on how many go on waiting. The zero value is ready to use.
type Offsets[L comparable] struct {
	count  atomic.Int64
	spare  sync.Pool // not global: a channel must stay in its testing/synctest bubble
	mu     sync.Mutex
	limits []L
	queues []*queue // one for each of limits
}

// A Waiter is one wait for an offset. C receives when it is woken.
type Waiter struct {
	C      chan struct{}
	offset int64
	queue  *queue // nil once woken
	index  int
}

// Add begins a wait until the limit is above offset. The caller checks its condition
// after Add, and calls Remove once when it is done.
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
	for i, l := range o.limits {
		if l == limit {
			return o.queues[i]
		}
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

// Sleep waits until w is woken, and removes it. If ctx ends first it returns the cause.
func (o *Offsets[L]) Sleep(ctx context.Context, w *Waiter) error {
	defer o.Remove(w)
	select {
	case <-w.C:
		return nil
	case <-ctx.Done():
		return Err(ctx)
	}
}
