package seglog

import (
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/engine/epochs"
	"github.com/seglog/seglog/internal/files/producerstate"
)

// This file has the copy of the producers and the leader epochs that is read without the append lock.

// settled holds the settledState. Its lock is never held during I/O.
type settled struct {
	sync.Mutex
	settledState
}

// settledState is a copy of some state under the append lock, as of the last time that the lock was released.
// Work that covers many logs, such as a shipment, reads it instead of taking that lock, which is held during I/O.
type settledState struct {
	view       *view // nil until the log is observed
	end        int64
	activeSize int64
	sizeErr    error
	epochs     epochs.Status
	queued     []*producerstate.Snapshot // not yet on disk
	recent     []byte                    // see producerstate.RecentName; nil if the log has not read it
	syncFirst  int64                     // see shipping.syncFirst

	producers, transactional, closed, failed bool
}

// observe makes the log keep its settledState from now on.
func (l *Log) observe() {
	if l.settledNow().view == nil {
		l.append.Lock()
		l.append.beforeUnlock = func() { l.settleLocked(l.writes.End()) }
		l.append.Unlock()
	}
}

// settledNow returns the settledState. It does not wait for the append lock.
func (l *Log) settledNow() settledState {
	l.settled.Lock()
	defer l.settled.Unlock()
	return l.settled.settledState
}

// settleLocked updates the settledState. The active segment ends at the offset `end`.
func (l *Log) settleLocked(end int64) {
	size, err := l.set().Active.Size()
	l.settled.Lock()
	defer l.settled.Unlock()
	s := &l.settled
	s.view = l.view.Load()
	s.end = end
	s.activeSize, s.sizeErr = size, err
	s.producers, s.transactional, s.closed, s.failed = l.producers.any, l.producers.transactional, l.closed(), l.writes.Failure() != nil
	s.epochs = l.epochs.Status(end)
	s.syncFirst = min(l.shipping.syncFirst, end)
	if !slices.Equal(s.queued, l.producers.snapshots) {
		s.queued = slices.Clone(l.producers.snapshots)
	}
	s.recent = nil
	if l.producers.Manager != nil {
		s.recent = l.producers.Recent()
	}
	if l.opts.ReadOnly { // a read-only log may not have loaded its producers
		s.producers = !l.noProducers() || !l.writerClosed
	}
}
