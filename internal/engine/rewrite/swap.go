package rewrite

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
)

// prepare makes the log ready for a swap. It removes the .cleaned files of an earlier swap, because
// recovery would mistake them for part of the next swap. It also flushes the sealed segments, because
// above the recovery point, recovery would mistake a gap at the end of a compacted segment for a lost
// tail.
func (w *Rewriter) prepare() error {
	if err := w.log.Writable(); err != nil {
		return err
	}
	found, err := w.files.List()
	if err != nil {
		return err
	}
	if err := w.dropUnswapped(found); err != nil {
		return err
	}
	_ = w.log.FlushSealed() // on failure, only segments below the recovery point are rewritten
	return w.log.Writable()
}

// mayChange checks that nothing was truncated or removed since the run chose its segments at the
// given generation. The caller holds the log's lock.
func (w *Rewriter) mayChange(ctx context.Context, generation int64) error {
	if err := waiting.Err(ctx); err != nil {
		return err
	}
	if generation != w.log.Look().Generation {
		return ErrTruncated
	}
	return w.log.Writable()
}

// note applies a change to the state file, unless mayChange returns an error.
func (w *Rewriter) note(ctx context.Context, generation int64, change func(*checkpoint.State)) error {
	w.log.Lock()
	defer w.log.Unlock()
	if err := w.mayChange(ctx, generation); err != nil {
		return err
	}
	return w.files.ChangeState(change)
}

// swap replaces the source segments of g with its new segments. It does nothing if g has no new
// segments. If a step fails before the commit, the swap is undone. If a step fails after the commit,
// the log is marked as failed, and the next open completes the swap. The function `first`, if not
// nil, is applied to the state file before the commit.
func (w *Rewriter) swap(ctx context.Context, generation int64, g compaction.Group, first func(*checkpoint.State)) error {
	return w.swapAnd(ctx, generation, g, first, w.log.Dispose)
}

// swapAnd is swap with another function in the place of Log.Dispose.
func (w *Rewriter) swapAnd(ctx context.Context, generation int64, g compaction.Group, first func(*checkpoint.State), dispose disposal) error {
	if len(g.Bases) == 0 {
		return nil
	}
	defer w.log.Announce(ctx, g.Bases)()
	w.log.Lock()
	defer w.log.Unlock()
	err := w.mayChange(ctx, generation)
	if err == nil && !w.hasSealed(g.Sources) {
		err = ErrRemoved
	}
	if err == nil && first != nil {
		err = w.files.ChangeState(first)
	}
	if err == nil {
		err = w.files.RecordSwap(g.Bases, g.Next)
	}
	if err == nil {
		err = w.files.CommitSwap(g.Bases)
	}
	if errors.Is(err, fault.ErrMoved) {
		return err // the files have moved with the directory
	}
	if err != nil {
		return errors.Join(err, w.undoSwap())
	}
	w.files.Note(manifest.Swapped(true))
	if err := w.finishSwap(g, dispose); err != nil {
		return w.log.Fail(err)
	}
	return nil
}

// disposal is the type of Log.Dispose.
type disposal func(paths []string, snapshots []int64) error

// hasSealed reports whether all the given segments are still sealed segments of the log. It compares
// identity, not base offsets.
func (w *Rewriter) hasSealed(segments []*segment.Segment) bool {
	set := w.log.Look().Set
	for _, s := range segments {
		if s == set.Active || !set.Has(s) {
			return false
		}
	}
	return true
}

// undoSwap removes the files that a failed CommitSwap left behind.
func (w *Rewriter) undoSwap() error {
	found, err := w.files.List()
	if err == nil {
		err = w.dropUnswapped(found)
	}
	if err == nil {
		w.files.Note(manifest.Swapped(false))
		return nil
	}
	// The next open may treat the swap as committed.
	return w.log.Fail(err)
}

// dropUnswapped removes .cleaned and .swap files of an unfinished swap. It first renames the lowest
// .swap log back to .cleaned, so that after a crash, recovery ignores any remaining .swap files.
func (w *Rewriter) dropUnswapped(found logfiles.Listing) error {
	remove := func(files []layout.File) error {
		for _, f := range files {
			if err := w.files.FS.Remove(filepath.Join(w.files.Path, f.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return w.files.FS.SyncDir(w.files.Path)
	}
	if len(found.Swap) > 0 {
		first := slices.MinFunc(found.Swap, func(a, b layout.File) int { return cmp.Compare(a.Base, b.Base) }).Base
		if err := errors.Join(w.files.RenameSegment(first, layout.Swap, layout.Cleaned, layout.Log), w.files.FS.SyncDir(w.files.Path)); err != nil {
			return err
		}
		again, err := w.files.List()
		if err != nil {
			return err
		}
		if err := remove(again.Swap); err != nil {
			return err
		}
		found.Cleaned = again.Cleaned
	}
	if len(found.Cleaned) == 0 {
		return nil
	}
	return remove(found.Cleaned)
}

// finishSwap publishes the new segments to readers, then removes the old segments. The new files get
// their final names while readers use them.
func (w *Rewriter) finishSwap(g compaction.Group, dispose disposal) error {
	fresh, err := w.openSwapped(g.Bases)
	if err != nil {
		return err
	}
	w.log.Publish(g.Sources, fresh)
	for _, s := range g.Sources {
		err = errors.Join(err, s.Retire())
	}
	var marked []string
	for _, s := range g.Sources {
		if err == nil {
			var paths []string
			paths, err = s.Hooks().RenameDeleted()
			marked = append(marked, paths...)
		}
	}
	if err != nil {
		return err
	}
	if err := w.files.FS.SyncDir(w.files.Path); err != nil {
		return err
	}
	// logfiles.Dir.Replace explains the order.
	for _, s := range fresh {
		if err := errors.Join(s.Hooks().RenameLog(""), w.files.FS.SyncDir(w.files.Path)); err != nil {
			return err
		}
	}
	for _, s := range fresh {
		if err := s.Hooks().RenameIndexes(""); err != nil {
			return err
		}
	}
	if err := w.files.FS.SyncDir(w.files.Path); err != nil {
		return err
	}
	w.files.NoteRenamed(g.Bases)
	w.files.NoteAbortedSums(fresh...)
	return dispose(marked, merged(g))
}

// openSwapped opens the new segments before they are published, so that their metadata is loaded
// and no longer depends on their file names.
func (w *Rewriter) openSwapped(bases []int64) (fresh []*segment.Segment, err error) {
	for _, base := range bases {
		o := w.files.SegmentOptions()
		o.Suffix = layout.SwapSuffix
		s := segment.Open(w.files.Path, base, o)
		fresh = append(fresh, s)
		if err = s.Acquire(); err != nil {
			break
		}
		s.Release()
	}
	if err != nil {
		for _, s := range fresh {
			err = errors.Join(err, s.Retire())
		}
	}
	return fresh, err
}

// merged returns the base offsets of the source segments that do not exist as base offsets after the
// swap.
func merged(g compaction.Group) (gone []int64) {
	for _, s := range g.Sources {
		if !slices.Contains(g.Bases, s.Base()) {
			gone = append(gone, s.Base())
		}
	}
	return gone
}
