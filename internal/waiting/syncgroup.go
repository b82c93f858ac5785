package waiting

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// SyncGroup implements group commit. One caller, the leader, fsyncs everything appended so far
// while the others sleep. Done wakes them all, and one whose records are not yet durable becomes
// the next leader. There is no timer, and a single writer never waits.
type SyncGroup struct {
	sync.Mutex
	served  sync.Cond // uses the embedded mutex
	leading bool
	waiting int // callers that wait for the leader
	waiters int // how many others waited for the last sync
}

// Lead returns true when the caller becomes the leader, which must fsync and then call Done. It
// returns false if another leader has made offset durable. waiters is the number of callers that
// waited for the last fsync and may be about to append again.
func (s *SyncGroup) Lead(durable *atomic.Int64, offset int64) (waiters int, lead bool) {
	s.Lock()
	defer s.Unlock()
	s.served.L = s
	for s.leading {
		s.waiting++
		s.served.Wait()
		s.waiting--
		if durable.Load() >= offset {
			return 0, false
		}
	}
	s.leading = true
	return s.waiters, true
}

// Done ends the leader's turn and wakes all waiters.
func (s *SyncGroup) Done() {
	s.Lock()
	defer s.Unlock()
	s.leading, s.waiters = false, s.waiting
	s.served.Broadcast()
}

// YieldTo lets the waiters of the last fsync append again, for as long as progress advances.
// Without it, every other fsync would cover only one record. It only calls runtime.Gosched, and
// never blocks.
func YieldTo(waiters int, progress *atomic.Int64) {
	seen, idle := progress.Load(), 0
	for ; waiters > 0 && idle < 3; waiters-- {
		runtime.Gosched()
		if now := progress.Load(); now == seen {
			idle++
		} else {
			seen, idle = now, 0
		}
	}
}
