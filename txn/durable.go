package txn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/seglog/seglog"
)

// never is the sync policy of every append here. The coordinator syncs between the steps.
var never = seglog.SyncNever

// maxSyncs bounds the threads that one transaction keeps waiting for the disk.
const maxSyncs = 32

// positions holds an end offset for each of some logs.
type positions map[*seglog.Log]int64

// sync returns when all logs are on the local disk up to their positions. It syncs them side by
// side. It only orders writes, so it need not wait for a remote store.
func (p positions) sync() error {
	if len(p) == 1 {
		for log, end := range p {
			return syncTo(log, end)
		}
	}
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex
		all   error
		slots = make(chan struct{}, maxSyncs)
	)
	for log, end := range p {
		if log.Offsets().Durable >= end {
			err := log.Hooks().OrderShipment(end)
			mu.Lock()
			all = errors.Join(all, err)
			mu.Unlock()
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			err := syncTo(log, end)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			all = errors.Join(all, err)
		})
	}
	wg.Wait()
	return all
}

// order is sync for a coordinator that does not sync. It keeps only the order in the remote store.
func (p positions) order() (err error) {
	for log, end := range p {
		err = errors.Join(err, log.Hooks().OrderShipment(end))
	}
	return err
}

// whileSyncing runs a write to the store of offsets, which waits for a sync of its own. Meanwhile it syncs what e has
// written, so that the next step need not wait for that. That step syncs again, and reports an error.
func (c *Coordinator) whileSyncing(e *entry, write func()) {
	if len(e.written) > 0 && c.opts.Sync != never && c.store != nil && c.store.Options().Sync != never {
		var syncing sync.WaitGroup
		defer syncing.Wait()
		written := maps.Clone(e.written)
		syncing.Go(func() { _ = written.sync() })
	}
	write()
}

func syncTo(log *seglog.Log, end int64) error {
	if log.Offsets().End < end {
		return fmt.Errorf("%s: %w", log.Dir(), seglog.ErrTruncated)
	}
	return log.SyncLocal(end)
}

// closeGrace is how long Close lets calls wait for the remote store.
const closeGrace = time.Second

// awaitStore returns when the remote store has a log up to end, if the Dir has Remote.Sync.
func (c *Coordinator) awaitStore(log *seglog.Log, end int64) error {
	if c.remote == nil || log.Offsets().End < end { // syncTo reports a truncation
		return nil
	}
	ctx, release := c.remote.Bound(context.Background())
	defer release()
	return log.WaitDurable(ctx, end)
}
