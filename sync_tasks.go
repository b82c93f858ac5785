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

// tasks is the log's background work. One goroutine runs the tasks, and exits when no task is
// pending. A caller that needs a task done immediately runs the task itself, under the turn lock.
type tasks struct {
	// The turn lock is held while a task runs. A truncation holds it too, because a truncation would
	// invalidate the offsets and segments that a running task has read.
	turn             sync.Mutex
	snapshotsUnnamed atomic.Bool // new snapshots need a directory fsync; changed under turn

	sync.Mutex
	due     [taskKinds]func()
	running bool
}

// The kinds of tasks, in the order in which they run.
const (
	taskFlush = iota
	taskRecoveryPoint
	taskKinds
)

// schedule runs a task soon in the background. Requests of one kind coalesce until the task starts.
// Once Close has begun no goroutine starts, and Close does the work itself.
func (l *Log) schedule(kind int, do func()) {
	c := &l.tasks
	c.Lock()
	defer c.Unlock()
	if c.due[kind] = do; !c.running {
		c.running = true
		l.start(c.run)
	}
}

func (c *tasks) run() {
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

// startFlush schedules flushSealed after a roll. If that flush fails, the next flush or Close retries
// the work.
func (l *Log) startFlush() {
	l.schedule(taskFlush, func() {
		base, err := l.flushSealed()
		if err != nil {
			return
		}
		if l.notified.sealed.Swap(base) != base {
			// Run the callback in its own goroutine, because it may block or use the log. Close is
			// waiting for this task, if it has begun, so it also waits for the new goroutine.
			l.life.background.Go(func() { l.notifySealed(base) })
		}
		l.expireIdleProducers()
	})
}

// flushSealed makes the sealed segments durable with their indexes and producer snapshots,
// and moves the recovery point past them. It returns the base offset of the next segment.
func (l *Log) flushSealed() (base int64, err error) {
	l.tasks.turn.Lock()
	defer l.tasks.turn.Unlock()
	l.append.Lock()
	sealed, base := slices.Clone(l.append.sealed), l.set().Active.Base()
	l.append.Unlock()
	for _, s := range sealed {
		if err := trimmed(s); errors.Is(err, segment.ErrSyncFailed) {
			// The failed fsync covered unsynced records too, so the log must fail.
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
	if l.durable.Load() >= base { // otherwise the roll skipped offsets and has moved the point itself
		l.raiseRecoveryPoint(base)
	}
	// Remove the segments from the sealed list last, because a resume point must cover every segment
	// at or above the recovery point.
	l.append.Lock()
	l.append.sealed = slices.Delete(l.append.sealed, 0, len(sealed))
	l.append.Unlock()
	return base, nil
}

// startMovingPoint schedules a task that advances the recovery point to the durable part of the
// active segment. Waiting for a roll is not enough: a 1 GiB segment fills slowly, and recovery
// treats corruption above the point as a torn write.
func (l *Log) startMovingPoint() {
	l.schedule(taskRecoveryPoint, func() {
		l.tasks.turn.Lock()
		defer l.tasks.turn.Unlock()
		l.append.Lock()
		active, durable := l.set().Active, l.durable.Load()
		if len(l.append.sealed) > 0 || l.append.failed != nil { // the sealed segments must be flushed first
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

// recoveryPointIn returns the highest valid recovery point for an active segment that is durable
// below the offset `end`. The result is end-1 rather than end, because a roll may begin the next
// segment at `end`, and the recovery point must not move past a segment until that segment is
// trimmed.
func recoveryPointIn(active *segment.Segment, end int64) int64 { return max(active.Base(), end-1) }

// raiseRecoveryPoint saves a higher recovery point. It ignores errors, since a stale point only
// makes recovery scan more.
func (l *Log) raiseRecoveryPoint(point int64) {
	l.append.Lock()
	producers := l.producers.any
	l.append.Unlock()
	removed := min(l.removal.unrecorded.Load(), l.set().First().Base())
	_ = l.files.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = max(st.RecoveryPoint, point), max(st.DurableEnd, point)
		st.Producers = st.Producers || producers
		st.LogStartOffset = max(st.LogStartOffset, min(removed, st.RecoveryPoint))
	})
}

// writeSnapshots durably writes the producer snapshots that were captured up to an offset. A
// snapshot that fails stays queued and does not block the others. The caller holds tasks.turn.
func (l *Log) writeSnapshots(upTo int64) (err error) {
	l.append.Lock()
	due := slices.Clone(l.producers.snapshots)
	l.append.Unlock()
	for _, s := range due {
		if s.Offset() <= upTo && s.Offset() >= l.set().First().Base() {
			err = errors.Join(err, l.writeSnapshot(s))
		}
	}
	if !l.tasks.snapshotsUnnamed.Load() {
		return err
	}
	unnamed := l.opts.FS.SyncDir(l.files.Path)
	l.tasks.snapshotsUnnamed.Store(unnamed != nil)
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
	l.tasks.snapshotsUnnamed.Store(true)
	l.producers.snapshots = slices.DeleteFunc(l.producers.snapshots, func(other *producerstate.Snapshot) bool { return other == s })
	return nil
}
