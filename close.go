package seglog

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Close syncs the log and releases its directory. If it returns nil, every record is on
// disk and the next Open needs no recovery. A failed log returns ErrFailed.
//
// Close waits for running appends, reads and removals. Iterations and blocked calls end with
// ErrClosed. Calling Close again returns the result of the first call.
func (l *Log) Close() error {
	if l.owner != nil {
		return l.owner.closeLog(l)
	}
	return l.close()
}

func (l *Log) close() error {
	l.life.close.Do(func() {
		err := l.append.later.Close(ErrClosed)
		if l.source != nil && l.source.Shipper != nil {
			l.life.closeErr = errors.Join(err, l.source.closeStandalone())
		} else {
			l.life.closeErr = errors.Join(err, l.closeOnce(l.files.Unlock))
		}
	})
	return l.life.closeErr
}

// closeOnce closes the log, and then calls the function `unlock`.
func (l *Log) closeOnce(unlock func() error) error {
	l.append.Lock()
	l.life.Lock()
	l.life.stage.Store(stageClosing)
	l.life.Unlock()
	l.append.Unlock()
	close(l.life.stop)
	l.arrivals.announce()
	l.rewriter.Close(ErrClosed)
	l.life.background.Wait() // nothing new starts now
	if l.owner == nil {
		l.tiers.cache.Close()
	}

	l.maintain.Lock()
	defer l.maintain.Unlock()
	left := l.finishRemoval()
	l.tasks.turn.Lock()
	defer l.tasks.turn.Unlock()
	l.sync.Lock()
	defer l.sync.Unlock()
	l.append.Lock()
	defer l.append.Unlock()
	if err := errors.Join(left, l.closeLocked(), unlock()); err != nil {
		return fmt.Errorf("close log %s: %w", l.files.Path, err)
	}
	return nil
}

func (l *Log) closeLocked() error {
	l.life.stage.Store(stageEnded)
	l.sync.journal.Close()
	if l.opts.ReadOnly || l.append.failed != nil { // the next open recovers a failed log
		return errors.Join(l.failureLocked(), l.retireAll())
	}
	active := l.set().Active
	err := l.syncLocked()
	if l.append.failed == nil {
		err = errors.Join(err, l.syncUndoneLocked(active))
	}
	if moved := l.files.CheckPath(); moved != nil { // the remaining steps use paths
		return errors.Join(err, moved, l.retireAll())
	}
	if err == nil {
		err = l.sync.journal.Reset()
	}
	if err := errors.Join(err, l.sealAllLocked(active), l.retireAll(), l.keepProducersLocked(), l.epochs.Save()); err != nil {
		return err
	}
	if l.epochs.Unsaved() {
		// The disk is full; omit the clean-close mark, so that the next open begins the unsaved epoch
		// again.
		return nil
	}
	return l.markCleanLocked(active)
}

func (l *Log) sealAllLocked(active *segment.Segment) error {
	if l.recovery.Clean && l.files.Unwritten() {
		return nil // nothing was written since the last close, which has synced the indexes
	}
	if l.producers.transactional {
		active.KeepAborted()
	}
	err := active.Seal()
	for _, s := range append(l.append.sealed, active) {
		err = errors.Join(err, trimmed(s))
	}
	if err == nil { // record a point, to shorten recovery after a crash soon after the next open
		err = l.files.Points.Take(l.pointLocked())()
	}
	return err
}

// keepProducersLocked writes the final producer snapshot. If the disk is full, the snapshot is
// skipped, and the next open reads more of the log. A broker would not do that: it assumes that a
// cleanly closed log without any snapshot has no producers.
func (l *Log) keepProducersLocked() error {
	if !l.producers.any {
		return nil
	}
	_, err := l.producers.Take(l.end.Load(), true)
	_, found := l.producers.LatestSnapshot()
	l.producers.closedWithoutSnapshot = !found
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// markCleanLocked writes the clean-close mark, so that the next open need not read the log.
func (l *Log) markCleanLocked(active *segment.Segment) error {
	end := l.end.Load()
	err := l.files.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = end, end
		st.Producers = st.Producers || l.producers.any
		st.Clean = &checkpoint.CleanMark{EndOffset: end, Segment: active.Base(), Size: active.End()}
	})
	if err != nil {
		return err
	}
	return l.files.SyncState()
}

// closedWell reports whether the log is closed, has its clean-close mark, and has the producer
// snapshot that a broker would need.
func (l *Log) closedWell() bool {
	state := l.files.StateNow()
	return l.closed() && state.Clean != nil && !l.producers.closedWithoutSnapshot
}
