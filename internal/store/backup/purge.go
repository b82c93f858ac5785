package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file lets erased records leave the store. The clean-up removes only whole objects, and no state says whose the
// unused bytes of an object were. So after an erasure, the files leave every earlier object that has unused bytes.

const (
	// vacateRounds is how often vacate tries. A round misses the extents that a shipment replaces meanwhile.
	vacateRounds = 4
	// pendingPause is how long Purge waits before it looks at the pending uploads again.
	pendingPause = 50 * time.Millisecond
)

// errShared means that vacate has not been able to move all bytes.
var errShared = errors.New("an object with erased records still has bytes that are needed")

// Expiry returns the time by which a running Shipper has removed what Purge has just made obsolete. After the window,
// it allows for the time between two clean-ups, for their duration, and for the wait for a shipment, which starts them.
func (s *Shipper) Expiry() time.Time {
	return time.Now().Add(s.window()).Add(2 * s.period()).Add(2 * s.interval)
}

// Purge writes a snapshot that needs no object with records which the shipped points have removed. Once that snapshot
// is older than the window, any clean-up removes those objects, whichever writer runs it.
func (s *Shipper) Purge(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(s.ctx, func() { cancel(waiting.Err(s.ctx)) })()
	var upTo int64
	var needed bool
	err := s.inTurn(ctx, func() error {
		upTo = s.state.Seq
		needed = s.purged < max(s.removed, s.tidy.claimed)
		return nil
	})
	if err != nil || !needed {
		return err
	}
	if err := s.awaitUploads(ctx, upTo); err != nil {
		return err
	}
	return s.whileTidying(ctx, func() error {
		if err := s.merge(ctx, false); err != nil {
			return err
		}
		if err := s.vacate(ctx, upTo); err != nil {
			return err
		}
		if err := s.snapshot(ctx); err != nil {
			return err
		}
		return s.inTurn(ctx, func() error {
			s.purged = max(s.purged, upTo)
			return nil
		})
	})
}

// awaitUploads waits for the pending uploads that began before the entry upTo. A snapshot keeps all objects that are
// newer than one of those; see State.UploadsFrom.
func (s *Shipper) awaitUploads(ctx context.Context, upTo int64) error {
	for {
		var pending bool
		err := s.inTurn(ctx, func() error {
			pending = s.uploadsFrom() <= upTo
			return nil
		})
		if err != nil || !pending {
			return err
		}
		if err := s.Status().Err; err != nil {
			return err
		}
		s.Request()
		if err := waiting.Sleep(ctx, pendingPause); err != nil {
			return err
		}
	}
}

// removesRecords reports whether a point takes records out of the state.
func (e *entry) removesRecords() bool {
	isSegment := func(name string) bool {
		f, _ := layout.ParseFile(name)
		return f.Kind == layout.Log
	}
	replaces := func(sp splice) bool { return sp.From < sp.To && isSegment(sp.Name) }
	return e.Point && slices.ContainsFunc(e.Changes, func(c change) bool {
		return c.Deleted || len(c.Untiered) > 0 || slices.ContainsFunc(c.Removed, isSegment) || slices.ContainsFunc(c.Splices, replaces)
	})
}

// vacateErased is vacate for the last erasure of the history. An object that cannot be read is no error, because that
// must not prevent snapshots. The clean-up reports a lost object.
func (w *Writer) vacateErased(ctx context.Context) error {
	var erased int64
	err := w.inTurn(ctx, func() error {
		if w.state != nil {
			erased = w.state.Erased
		}
		return nil
	})
	if err != nil || erased == 0 {
		return err
	}
	if err := w.vacate(ctx, erased); !errors.Is(err, errShared) {
		return err
	}
	return nil
}

// vacate moves all extents out of the objects that have unused bytes, and whose upload began before the entry upTo was
// written. The first round reads the local files. Later ones read the store, so they also move the bytes of a log that
// is absent, offline or damaged.
func (w *Writer) vacate(ctx context.Context, upTo int64) error {
	var objects map[string]bool
	for round := 0; ; round++ {
		var moves map[*reader]move
		var uploads []*upload
		err := w.inTurn(ctx, func() error {
			if round == 0 {
				objects = w.partlyUnused(upTo)
			}
			moves, uploads = w.planVacate(ctx, objects, round == 0)
			return nil
		})
		if err != nil || len(uploads) == 0 {
			return err
		} else if round == vacateRounds {
			return errShared
		}
		if err := w.moveAll(ctx, moves, uploads); errors.Is(err, ErrInvalid) {
			return fmt.Errorf("%w: %w", errShared, err)
		} else if err != nil {
			return err
		}
	}
}

func (w *Writer) partlyUnused(upTo int64) map[string]bool {
	used, objects := w.state.usedBytes(), map[string]bool{}
	for _, f := range w.state.files {
		for _, e := range f.Extents {
			if used[e.Object] >= e.Of || w.missing[e.Object] {
				continue
			}
			seq, _, isEntry := seqIn(e.Object, entriesPrefix)
			if !isEntry {
				seq, _ = uploadedFrom(w.state.History, e.Object)
			}
			objects[e.Object] = seq <= upTo
		}
	}
	return objects
}

// planVacate gives each folder packs of its own. Otherwise an erasure in many partitions would move the bytes of all
// others for each of them.
func (w *Writer) planVacate(ctx context.Context, objects map[string]bool, useLocal bool) (moves map[*reader]move, uploads []*upload) {
	moves = map[*reader]move{}
	for _, dir := range slices.Sorted(maps.Keys(w.state.Folders)) {
		var pieces []piece
		files := w.state.Folders[dir].Files
		for _, name := range slices.Sorted(maps.Keys(files)) {
			f := files[name]
			selected := make([]bool, len(f.Extents))
			for i, e := range f.Extents {
				selected[i] = objects[e.Object]
			}
			for _, m := range w.movesOf(fileKey{dir, name}, f, selected) {
				if local, ok := w.local[dir][name]; !useLocal || !ok || local.Sealed {
					open := func() (vfs.File, error) { return Reader{w.client}.Open(ctx, name, f), nil }
					m.from = &reader{Source: Source{Name: name, Size: f.Size, Open: open}}
					m.fromStore = true
				}
				moves[m.from] = m
				pieces = append(pieces, m.piece)
			}
		}
		uploads = append(uploads, w.naming().packs(pieces)...)
	}
	return moves, uploads
}
