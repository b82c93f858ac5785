package seglog

import (
	"context"
	"sync"
	"time"
)

// This file has the background syncs of a Dir.

// flushMayBeDue schedules a flush check. It is called with a log's flush.ms, or 0 for none, when
// the log is opened or its settings change.
func (m *maintenance) flushMayBeDue(interval time.Duration) {
	if interval > 0 && m.flush.Set(time.Now().Add(interval)) {
		m.Wake()
	}
}

// flushDue syncs the logs whose flush.ms has passed. A log that fails stores and reports its own
// error.
func (d *Dir) flushDue(_ context.Context, now time.Time) error {
	d.maintenance.flush.Clear()
	for p, l := range d.logs {
		interval := l.settings().FlushInterval
		if l.closed() || interval <= 0 {
			continue
		}
		due := p.lastFlush.Add(interval)
		if !due.After(now) {
			l.syncTo(l.writes.End())
			p.lastFlush = now
			due = now.Add(interval)
		}
		d.maintenance.flush.Set(due)
	}
	return nil
}

const (
	// backgroundSyncDelay is the wait before a background sync. It lets several appends share the
	// sync, and avoids the sync if a writer is about to sync anyway.
	backgroundSyncDelay = 2 * time.Millisecond
	// backgroundSyncs is how many logs are synced at a time.
	backgroundSyncs = 16
)

// KeepSynced syncs appended records in the background, in all partitions, if no writer is waiting to
// sync them. A sync starts about 2 ms after the append. Readers that set Durable then see each record
// promptly, regardless of the sync policy of its append. A server with SyncAlways calls KeepSynced.
//
// It returns when ctx ends or the Dir is closed. It also works with ManualMaintenance.
func (d *Dir) KeepSynced(ctx context.Context) {
	if d.opts.ReadOnly || d.begin() != nil {
		return
	}
	defer d.working.Done()
	q := &d.unsynced
	q.workers.Add(1)
	defer q.workers.Add(-1)
	for _, l := range d.logs {
		l.queueUnsynced()
	}
	var due []queuedSync
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, backgroundSyncs)
	for {
		select {
		case <-q.added:
		case <-ctx.Done():
			return
		case <-d.running.Done():
			return
		}
		time.Sleep(backgroundSyncDelay)
		due = q.take(due)
		for _, s := range due {
			// No round waits for the previous one, so a slow partition delays only itself.
			ownSync := s.needed() && !s.log.SharesSync(s.log.writes.End())
			running.Go(func() {
				if ownSync {
					slots <- struct{}{}
					defer func() { <-slots }()
				}
				s.run()
			})
		}
	}
}
