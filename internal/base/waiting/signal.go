// Package waiting provides primitives to wait for a change, an offset, a group commit or a
// duration.
package waiting

import (
	"sync"
	"sync/atomic"
)

// Signal wakes goroutines that wait for a change. Without waiters, Ring costs one atomic load.
type Signal struct {
	waiting atomic.Int64
	mu      sync.Mutex
	ch      chan struct{} // closed by the next Ring; guarded by mu
	// watchers get a non-blocking send on every Ring; guarded by mu.
	watchers map[chan<- struct{}]struct{}
}

// Subscribe returns a channel that the next Ring closes. To avoid a lost wakeup, the caller must check
// its condition after subscribing. It must call Unsubscribe when it is done.
func (s *Signal) Subscribe() <-chan struct{} {
	s.waiting.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Unsubscribe undoes one call to Subscribe.
func (s *Signal) Unsubscribe() { s.waiting.Add(-1) }

// Ring announces a change to all subscribers and watchers.
func (s *Signal) Ring() {
	if s.waiting.Load() != 0 {
		s.ring()
	}
}

func (s *Signal) ring() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
	for w := range s.watchers {
		Nudge(w)
	}
}

// Watch adds the channel w as a watcher if the argument `on` is true, and removes w otherwise.
func (s *Signal) Watch(w chan<- struct{}, on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watchers == nil {
		s.watchers = map[chan<- struct{}]struct{}{}
	}
	before := len(s.watchers)
	if on {
		s.watchers[w] = struct{}{}
	} else {
		delete(s.watchers, w)
	}
	s.waiting.Add(int64(len(s.watchers) - before))
}

// Nudge sends to c, unless that would block.
func Nudge(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
