package latest

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
)

// Options are the settings of a View. Name, Interval and Logger are required.
type Options[V any] struct {
	// Name says in the logger's lines what has the view, such as "table".
	Name string
	// Decode converts a value. It may keep its argument. If it is nil, no value is kept.
	Decode func([]byte) (V, error)
	// Concurrent allows calls of Decode on several goroutines at once.
	Concurrent bool
	// Hashed makes Get several times faster, for about 50 bytes a key.
	Hashed bool
	// Snapshot is "", or the path of a file on FS.
	Snapshot string
	FS       seglog.FS
	// Interval is how often the view refreshes a read-only log, and tries again after an error.
	Interval time.Duration
	Logger   *slog.Logger

	// OnChange, if not nil, is called with each new State, and the keys in which it differs from the last one. The keys are
	// nil if the log was read from its start or from the snapshot. The view waits for the call.
	OnChange func(s *State[V], keys []string)
	// OnDue, if not nil, must remove or replace rows of s that are due, on the condition s.Unchanged. It gets the earliest
	// ones, at most MaxDue, and none whose key is in an open transaction. It may leave some, and gets those again at once.
	// Those that it returns as `failed` are left out for a few seconds. An error is logged, unless it matches
	// seglog.ErrConflict, and the call is repeated.
	OnDue  func(ctx context.Context, v *View[V], s *State[V], rows []*Row[V]) (failed []*Row[V], _ error)
	MaxDue int
}

// ErrClosed means that the view was closed.
var ErrClosed = errors.New("table is closed")

// View follows a log. All methods may be called from any goroutine.
type View[V any] struct {
	log      *seglog.Log
	opts     Options[V]
	readOnly bool
	stop     context.CancelFunc
	running  sync.WaitGroup
	wake     chan struct{} // starts a round
	hasTimes chan struct{} // a State with times was published
	overdue  chan struct{} // is closed once OnDue has had the rows that were due at the start, or has failed
	saving   sync.Mutex    // is held while the snapshot changes

	status atomic.Pointer[status[V]]
	begun  atomic.Int64 // counts the rounds

	// hashed has the rows of the published State, if Options.Hashed is set. A reader that cannot take the lock at once uses
	// that State instead. The follower changes the map only under the lock, and reads it without.
	hashedMu sync.RWMutex
	hashed   map[string]*Row[V]

	follower[V]
}

// status is the result of a round.
type status[V any] struct {
	state    *State[V] // nil while the log is read from its start
	err      error
	round    int64
	replaced chan struct{} // is closed once there is a later status
	failed   chan struct{} // is closed once a later status has an error
}

// Open returns a view that has caught up.
func Open[V any](ctx context.Context, log *seglog.Log, opts Options[V]) (*View[V], error) {
	v := &View[V]{log: log, opts: opts, wake: make(chan struct{}, 1), hasTimes: make(chan struct{}, 1), overdue: make(chan struct{})}
	v.readOnly = !errors.Is(log.Refresh(), seglog.ErrOption)
	v.status.Store(&status[V]{replaced: make(chan struct{}), failed: make(chan struct{})})
	v.reset()
	if err := v.load(ctx); err != nil {
		return nil, err
	}
	var life context.Context
	life, v.stop = context.WithCancel(context.WithoutCancel(ctx))
	v.running.Go(func() { v.follow(life) })
	if _, err := v.CatchUp(ctx); err != nil {
		v.stop()
		v.running.Wait()
		return nil, err
	}
	if opts.OnDue != nil && !v.readOnly {
		v.running.Go(func() { v.keepTime(life) })
	}
	return v, nil
}

// Close waits for a running OnDue, whose context ends, and saves the snapshot. A second call does nothing.
func (v *View[V]) Close() error {
	v.stop()
	v.running.Wait()
	v.saving.Lock()
	defer v.saving.Unlock()
	err := v.saveLocked()
	v.hashedMu.Lock()
	defer v.hashedMu.Unlock()
	v.setStatus(nil, ErrClosed)
	v.hashed, v.follower = nil, follower[V]{}
	return err
}

// setStatus is called by one goroutine at a time.
func (v *View[V]) setStatus(s *State[V], err error) {
	was := v.status.Load()
	now := &status[V]{s, err, v.begun.Load(), make(chan struct{}), was.failed}
	if err != nil {
		now.failed = make(chan struct{})
		defer close(was.failed)
	}
	v.status.Store(now)
	close(was.replaced)
}

// State returns the latest State. It waits only while the log is read from its start. It returns an error while the view
// cannot follow the log.
func (v *View[V]) State(ctx context.Context) (*State[V], error) {
	return v.await(ctx, 0, nil)
}

// Get returns the row of a key in the latest State, or nil.
func (v *View[V]) Get(ctx context.Context, key string) (*Row[V], error) {
	if v.opts.Hashed && v.hashedMu.TryRLock() {
		r, now := v.hashed[key], v.status.Load()
		v.hashedMu.RUnlock()
		if now.state != nil && now.err == nil {
			return r, nil
		}
	}
	s, err := v.State(ctx)
	if err != nil {
		return nil, err
	}
	return s.Get(key), nil
}

// CatchUp returns a State with all that was committed, deleted or erased before the call.
func (v *View[V]) CatchUp(ctx context.Context) (*State[V], error) {
	return v.await(ctx, v.nextRound(), nil)
}

// CatchUpToEnd is like CatchUp, but also waits for the records above the high watermark. Call it after a conflict.
func (v *View[V]) CatchUpToEnd(ctx context.Context) (*State[V], error) {
	end := v.log.Offsets().End
	return v.await(ctx, v.nextRound(), func(s *State[V]) bool { return s.read.offset >= min(end, v.log.Offsets().End) })
}

// Failed returns a channel that is closed when a round fails or the view is closed, after the call.
func (v *View[V]) Failed() <-chan struct{} { return v.status.Load().failed }

// WaitFor is like CatchUp, but also waits until the log has reached an offset, and its transaction has ended.
func (v *View[V]) WaitFor(ctx context.Context, offset int64) error {
	_, err := v.await(ctx, v.nextRound(), func(s *State[V]) bool { return s.passed(offset) })
	return err
}

// nextRound starts a round, and returns the lowest number of a round that begins after the call.
func (v *View[V]) nextRound() int64 {
	round := v.begun.Load() + 1
	signal(v.wake)
	return round
}

// await waits for the result of a round, or of a later one. It waits on until `done` is true, unless that is nil.
func (v *View[V]) await(ctx context.Context, round int64, done func(*State[V]) bool) (*State[V], error) {
	for {
		now := v.status.Load()
		switch {
		case now.err == ErrClosed, now.err != nil && now.round >= round:
			return nil, now.err
		case now.err == nil && now.state != nil && now.round >= round && (done == nil || done(now.state)):
			return now.state, nil
		}
		select {
		case <-now.replaced:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (v *View[V]) lowerings() int64 { return v.log.Hooks().Invalidations().Lowerings() }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
