package seglog

import (
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/segment"
)

// This file keeps a read-only log from returning records that another process has erased. The log may have the old
// file open, so it watches checkpoint.State.Erasures. Consumers, which keep records in memory, watch the same value.

// erasureCheckInterval is how old the last check may be when a read begins.
const erasureCheckInterval = 10 * time.Millisecond

// erasureWait is how long Erase waits before it returns. The steps of a running iteration check less often, and by a
// timer, which may be late.
const erasureWait = 2 * (erasureCheckInterval + reading.StepCheckInterval)

// errErased makes a read refresh the log, and try again.
var errErased = fmt.Errorf("another process has erased records: %w", segment.ErrRetired)

// watchErasures is called when a read-only log has been opened.
func (l *Log) watchErasures() {
	l.erasureWatch.began = time.Now()
	l.erasureWatch.seen.Store(l.files.StateNow().Erasures)
}

// noticeErasure returns errErased if a read-only log must be refreshed.
func (l *Log) noticeErasure() error {
	w := &l.erasureWatch
	now := time.Since(w.began)
	if now < time.Duration(w.validUntil.Load()) {
		return nil
	}
	if count, ok := l.files.StoredErasures(); ok && count != w.seen.Load() {
		return errErased
	}
	w.validUntil.Store(int64(now + erasureCheckInterval))
	return nil
}

// refreshAfterErasure refreshes the log, unless another read has just done so.
func (l *Log) refreshAfterErasure() error {
	count, ok := l.files.StoredErasures()
	if !ok || count == l.erasureWatch.seen.Load() {
		return nil
	}
	if err := l.refreshing(true); err != nil {
		return err
	}
	l.publish(func(v *view) { v.Swaps++ })
	l.erasureWatch.seen.Store(count)
	return nil
}

// Invalidations is a hook for consumers, which keep records in memory. An application does not need it, and its result
// may change in any release.
func (l *Log) Invalidations() reading.Invalidations { return invalidations{l} }

// invalidations implements reading.Invalidations, which has the comments of its methods.
type invalidations struct{ *Log }

func (l invalidations) Lowerings() int64 { return l.lowered.Load() + l.generation() }

func (l invalidations) Erasures() int64 {
	if !l.opts.ReadOnly {
		return l.files.LastState().Erasures
	}
	if l.noticeErasure() != nil && l.refreshAfterErasure() != nil {
		return -1 // the next read reports the error
	}
	return l.erasureWatch.seen.Load()
}

func (l invalidations) HasErased(offset int64) bool {
	if l.Erasures() == 0 || l.settings().CleanupPolicy.Compacts() || offset < l.files.LastState().FirstDirty {
		return false
	}
	_, err := l.Get(offset)
	return errors.Is(err, ErrNoRecord)
}

func (l invalidations) DelayErasures() (end func()) { return l.copying.Begin() }
