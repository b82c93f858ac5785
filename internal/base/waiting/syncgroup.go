package waiting

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// SyncGroup implements group commit. One caller, the leader, fsyncs everything appended so far while
// the other callers sleep. Done wakes all of them, and a caller whose records are not yet durable
// becomes the next leader. There is no timer, and a lone writer never waits.
type SyncGroup struct {
	sync.Mutex
	served  sync.Cond // uses the embedded mutex
	leading bool
	waiting int // the number of callers that are waiting for the leader now
	waiters int // the number of callers that waited for the previous fsync
}

// Lead waits until no other caller is the leader. It returns lead == false if another leader has made
// offset durable in the meantime. Otherwise the caller becomes the leader, and must fsync and then
// call Done. The result `waiters` is the number of callers that waited for the previous fsync and may
// be about to append again.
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

// YieldTo gives the callers that waited for the previous fsync a chance to append again before the
// next fsync starts. Otherwise every second fsync would cover only one record. YieldTo calls
// runtime.Gosched up to once per waiter, and stops early when the counter `progress` stops changing.
// It never blocks.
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
