package workers

import (
	"runtime"
	"slices"
	"sync"
	"time"
)

// A reader may pause for ever, and its queue still holds what was read ahead. So only a few queues of the process may run
// ahead, and one that has paused loses its jobs when another needs the room.

// idleLease is the time without a call of Lease after which another queue may take a lease over.
const idleLease = 100 * time.Millisecond

// lease is the state of a Queue for that. Queue.mu guards it.
type lease struct {
	leased  bool // the queue is in leases.holders
	busy    bool // its owner is in Take
	renewed time.Time
}

var leases struct {
	sync.Mutex // is taken before Queue.mu
	holders    []*Queue
}

// Leases returns the number of queues that may run ahead at once.
func Leases() int { return 2 + runtime.GOMAXPROCS(0)/4 }

// Lease reports whether the queue may hold jobs that its owner does not need yet. The owner calls it again for each
// job that it takes. From then on the queue may lose all its jobs at any time.
func (q *Queue) Lease() bool {
	now := time.Now()
	if q.renew(now, false) {
		return true
	}
	leases.Lock()
	defer leases.Unlock()
	if len(leases.holders) >= Leases() {
		leases.holders = slices.DeleteFunc(leases.holders, func(other *Queue) bool { return other.yieldIfIdle(now) })
	}
	if len(leases.holders) >= Leases() {
		return false
	}
	leases.holders = append(leases.holders, q)
	return q.renew(now, true)
}

func (q *Queue) renew(now time.Time, granted bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leased, q.renewed = q.leased || granted, now
	return q.leased
}

// yieldIfIdle wakes no goroutine, because that may be in another bubble. The clocks of bubbles differ too.
func (q *Queue) yieldIfIdle(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.busy || q.workers > 0 || now.Sub(q.renewed).Abs() < idleLease {
		return false
	}
	q.empty()
	q.leased = false
	return true
}

func (q *Queue) endLease() {
	leases.Lock()
	defer leases.Unlock()
	if i := slices.Index(leases.holders, q); i >= 0 {
		leases.holders = slices.Delete(leases.holders, i, i+1)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.leased = false
}
