package seglog

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/segment"
)

// chores is the work that no caller waits for. One goroutine does it, and runs while any is
// due. A caller who needs a chore done now takes the turn and does it.
type chores struct {
	// turn is held during a chore, and by a truncation, which would undo what one has found.
	turn             sync.Mutex
	snapshotsUnnamed atomic.Bool // their names may not be on disk; changed in a turn

	sync.Mutex
	due     [choreKinds]func()
	running bool
}

// The kinds of chores, in the order in which they are done.
const (
	choreFlush = iota
	choreRecoveryPoint
	choreKinds
)

// ask has a chore done soon, and once for all who ask until then. What is asked for after
// Close has begun is left to Close.
func (l *Log) ask(kind int, do func()) {
	c := &l.chores
	c.Lock()
	defer c.Unlock()
	if c.due[kind] = do; !c.running {
		c.running = true
		l.start(c.run)
	}
}

func (c *chores) run() {
	for more := true; more; {
		c.Lock()
		due := c.due
		clear(c.due[:])
		more = slices.ContainsFunc(due[:], func(do func()) bool { return do != nil })
		c.running = more
		c.Unlock()
		for _, do := range due {
			if do != nil {
				do()
			}
		}
	}
}

// startFlush follows a roll. If the flush fails, the next one or Close does its work.
func (l *Log) startFlush() {
	l.ask(choreFlush, func() {
		base, err := l.flushSealed()
		if err != nil {
			return
		}
		if l.told.sealed.Swap(base) != base {
			// The event may block or use the log. Close waits for this chore, and so for the event.
			l.life.background.Go(func() { l.tellSealed(base) })
		}
		l.expireIdleProducers()
	})
}

// flushSealed makes the sealed segments durable with their indexes and producer snapshots,
// and moves the recovery point past them. It returns the base offset of the next segment.
func (l *Log) flushSealed() (base int64, err error) {
	l.chores.turn.Lock()
	defer l.chores.turn.Unlock()
	l.append.Lock()
	sealed, base := slices.Clone(l.append.sealed), l.set().Active.Base()
	l.append.Unlock()
	for _, s := range sealed {
		if err := trimmed(s); errors.Is(err, segment.ErrSyncFailed) { // of unsynced records too
			return base, l.fail(err)
		} else if err != nil {
			return base, err
		}
	}
	if err := l.syncTo(min(base, l.end.Load())); err != nil {
		return base, err
	}
	if err := errors.Join(l.sync.journal.Release(base), l.writeSnapshots(base)); err != nil {
		return base, err
	}
	if l.durable.Load() >= base { // else the roll was after a gap, and has moved the point
		l.raiseRecoveryPoint(base)
	}
	// Last, since a resume point needs every segment from the recovery point on.
	l.append.Lock()
	l.append.sealed = slices.Delete(l.append.sealed, 0, len(sealed))
	l.append.Unlock()
	return base, nil
}

// startMovingPoint has the recovery point follow what is durable in the active segment. A
// segment of 1 GiB fills slowly, and damage above the point passes for what a crash leaves.
func (l *Log) startMovingPoint() {
	l.ask(choreRecoveryPoint, func() {
		l.chores.turn.Lock()
		defer l.chores.turn.Unlock()
		l.append.Lock()
		active, durable := l.set().Active, l.durable.Load()
		if len(l.append.sealed) > 0 || l.append.failed != nil { // a flush comes first
			l.append.Unlock()
			return
		}
		savePoint := l.files.Points.Take(l.pointLocked())
		l.append.Unlock()
		if err := savePoint(); err != nil {
			_ = l.fail(err) // the next append reports it
		} else if point := recoveryPointIn(active, durable); point > active.Base() {
			l.raiseRecoveryPoint(point)
		}
	})
}

// recoveryPointIn is the highest recovery point in an active segment that is durable up to
// end. It stays one short: a roll may begin the next segment at end, and the point must not
// pass a segment before that is trimmed.
func recoveryPointIn(active *segment.Segment, end int64) int64 { return max(active.Base(), end-1) }

// raiseRecoveryPoint may fail: a point that stays behind only means more to scan.
func (l *Log) raiseRecoveryPoint(point int64) {
	l.append.Lock()
	producers := l.producers.any
	l.append.Unlock()
	_ = l.files.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = max(st.RecoveryPoint, point), max(st.DurableEnd, point)
		st.Producers = st.Producers || producers
	})
}

// writeSnapshots durably writes the producer snapshots that were captured up to an offset.
// One that fails stays for the next time, and stops no other. The caller has the turn.
func (l *Log) writeSnapshots(upTo int64) (err error) {
	l.append.Lock()
	due := slices.Clone(l.producers.snapshots)
	l.append.Unlock()
	for _, s := range due {
		if s.Offset() <= upTo && s.Offset() >= l.set().First().Base() {
			err = errors.Join(err, l.writeSnapshot(s))
		}
	}
	if !l.chores.snapshotsUnnamed.Load() {
		return err
	}
	unnamed := l.opts.FS.SyncDir(l.files.Path)
	l.chores.snapshotsUnnamed.Store(unnamed != nil)
	return errors.Join(err, unnamed)
}

func (l *Log) writeSnapshot(s *producerstate.Snapshot) error {
	if err := s.Write(true); err != nil {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	if _, err := l.producers.Publish(s); err != nil {
		return err
	}
	l.chores.snapshotsUnnamed.Store(true)
	l.producers.snapshots = slices.DeleteFunc(l.producers.snapshots, func(other *producerstate.Snapshot) bool { return other == s })
	return nil
}
