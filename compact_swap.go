package seglog

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/segment"
)

// swap puts what was cleaned in the place of what it was cleaned from.
func (c *compactRun) swap(ctx context.Context, g compaction.Group) error {
	l := c.log
	if len(g.Bases) > 0 {
		if err := c.commitSwap(ctx, g); err != nil {
			return err
		}
	}
	left := max(1, len(g.Bases))
	c.res.Segments = append(c.res.Segments, CompactedSegments{
		BaseOffset: g.Sources[0].Base(), NextOffset: g.Next, Segments: len(g.Sources), Left: left, Before: g.Before, After: g.After,
	})
	l.logger().Debug("compacted segments", "base", g.Sources[0].Base(), "next", g.Next, "segments", len(g.Sources), "bytes", g.Before.Bytes, "left", g.After.Bytes)
	return nil
}

// commitSwap takes maintain, so that nobody truncates or removes meanwhile. Up to the
// commit it can be undone. After it the files are those of the new segments, whatever
// happens, and if the rest fails the next open does it: until then nothing more may be
// written.
func (c *compactRun) commitSwap(ctx context.Context, g compaction.Group) error {
	l := c.log
	l.maintain.Lock()
	defer l.maintain.Unlock()
	err := c.mayChange(ctx)
	if err == nil && !l.hasSealed(g.Sources) {
		err = errRemovedMeanwhile
	}
	if err == nil {
		err = l.files.CommitSwap(g.Bases)
	}
	if errors.Is(err, ErrMoved) {
		return err // what there is to undo is elsewhere
	}
	if err != nil {
		return errors.Join(err, l.undoSwap())
	}
	if err := l.finishSwap(g); err != nil {
		return l.fail(err)
	}
	return nil
}

// hasSealed reports whether the log still has these very segments.
func (l *Log) hasSealed(segments []*segment.Segment) bool {
	set := l.set()
	for _, s := range segments {
		if s == set.Active || set.Floor(s.Base()) != s {
			return false
		}
	}
	return true
}

// undoSwap removes what CommitSwap has left when it failed.
func (l *Log) undoSwap() error {
	found, err := l.files.List()
	if err == nil {
		err = l.dropUnswapped(found)
	}
	if err == nil {
		return nil
	}
	// The next open may find that the swap counts.
	return l.fail(err)
}

// dropUnswapped removes .cleaned and .swap files that do not count, in an order that
// leaves no part of them that would: as long as the first log is a .cleaned one none
// does.
func (l *Log) dropUnswapped(found logfiles.Listing) error {
	remove := func(files []layout.File) error {
		for _, f := range files {
			if err := l.opts.FS.Remove(filepath.Join(l.files.Path, f.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return l.opts.FS.SyncDir(l.files.Path)
	}
	if len(found.Swap) > 0 {
		first := slices.MinFunc(found.Swap, func(a, b layout.File) int { return cmp.Compare(a.Base, b.Base) }).Base
		if err := errors.Join(l.files.RenameSegment(first, layout.Swap, layout.Cleaned, layout.Log), l.opts.FS.SyncDir(l.files.Path)); err != nil {
			return err
		}
		again, err := l.files.List()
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

// finishSwap has readers go on in the new segments before the old ones are taken away.
// The new ones get their last names while they are read.
func (l *Log) finishSwap(g compaction.Group) error {
	fresh, err := l.openSwapped(g.Bases)
	if err != nil {
		return err
	}
	l.publishSwap(g.Sources, fresh)
	for _, s := range g.Sources {
		err = errors.Join(err, s.Retire())
	}
	var marked []string
	for _, s := range g.Sources {
		if err == nil {
			var paths []string
			paths, err = s.RenameDeleted()
			marked = append(marked, paths...)
		}
	}
	if err != nil {
		return err
	}
	if err := l.opts.FS.SyncDir(l.files.Path); err != nil {
		return err
	}
	// In the order of replace, for its reasons.
	for _, s := range fresh {
		if err := errors.Join(s.RenameLog(""), l.opts.FS.SyncDir(l.files.Path)); err != nil {
			return err
		}
	}
	for _, s := range fresh {
		if err := s.RenameIndexes(""); err != nil {
			return err
		}
	}
	if err := l.opts.FS.SyncDir(l.files.Path); err != nil {
		return err
	}
	return errors.Join(l.removeFiles(marked), l.dropSnapshots(g))
}

// openSwapped opens the segments that are about to be published, so that whatever they
// say of themselves does not depend on what their files are called.
func (l *Log) openSwapped(bases []int64) (fresh []*segment.Segment, err error) {
	for _, base := range bases {
		o := l.segmentOptions()
		o.Suffix = layout.SwapSuffix
		s := segment.Open(l.files.Path, base, o)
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

// publishSwap publishes the set with the new segments in the place of the old.
func (l *Log) publishSwap(old, fresh []*segment.Segment) {
	l.append.Lock()
	defer l.append.Unlock()
	all := l.set().Slice()
	at := slices.Index(all, old[0])
	set := segmentset.New(slices.Replace(all, at, at+len(old), fresh...))
	l.publish(func(v *view) { v.set, v.swaps = set, v.swaps+1 })
}

// dropSnapshots removes the producer snapshots of segments that are no more.
func (l *Log) dropSnapshots(g compaction.Group) error {
	var gone []int64
	for _, s := range g.Sources {
		if !slices.Contains(g.Bases, s.Base()) {
			gone = append(gone, s.Base())
		}
	}
	if len(gone) == 0 {
		return nil
	}
	l.append.Lock()
	defer l.append.Unlock()
	return l.producers.DeleteSnapshots(gone...)
}
