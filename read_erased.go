package seglog

import (
	"fmt"
	"time"

	"github.com/seglog/seglog/segment"
)

// This file keeps a read-only log from returning records that another process has erased. The log may have the old
// file open, so it watches checkpoint.State.Erasures.

// erasureCheckInterval is how old the last check may be when a read begins. Erase waits that long before it returns.
const erasureCheckInterval = 10 * time.Millisecond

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
	l.erasureWatch.seen.Store(count)
	return nil
}
