package limit

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Small is what a request always gets, so that logins and heartbeats never wait.
	Small = 32 << 10
	// Finished responses can exceed the budget by its own size, but by no less than leastOverrun and no
	// more than mostOverrun.
	leastOverrun, mostOverrun = 16 << 20, 256 << 20
	// A request stops waiting for memory if no waiting request has got any for patience, or after
	// longestWait.
	patience, longestWait = 5 * time.Second, time.Minute
)

// ErrMemory says that a request or response found no room.
var ErrMemory = errors.New("other requests use all memory (queued.max.request.bytes)")

// Memory is a budget that requests draw on as their bytes arrive. Half-read requests could
// use it up and wait for each other, so one request at a time may overdraw it. Waiting
// requests get memory in the order in which they first had to wait, so none starves.
type Memory struct {
	Max int64

	used    atomic.Int64
	waiters atomic.Int32

	mu        sync.Mutex
	overdrawn bool
	queue     []*waiter // sorted by ticket
	tickets   int64
	served    time.Time // when a waiter last got memory
}

// waiter is a call of Take that waits.
type waiter struct {
	lease   *Lease
	n       int
	granted chan struct{}
}

// Used returns the bytes that are leased.
func (m *Memory) Used() int64 { return m.used.Load() }

// Spare returns what responses may plan with. The last quarter is kept for requests.
func (m *Memory) Spare() int64 { return max(0, m.Max-m.Max/4-m.Used()) }

// Lease returns an empty lease.
func (m *Memory) Lease() Lease { return Lease{memory: m} }

// serveLocked gives memory to the first waiters, as far as there is room.
func (m *Memory) serveLocked() {
	for len(m.queue) > 0 {
		w := m.queue[0]
		switch {
		case w.lease.add(w.n, m.Max-int64(w.n)):
		case !m.overdrawn && w.lease.add(w.n, m.Max):
			m.overdrawn, w.lease.overdraws = true, true
		default:
			return
		}
		m.queue, m.served = slices.Delete(m.queue, 0, 1), time.Now()
		close(w.granted)
	}
}

// Lease is one goroutine's share of a Memory.
type Lease struct {
	memory    *Memory
	small     int
	held      int64
	overdraws bool
	ticket    int64 // its place in the queue; 0 until the request has had to wait
}

// add takes n bytes if no more than maxUsed bytes are in use before.
func (l *Lease) add(n int, maxUsed int64) bool {
	if n <= Small-l.small {
		l.small += n
		return true
	}
	for {
		used := l.memory.Used()
		if used > maxUsed && !l.overdraws {
			return false
		}
		if l.memory.used.CompareAndSwap(used, used+int64(n)) {
			l.held += int64(n)
			return true
		}
	}
}

// Borrow takes memory that only saves time, if half of the budget stays free.
func (l *Lease) Borrow(n int) bool { return l.add(n, l.memory.Max/2-int64(n)) }

// Hold counts a response that is already built. It fails only far beyond the budget, which
// takes clients that do not read.
func (l *Lease) Hold(n int) error {
	overrun := min(max(l.memory.Max, leastOverrun), mostOverrun)
	if !l.add(n, l.memory.Max+overrun+l.held) {
		return ErrMemory
	}
	return nil
}

// Take waits for n bytes.
func (l *Lease) Take(ctx context.Context, n int) error {
	m := l.memory
	if (n <= Small-l.small || l.overdraws || m.waiters.Load() == 0) && l.add(n, m.Max-int64(n)) {
		return nil
	}
	m.waiters.Add(1)
	defer m.waiters.Add(-1)
	w, began := l.enqueue(n), time.Now()
	for left := patience; ; {
		select {
		case <-w.granted:
			return nil
		case <-time.After(left):
		case <-ctx.Done():
		}
		if left = m.leaveUnlessMoving(w, ctx.Err() != nil || time.Since(began) >= longestWait); left <= 0 {
			return cmp.Or(ctx.Err(), ErrMemory)
		}
	}
}

func (l *Lease) enqueue(n int) *waiter {
	m, w := l.memory, &waiter{l, n, make(chan struct{})}
	m.mu.Lock()
	defer m.mu.Unlock()
	if l.ticket == 0 {
		m.tickets++
		l.ticket = m.tickets
	}
	at, _ := slices.BinarySearchFunc(m.queue, l.ticket, func(w *waiter, ticket int64) int { return cmp.Compare(w.lease.ticket, ticket) })
	m.queue = slices.Insert(m.queue, at, w)
	m.serveLocked()
	return w
}

// leaveUnlessMoving returns how much longer w should wait. If that is 0, it has removed w from the queue.
func (m *Memory) leaveUnlessMoving(w *waiter, must bool) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	at := slices.Index(m.queue, w)
	if at < 0 { // it has just got its memory
		return patience
	}
	if left := patience - time.Since(m.served); left > 0 && !must {
		return left
	}
	m.queue = slices.Delete(m.queue, at, at+1)
	m.serveLocked()
	return 0
}

// Complete says that no Take follows, so another request may overdraw.
func (l *Lease) Complete() {
	if m := l.memory; l.overdraws {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.overdrawn, l.overdraws = false, false
		m.serveLocked()
	}
}

// Release gives everything back. The lease can be used again.
func (l *Lease) Release() {
	l.Complete()
	m, held := l.memory, l.held
	l.small, l.held, l.ticket = 0, 0, 0
	if held == 0 {
		return
	}
	if m.used.Add(-held); m.waiters.Load() > 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.serveLocked()
	}
}
