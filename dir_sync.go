package seglog

import (
	"context"
	"sync"
	"time"
)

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
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil {
			l.queueUnsynced()
		}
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
			ownSync := s.needed() && !s.log.SharesSync(s.log.end.Load())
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
