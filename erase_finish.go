package seglog

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// This file removes the copies of erased records that are not in the log's segments.

// finish runs even if no record has matched. An earlier call may have been interrupted, or compaction or retention
// may have removed the records first.
func (e *erasing) finish() error {
	for _, step := range []func() error{e.removeAside, e.emptyCaches, e.removeDeleted, e.tellReaders, e.pruneIndex} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// removeAside removes the files that were set aside and have a chosen record.
func (e *erasing) removeAside() error {
	for ; len(e.aside) > 0; e.aside = e.aside[1:] {
		if err := vfs.RemoveDurably(e.opts.FS, e.aside[0]); err != nil {
			return err
		}
		e.result.Files = append(e.result.Files, e.aside[0])
	}
	return nil
}

// emptyCaches empties the cache of remote segments. A log without a store removes the cache that a killed process has
// left, because no open does that.
func (e *erasing) emptyCaches() error {
	if e.tiers.cache != nil {
		e.tiers.cache.Empty()
		return nil
	}
	return erasure.RemoveCaches(e.opts.FS, e.files.Path, e.files.Root())
}

// removeDeleted removes the files with records that wait for their removal.
func (e *erasing) removeDeleted() error {
	if e.owner != nil {
		last, err := e.owner.removeDeletedPartitions()
		if err != nil {
			return err
		}
		if known := last.Add(erasureWait); known.After(e.readersKnow) { // see storedErasures
			e.readersKnow = known
		}
	}
	return e.maintaining(func(*view) error {
		if _, err := e.removeOffloaded(); err != nil {
			return err
		}
		if err := e.finishRemoval(); err != nil {
			return err
		}
		return erasure.RemoveDeletedFiles(e.opts.FS, e.files.Path)
	})
}

// tellReaders makes readers give up the old files that they have open, and the records that they have read ahead. See
// noticeErasure. Even if nothing has matched, they may hold a chosen record that left the log earlier.
func (e *erasing) tellReaders() error {
	err := e.maintaining(func(v *view) error {
		if !e.files.StateNow().Erasing() && v.Start == 0 && !e.files.Manifest().MayHaveRemoved() {
			return nil
		}
		e.publish(func(v *view) { v.Swaps++ })
		return e.files.ChangeState(func(st *checkpoint.State) {
			e.noteErasure(st, e.writes.End())
			st.EndErasure()
		})
	})
	if err != nil || e.files.StateNow().Erasures == 0 {
		return err
	}
	e.arrivals.announce() // a reader that keeps records can check its position during the wait in complete
	if err := e.copying.Wait(e.ctx); err != nil {
		return fmt.Errorf("wait for a consumer that is copying records: %w", err)
	}
	e.readersKnow = time.Now().Add(erasureWait)
	return nil
}

// noteErasure records that no record below the offset `from` is erased. That says nothing about a reader if the log has
// lost records in another way, because the reader may have a chosen record, or an older one of its key.
func (e *erasing) noteErasure(st *checkpoint.State, from int64) {
	chosen := e.selection.Offsets()
	compacted := st.FirstDirty > 0 || e.settings().CleanupPolicy.Compacts() && st.KnownGaps > 0
	switch start := e.logStart(); {
	case compacted, len(e.options.Keys) > 0 && start > 0:
		from = 0
	case len(chosen) > 0 && chosen[0].First < start:
		from = min(from, chosen[0].First)
	}
	st.BeginErasure(from)
}

// pruneIndex removes the hashes of the erased keys from the key index.
func (e *erasing) pruneIndex() error {
	for i := 0; e.index != nil && i < len(e.searched); {
		start, generation := e.logStart(), e.generation()
		err := e.index.Prune(e.ctx, e.searched[i].First, e.searched[i].Next)
		if err == nil {
			i++
		} else if start == e.logStart() && generation == e.generation() {
			return err
		}
	}
	return nil
}

// ErasedPartition is what Log.Erase would return for one partition of a call of Dir.Erase.
type ErasedPartition struct {
	EraseResult
	Err error
}

// complete waits for the readers and the store, and ends the logs that have got so far. It returns the number of records
// of each key.
func (c *eraseCall) complete() (keyRecords []int64) {
	var err error
	if wait := time.Until(c.readersKnow); wait > 0 {
		err = waiting.Sleep(c.ctx, wait)
	}
	if err == nil && len(c.waiting) > 0 && c.waiting[0].shipping.to != nil {
		err = c.awaitStore(&c.waiting[0].shipping) // all logs of a Dir ship together
	}
	for _, e := range c.waiting {
		e.end(err)
	}
	for _, key := range c.options.Keys {
		keyRecords = append(keyRecords, c.choice.Found(key))
	}
	return keyRecords
}

// awaitStore waits for a shipment of the logs as they are now, and makes the objects with erased records obsolete. It
// ends the logs that the shipment has left out.
func (c *eraseCall) awaitStore(s *shipping) error {
	if err := c.awaitShipment(s); err != nil {
		return storeIsBehind(err)
	}
	c.waiting = slices.DeleteFunc(c.waiting, func(e *erasing) bool {
		err := e.lackingInStore()
		if refused := e.shipping.refused.Load(); refused != nil {
			err = *refused
		}
		if err != nil {
			e.end(storeIsBehind(err))
		}
		return err != nil
	})
	if len(c.waiting) == 0 {
		return nil
	}
	if err := s.to.Purge(c.ctx); err != nil {
		return storeIsBehind(err)
	}
	for _, e := range c.waiting {
		e.result.Remains.Until = s.to.Expiry()
	}
	return nil
}

// awaitShipment gives up only if the store fails, because the uploads may take long.
func (c *eraseCall) awaitShipment(s *shipping) error {
	for {
		ctx, cancel := context.WithTimeout(c.ctx, s.timeout)
		err := s.to.Wait(ctx)
		slow := err != nil && ctx.Err() != nil && s.to.Status().Err == nil
		cancel()
		if !slow || c.ctx.Err() != nil {
			return err
		}
	}
}

func storeIsBehind(cause error) error {
	return fmt.Errorf("%w: the records are erased on this disk, but the store may still have them; erase them again: %w", errStoreBehind{}, cause)
}

// errStoreBehind is ErrNotShipped with a text that fits an erasure.
type errStoreBehind struct{}

func (errStoreBehind) Error() string { return "the change has not reached the remote store" }
func (errStoreBehind) Unwrap() error { return ErrNotShipped }

// describeRemains completes the result's list of what may still have the bytes.
func (e *erasing) describeRemains() {
	r, fsys := &e.result.Remains, e.opts.FS
	parent := filepath.Dir(e.located())
	if to := e.shipping.to; to != nil {
		r.Stores, r.Until = []string{e.tiers.store}, to.Expiry()
	} else {
		r.Stores = slices.Concat(backup.ShippedTo(fsys, e.files.Path), backup.ShippedTo(fsys, parent))
		r.RestoredCopy = backup.IsRestoredCopy(fsys, e.files.Path) || backup.IsRestoredCopy(fsys, parent)
	}
	r.Files = append(r.Files, e.places.Dirs...)
	if e.topic == "" {
		return
	}
	r.Replicas = e.metadata.OtherReplicas(e.topic, e.partition)
	if e.copyTopics == nil {
		e.copyTopics = erasure.FindCopyTopics(fsys, parent, e.places.Topics, e.metadata)
	}
	r.Topics = append(r.Topics, e.copyTopics.Of(e.topic)...)
}
