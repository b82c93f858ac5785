package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog/remote"
)

// This file lets a running writer notice that its store has lost entries, or has gone back to an earlier state.

const (
	// listPause and syncListPause are the times between two listings by findLostEntries; see listingIsDue.
	listPause     = time.Minute
	syncListPause = 10 * time.Second
	// A listing that takes longer than slowListing, as in a large local directory, is repeated only after listPause.
	slowListing = 500 * time.Millisecond
	// listedEntries is how many of the newest entries findLostEntries checks. That many keys fit in one page
	// of a listing. The entries after the newest snapshot are all checked, even if there are more.
	listedEntries = 900
)

// listingIsDue reports whether findLostEntries must check the store now. With Config.Sync, every entry is checked
// soon after it was written. Apart from that, an idle writer makes requests only if it sends heartbeats.
func (w *Writer) listingIsDue() bool {
	t := &w.tidy
	unchecked := w.Sync && t.checked != w.state.Seq
	if unchecked && !t.listsSlowly {
		return time.Since(t.listed) >= syncListPause
	}
	return (unchecked || w.Heartbeat != nil || t.seen != w.state.Seq) && time.Since(t.listed) >= listPause
}

// findLostEntries checks that the store still has the newest snapshot and the newest entries.
//
// If a lost entry held bytes of a current file, findLostEntries makes the next point upload that file again.
// If the newest snapshot or a later entry is lost, findLostEntries records a hole with noteHole.
//
// The caller must hold w.tidying, so that the clean-up does not remove entries during the check.
func (w *Writer) findLostEntries(ctx context.Context) error {
	t := &w.tidy
	var snapshot snapshotRef
	var last int64
	err := w.inTurn(ctx, func() error {
		if w.state == nil || w.state.salvaged {
			return nil
		}
		switch {
		case t.listed.IsZero(): // skip the first listing, because Claim has just read the entries
			t.listed = time.Now()
			t.checked = w.state.Seq
		case w.listingIsDue():
			snapshot, last = t.snapshots[len(t.snapshots)-1], w.state.Seq
			t.listed = time.Now()
		}
		t.seen = w.state.Seq
		return nil
	})
	if err != nil || last == 0 {
		return err
	}
	absent, err := w.absentEntries(ctx, min(snapshot.seq, max(last-listedEntries, w.inventory.entriesTo)), last)
	if err != nil {
		return err
	}
	t.listsSlowly = time.Since(t.listed) > slowListing
	_, hole := w.readAll(ctx, snapshot.key, 0, 1)
	if hole != nil && !isDamage(hole) {
		return hole
	}
	var newest string
	if len(absent) > 0 {
		newest = slices.Max(slices.Collect(maps.Keys(absent)))
	}
	if newest > entryKey(snapshot.seq) {
		hole = &DamageError{newest, remote.ErrNotFound}
	}
	return w.inTurn(ctx, func() error {
		if hole != nil || newest > entryKey(t.checked) {
			if err := w.checkWholeStore(ctx); err != nil {
				return err
			}
		} else if len(absent) > 0 {
			w.shipAgain(w.state.usedOf(absent))
		}
		if hole != nil {
			w.noteHole(w.state, hole)
		}
		if hole != nil || w.missing != nil {
			t.foundLoss.Store(true)
		}
		t.checked = last
		return nil
	})
}

// absentEntries returns the keys of the entries from after+1 to last that the store does not list.
func (c *client) absentEntries(ctx context.Context, after, last int64) (map[string]bool, error) {
	absent := map[string]bool{}
	for seq := after + 1; seq <= last; seq++ {
		absent[entryKey(seq)] = true
	}
	err := c.list(ctx, entriesPrefix, entryKey(after), func(o remote.Object) bool {
		delete(absent, o.Key)
		return o.Key < entryKey(last)
	})
	return absent, err
}

// usedOf returns those of the objects that hold bytes of a file of s.
func (s *State) usedOf(objects map[string]bool) map[string]bool {
	used := map[string]bool{}
	for _, f := range s.files {
		for _, e := range f.Extents {
			if objects[e.Object] {
				used[e.Object] = true
			}
		}
	}
	return used
}

// checkWholeStore looks for all lost objects, as a restart does, because a store that has gone back has lost packs
// and segments too. It fences the writer if another one has continued the remaining entries: a snapshot would hide
// that writer's records. The caller must hold w.tidying and w.turn.
func (w *Writer) checkWholeStore(ctx context.Context) error {
	w.oldestSnapshot.Store(0) // deleted objects may have returned
	w.inventory.listed = false
	h, err := w.listHistory(ctx)
	if err != nil {
		return err
	}
	stored, _, err := h.base(ctx, len(h.snapshots))
	if err != nil {
		return err
	}
	if err := w.replay(ctx, stored, w.state.Seq, nil); err != nil && !isDamage(err) {
		return err
	}
	if stored.History != "" && !w.state.Includes(stored.Position(Writing)) {
		return w.fence(takenOverBy(stored.Claim))
	}
	sizes, err := w.listUploads(ctx)
	if err != nil {
		return err
	}
	if err := w.addUsedEntries(ctx, w.state, sizes, 0); err != nil {
		return err
	}
	w.noteMissing(w.state, sizes)
	return nil
}
