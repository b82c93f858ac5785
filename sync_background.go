package seglog

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// syncQueue lists the logs of a Dir that have unsynced records, while Dir.KeepSynced runs.
type syncQueue struct {
	workers atomic.Int32
	added   chan struct{} // has a buffer of one

	mu   sync.Mutex
	logs []queuedSync
}

// queuedSync is a log whose record at offset may not be on disk.
type queuedSync struct {
	log    *Log
	offset int64
}

func (q *syncQueue) add(s queuedSync) {
	q.mu.Lock()
	q.logs = append(q.logs, s)
	q.mu.Unlock()
	select {
	case q.added <- struct{}{}:
	default:
	}
}

// take empties the queue and returns its entries. It reuses the slice `spare` to store future
// entries.
func (q *syncQueue) take(spare []queuedSync) []queuedSync {
	clear(spare)
	q.mu.Lock()
	defer q.mu.Unlock()
	logs := q.logs
	q.logs = spare[:0]
	return logs
}

// queueSyncLocked queues a background fsync of the records from offset on, if Dir.KeepSynced is
// running.
func (l *Log) queueSyncLocked(offset int64) {
	if q := l.sync.queue; q != nil && !l.sync.queued && q.workers.Load() > 0 {
		l.sync.queued = true
		q.add(queuedSync{l, offset})
	}
}

// queueUnsynced queues the log if it has records that are not on disk.
func (l *Log) queueUnsynced() {
	l.append.Lock()
	defer l.append.Unlock()
	if end := l.end.Load(); l.safeOffset() < end && l.writableLocked() == nil {
		l.queueSyncLocked(end - 1)
	}
}

// fullDiskRetry is the delay before retrying a background sync that failed on a full disk.
const fullDiskRetry = time.Second

// needed reports whether the record is still unsynced. Usually the writer has already synced it.
func (s queuedSync) needed() bool { return s.log.safeOffset() <= s.offset }

// run syncs the log if needed, and queues it again if more was appended meanwhile.
func (s queuedSync) run() {
	l := s.log
	var err error
	if s.needed() {
		err = l.commit(l.end.Load())
	}
	l.append.Lock()
	l.sync.queued = false
	l.append.Unlock()
	if err == nil {
		l.queueUnsynced()
	} else if !errors.Is(err, ErrFailed) && !errors.Is(err, ErrClosed) {
		// A failed log reports its own failure.
		time.AfterFunc(fullDiskRetry, l.queueUnsynced)
	}
}
