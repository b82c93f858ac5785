// Package waiting has the ways in which goroutines wait: for a change, for a shared sync,
// and for a time.
package waiting

import (
	"sync"
	"sync/atomic"
)

// Signal wakes those who wait for a change. An announcement while
// nobody waits costs one atomic load.
type Signal struct {
	waiting atomic.Int64
	mu      sync.Mutex
	ch      chan struct{} // closed by the next announcement; guarded by mu
	// watchers get a signal at every announcement; guarded by mu.
	watchers map[chan<- struct{}]struct{}
}

// Subscribe returns a channel that the next announcement closes. The caller
// checks its condition after subscribing, and unsubscribes when done.
func (s *Signal) Subscribe() <-chan struct{} {
	s.waiting.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Unsubscribe ends what Subscribe began.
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
		select {
		case w <- struct{}{}:
		default:
		}
	}
}

// Watch adds a watcher, or removes it.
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
