package waiting

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// SyncGroup is the callers who wait until their records are on disk. One of them leads: it
// syncs for all that were appended by then, while the others sleep, to be woken all at
// once. Who is not served by then is the next to lead, so nobody waits for a timer, and
// a lone writer for nobody.
type SyncGroup struct {
	sync.Mutex
	served  sync.Cond // of the mutex
	leading bool
	waiting int // for the one who leads
	waiters int // how many others waited for the last sync
}

// Lead returns true once the caller is the one to sync, and has to call Done then; or
// false once it needs not be. waiters is how many may be about to append again.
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

// Done ends what lead began.
func (s *SyncGroup) Done() {
	s.Lock()
	defer s.Unlock()
	s.leading, s.waiters = false, s.waiting
	s.served.Broadcast()
}

// YieldTo lets the waiters that the last sync has served append again, for as long as progress
// moves. Without it every other sync would serve one record. It only gives up the processor,
// and waits for nobody.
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
