package seglog

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

// Close writes what is needed to open the log quickly the next time, syncs
// it, and gives the directory free. Appends and reads under way end first, and files
// that DeleteBefore has left are removed; iterations and waits end with ErrClosed. Without
// an error every record is on disk. A log that has failed is closed with ErrFailed. Close
// again waits for the first one and returns what that has returned.
func (l *Log) Close() error {
	if l.owner != nil {
		return l.owner.closeLog(l)
	}
	return l.close()
}

func (l *Log) close() error {
	l.ending.Do(func() { l.ending.err = l.closeOnce() })
	return l.ending.err
}

func (l *Log) closeOnce() error {
	l.append.Lock()
	l.append.closed = true
	l.append.Unlock()
	l.closed.Store(true)
	close(l.stop)
	l.arrivals.announce()
	l.abortCompaction(ErrClosed) // one that background work has begun, too
	l.background.Wait()          // nothing new starts now
	l.compacting <- struct{}{}

	l.maintain.Lock()
	defer l.maintain.Unlock()
	left := l.finishRemoval()
	l.sync.Lock()
	defer l.sync.Unlock()
	l.append.Lock()
	defer l.append.Unlock()
	if err := errors.Join(left, l.closeLocked()); err != nil {
		return fmt.Errorf("close log %s: %w", l.files.Path, err)
	}
	return nil
}

func (l *Log) closeLocked() error {
	var errs []error
	failed := l.append.failed != nil
	l.append.ended = true
	if !l.opts.ReadOnly {
		errs = append(errs, l.syncLocked())
	}
	if !l.opts.ReadOnly && l.append.failed == nil {
		errs = append(errs, l.syncUndoneLocked(l.set.Load().Active))
	}
	if !l.opts.ReadOnly && !failed {
		err := l.files.CheckPath() // what follows goes by names
		errs = append(errs, err)
		failed = err != nil
	}
	active := l.set.Load().Active
	size, err := active.Size()
	errs = append(errs, err)
	if !l.opts.ReadOnly && !failed { // recovery looks at what a failed log has not trimmed
		if l.append.transactional {
			active.KeepAborted()
		}
		errs = append(errs, active.Seal())
		for _, s := range append(l.append.sealed, active) {
			errs = append(errs, trimmed(s))
		}
	}
	for s := range l.set.Load().Ascending() {
		errs = append(errs, s.Retire())
	}
	if !l.opts.ReadOnly && !failed && l.append.hasProducers {
		// On a full disk there is none: the next open reads more of the log. A broker
		// does not look for producers if there is none at all.
		_, err := l.append.producers.Take(l.end.Load(), true)
		_, found := l.append.producers.LatestSnapshot()
		l.closedWithoutSnapshot = !found
		if !vfs.IsNoSpace(err) {
			errs = append(errs, err)
		}
	}
	if !l.opts.ReadOnly && !failed {
		errs = append(errs, l.saveEpochsLocked())
	}
	err = errors.Join(errs...)
	if !l.opts.ReadOnly && !failed && err == nil {
		end := l.end.Load()
		err = l.files.ChangeState(func(st *checkpoint.State) {
			st.RecoveryPoint, st.DurableEnd = end, end
			st.Producers = st.Producers || l.append.hasProducers
			st.Clean = &checkpoint.CleanMark{EndOffset: end, Segment: active.Base(), Size: size}
		})
		if err == nil {
			err = l.files.SyncState()
		}
	}
	return errors.Join(err, l.files.Unlock())
}

// closedWell reports whether the log was closed and has its mark, and a broker would find
// its producers.
func (l *Log) closedWell() bool {
	l.files.State.Lock()
	defer l.files.State.Unlock()
	return l.closed.Load() && l.files.State.Clean != nil && !l.closedWithoutSnapshot
}
