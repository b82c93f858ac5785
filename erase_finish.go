package seglog

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// This file removes the copies of erased records that are not in the log's segments.

// finish runs even if no record has matched. An earlier call may have been interrupted, or compaction or retention
// may have removed the records first.
func (e *erasing) finish(aside []string) error {
	for _, path := range aside {
		if err := vfs.RemoveDurably(e.opts.FS, path); err != nil {
			return err
		}
		e.result.Files = append(e.result.Files, path)
	}
	for _, step := range []func() error{e.removeDeleted, e.tellReaders, e.pruneIndex, e.awaitStore} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// removeDeleted removes the files with records that wait for their removal.
func (e *erasing) removeDeleted() error {
	e.tiers.cache.Empty()
	if e.owner != nil {
		if err := e.owner.removeDeletedPartitions(); err != nil {
			return err
		}
	}
	return e.maintaining(func(*view) error {
		if _, err := e.removeOffloaded(); err != nil {
			return err
		}
		if err := e.finishRemoval(); err != nil {
			return err
		}
		entries, err := e.opts.FS.ReadDir(e.files.Path)
		for _, entry := range entries {
			f, _ := layout.ParseFile(entry.Name())
			if (f.Kind == layout.Log && f.State == layout.Deleted) || f.Name == layout.TailTempName {
				err = errors.Join(err, vfs.RemoveIfExists(e.opts.FS, filepath.Join(e.files.Path, f.Name)))
			}
		}
		return errors.Join(err, e.opts.FS.SyncDir(e.files.Path))
	})
}

// tellReaders makes read-only logs give up the old files, which they may have open. See noticeErasure.
func (e *erasing) tellReaders() error {
	err := e.maintaining(func(*view) error {
		if !e.files.StateNow().Erasing() {
			return nil
		}
		return e.files.ChangeState((*checkpoint.State).EndErasure)
	})
	if err != nil || e.files.StateNow().Erasures == 0 {
		return err
	}
	return waiting.Sleep(e.ctx, erasureCheckInterval)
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

// awaitStore waits for a shipment of the log as it is now. It gives up only if shipping fails, because the upload
// may take long.
func (e *erasing) awaitStore() error {
	to := e.shipping.to
	for to != nil {
		ctx, cancel := context.WithTimeout(e.ctx, e.shipping.timeout)
		err := to.Wait(ctx)
		slow := err != nil && ctx.Err() != nil && to.Status().Err == nil
		cancel()
		if refused := e.shipping.refused.Load(); err == nil && refused != nil {
			err = *refused
		} else if err == nil {
			err = e.shipmentRefusal()
		}
		if err == nil {
			e.result.Remains.Until = to.Expiry()
			return nil
		}
		if !slow || e.ctx.Err() != nil {
			return fmt.Errorf("%w: the records are erased on this disk, but the store may still have them; erase them again: %w", errStoreBehind{}, err)
		}
	}
	return nil
}

// errStoreBehind is ErrNotShipped with a text that fits an erasure.
type errStoreBehind struct{}

func (errStoreBehind) Error() string { return "the change has not reached the remote store" }
func (errStoreBehind) Unwrap() error { return ErrNotShipped }

// describeRemains completes the result's list of what may still have the bytes.
func (e *erasing) describeRemains() {
	r, fsys := &e.result.Remains, e.opts.FS
	parent, name := filepath.Split(e.located())
	if to := e.shipping.to; to != nil {
		r.Stores, r.Until = []string{e.tiers.store}, to.Expiry()
	} else {
		r.Stores = slices.Concat(backup.ShippedTo(fsys, e.files.Path), backup.ShippedTo(fsys, parent))
		r.RestoredCopy = backup.IsRestoredCopy(fsys, e.files.Path) || backup.IsRestoredCopy(fsys, parent)
	}
	partition, err := layout.ParseDir(name)
	if err != nil {
		return
	}
	if e.owner != nil {
		r.Replicas = e.owner.otherReplicas()
	} else {
		metadata, _ := brokermeta.Read(fsys, parent) // nil names no replicas
		r.Replicas = metadata.OtherReplicas(partition.Topic, partition.Partition)
	}
	entries, _ := fsys.ReadDir(parent) // FindAside has reported the error
	for _, entry := range entries {
		other, err := layout.ParseDir(entry.Name())
		removed := other.State == layout.Deleted && e.owner != nil // see removeDeleted
		if err == nil && other.Topic == partition.Topic && other.Partition == partition.Partition && entry.Name() != name && !removed {
			r.Files = append(r.Files, filepath.Join(parent, entry.Name()))
		}
	}
}
