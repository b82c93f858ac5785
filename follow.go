package seglog

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/waiting"
)

// arrivals wakes those who wait for the log to change. An announcement while
// nobody waits costs one atomic load.
type arrivals struct {
	waiting atomic.Int64
	mu      sync.Mutex
	ch      chan struct{} // closed by the next announcement; guarded by mu
	// watchers get a signal at every announcement; guarded by mu.
	watchers map[chan<- struct{}]struct{}

	offsets waiting.Offsets[bound]
}

// enlist returns a channel that the next announcement closes. The caller
// checks its condition after enlisting, and resigns when done.
func (a *arrivals) enlist() <-chan struct{} {
	a.waiting.Add(1)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ch == nil {
		a.ch = make(chan struct{})
	}
	return a.ch
}

func (a *arrivals) resign() { a.waiting.Add(-1) }

// announce wakes all waiters, whatever offset they wait for.
func (a *arrivals) announce() {
	a.offsets.WakeAll()
	a.ring()
}

// advanced is announce when a limit has risen and nothing else has changed. Waiters for
// offsets that are still ahead sleep on.
func (l *Log) advanced() {
	l.arrivals.offsets.Wake(l.limit)
	l.arrivals.ring()
}

func (a *arrivals) ring() {
	if a.waiting.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ch != nil {
		close(a.ch)
		a.ch = nil
	}
	for w := range a.watchers {
		select {
		case w <- struct{}{}:
		default:
		}
	}
}

// watch adds a watcher, or removes it.
func (a *arrivals) watch(w chan<- struct{}, on bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.watchers == nil {
		a.watchers = map[chan<- struct{}]struct{}{}
	}
	before := len(a.watchers)
	if on {
		a.watchers[w] = struct{}{}
	} else {
		delete(a.watchers, w)
	}
	a.waiting.Add(int64(len(a.watchers) - before))
}

// Notify sends to ch whenever the log may have more to read, was truncated or was closed,
// until StopNotify. It never blocks, so give ch a buffer of one. One goroutine can wait
// for many logs this way.
func (l *Log) Notify(ch chan<- struct{}) { l.arrivals.watch(ch, true) }

// StopNotify undoes Notify.
func (l *Log) StopNotify(ch chan<- struct{}) { l.arrivals.watch(ch, false) }

// Wait returns once a record with the given offset was appended, at once if
// it was before. It ends with ctx's error, or ErrClosed. Truncation does not end
// it: the offset is waited for until it is given out again.
func (l *Log) Wait(ctx context.Context, offset int64) error {
	_, err := l.waitFor(ctx, offset, -1, bound{isolation: ReadLogEnd})
	return err
}

// waitFor waits until the limit lies above offset. With a generation of 0 or
// above it also returns when the log was truncated since, and says so.
func (l *Log) waitFor(ctx context.Context, offset, generation int64, b bound) (truncated bool, err error) {
	for {
		w := l.arrivals.offsets.Add(b, offset)
		switch {
		case l.closed.Load():
			err = ErrClosed
		case generation >= 0 && l.generation.Load() != generation:
			truncated = true
		case l.limit(b) > offset:
		default:
			select {
			case <-w.C:
				l.arrivals.offsets.Remove(w)
				continue
			case <-ctx.Done():
				err = context.Cause(ctx)
			}
		}
		l.arrivals.offsets.Remove(w)
		return truncated, err
	}
}
