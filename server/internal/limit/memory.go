package limit

import (
	"context"
	"errors"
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
	// patience is how long a request waits for memory at a time.
	patience = 5 * time.Second
)

// ErrMemory says that a request or response found no room.
var ErrMemory = errors.New("other requests use all memory (queued.max.request.bytes)")

// Memory is a budget that requests draw on as their bytes arrive. Half-read requests could
// use it up and wait for each other, so one request at a time may overdraw it.
type Memory struct {
	Max int64

	used    atomic.Int64
	waiters atomic.Int32

	mu        sync.Mutex
	overdrawn bool
	freed     chan struct{} // closed to wake the waiters
}

// Used returns the bytes that are leased.
func (m *Memory) Used() int64 { return m.used.Load() }

// Spare returns what responses may plan with. The last quarter is kept for requests.
func (m *Memory) Spare() int64 { return max(0, m.Max-m.Max/4-m.Used()) }

// Lease returns an empty lease.
func (m *Memory) Lease() Lease { return Lease{memory: m} }

func (m *Memory) wakeLocked() {
	if m.freed != nil {
		close(m.freed)
		m.freed = nil
	}
}

// Lease is one goroutine's share of a Memory.
type Lease struct {
	memory    *Memory
	small     int
	held      int64
	overdraws bool
}

// add takes n bytes if no more than mark are in use before.
func (l *Lease) add(n int, mark int64) bool {
	if n <= Small-l.small {
		l.small += n
		return true
	}
	for {
		used := l.memory.Used()
		if used > mark && !l.overdraws {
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
	if l.add(n, l.memory.Max-int64(n)) {
		return nil
	}
	l.memory.waiters.Add(1)
	defer l.memory.waiters.Add(-1)
	timeout := time.After(patience)
	for freed := l.takeOrQueue(n); freed != nil; freed = l.takeOrQueue(n) {
		select {
		case <-freed:
		case <-timeout:
			return ErrMemory
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (l *Lease) takeOrQueue(n int) <-chan struct{} {
	m := l.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case l.add(n, m.Max-int64(n)):
		return nil
	case !m.overdrawn && l.add(n, m.Max):
		m.overdrawn, l.overdraws = true, true
		return nil
	case m.freed == nil:
		m.freed = make(chan struct{})
	}
	return m.freed
}

// Complete says that no Take follows, so another request may overdraw.
func (l *Lease) Complete() {
	if m := l.memory; l.overdraws {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.overdrawn, l.overdraws = false, false
		m.wakeLocked()
	}
}

// Release gives everything back. The lease can be used again.
func (l *Lease) Release() {
	l.Complete()
	m, held := l.memory, l.held
	if l.small, l.held = 0, 0; held == 0 {
		return
	}
	if m.used.Add(-held); m.waiters.Load() > 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.wakeLocked()
	}
}
