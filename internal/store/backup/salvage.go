package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/remote"
)

// This file recovers from a hole in the chain, which is a lost or damaged entry. No restore can replay the
// chain past a hole. But the directory that wrote the chain still has all the data, so its writer can
// continue the history. The writer adds a claim after the last entry, and ships everything that the readable
// entries do not describe. Then it closes the hole by writing a snapshot. Readers of later points start from
// that snapshot, and never reach the hole.

// These conditions report that the store has lost objects. The next point clears lostHistory and lostObjects.
var (
	lostHistory   = condition.Condition{Cause: condition.RemoteStore, Subject: "lost history"}
	lostObjects   = condition.Condition{Cause: condition.RemoteStore, Subject: "lost objects"}
	lostOffloaded = condition.Condition{Cause: condition.RemoteStore, Subject: "lost offloaded segments", Level: slog.LevelError}
)

// ErrUnreadableStore means that a store has entries or snapshots, and none of them can be read. Such a store has probably lost
// nothing, so no writer may replace its history. It matches ErrInvalid.
var ErrUnreadableStore = fmt.Errorf("%w: none of the store's entries can be read; if a wrapper of the store encrypts or encodes its objects, "+
	"use that wrapper with the same key; otherwise ship to an empty store", ErrInvalid)

// withAdvice returns err with advice on how to recover, if `cause` reports a missing entry that is newer than
// the newest snapshot. For any other `cause`, it returns err unchanged.
func (h history) withAdvice(err, cause error) error {
	var damage *DamageError
	if !errors.As(cause, &damage) || !errors.Is(damage, remote.ErrNotFound) {
		return err
	}
	if seq, _, ok := seqIn(damage.Object, entriesPrefix); !ok || seq <= h.newest().seq {
		return err
	}
	return fmt.Errorf("%w; if the directory that wrote it still exists, a restart of its writer ships the contents again", err)
}

// salvage builds a state from the snapshots and entries that are still readable. The state's Seq is the
// number of the newest entry, and its Claim.Owner identifies the writer of the newest readable entry. It is
// not a restorable point, because its files may come from different moments.
func (h history) salvage(ctx context.Context) (*State, error) {
	s, _, err := h.base(ctx, len(h.snapshots))
	if err != nil {
		return nil, err
	}
	var numbers []int64
	err = h.list(ctx, entriesPrefix, entryKey(s.Seq), func(o remote.Object) bool {
		if seq, rest, ok := seqIn(o.Key, entriesPrefix); ok && rest == "" {
			numbers = append(numbers, seq)
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	last := max(s.Seq, h.newest().seq)
	for some := range slices.Chunk(numbers, parallelHeaders) {
		entries := make([]*entry, len(some))
		err := waiting.InParallel(ctx, len(some), len(some), func(ctx context.Context, i int) (err error) {
			if entries[i], err = h.readEntry(ctx, some[i]); isDamage(err) {
				return nil
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		for i, e := range entries {
			last = max(last, some[i])
			if e != nil && e.Seq == some[i] && isHistory(e.History) && (s.History == "" || e.History == s.History) {
				s.applyAfterHole(e)
			}
		}
	}
	if s.History == "" && len(numbers)+len(h.snapshots) > 0 {
		return nil, ErrUnreadableStore
	}
	if s.Seq < last {
		s.Seq, s.Closed = last, false
	}
	for _, folder := range s.Folders {
		for name, f := range folder.Files {
			f.Edges = "" // so that the writer compares the whole file
			folder.Files[name] = f
		}
	}
	s.Staged, s.salvaged = nil, true
	return s, nil
}

// applyAfterHole is like apply, but skips the changes that do not fit the state.
func (s *State) applyAfterHole(e *entry) {
	if e.Seq != s.Seq+1 {
		s.Closed = false
		if e.Claim == nil && e.Writer != s.Claim.Owner { // the claim of e.Writer is among the lost entries
			s.addTerm(Term{s.Claim.Owner, e.Seq - 1})
			s.Claim.Owner, s.Freshness = e.Writer, 0
			s.Claim.Entry, s.TermsFrom = 0, e.Seq // other claims may be lost too
		}
	}
	head := *e
	head.Changes, head.Staged = nil, nil
	s.History, s.Seq = e.History, e.Seq-1
	_ = s.apply(&head) // cannot fail: the lines above have set or cleared everything that apply checks
	for _, c := range e.Changes {
		_ = s.change(change{Path: c.Path, Deleted: c.Deleted, Log: c.Log, Removed: c.Removed})
		folder := s.Folders[c.Path]
		if folder == nil {
			continue
		}
		for _, sp := range c.Splices {
			_ = s.change(change{Path: c.Path, Splices: []splice{sp}})
		}
		if before := folder.Remote; folder.changeRemote(c) != nil {
			folder.Remote = before
		}
	}
}

// salvageOwn returns the result of salvage if w is a Continuous writer and its directory has written to this
// history. The caller must still use admit to check that no other directory has taken the store over. For any
// other writer, salvageOwn returns the argument `damage`, which is the error from reading the history.
func (w *Writer) salvageOwn(ctx context.Context, h history, damage error) (*State, error) {
	if w.Mode != Continuous {
		return nil, damage
	}
	t, err := readTies(w.FS, w.Source)
	if err != nil {
		return nil, err
	}
	s, err := h.salvage(ctx)
	if err != nil {
		return nil, err
	}
	if len(t.Histories[s.History].Owners) == 0 {
		return nil, damage
	}
	s.Claim.Directory = s.Claim.Directory || s.Claim.Source == "" && w.Directory
	w.noteHole(s, damage)
	return s, nil
}

// closeHole writes a snapshot if the chain has a hole. Call it after a point. The snapshot makes that point
// and all later points readable.
func (w *Writer) closeHole(ctx context.Context) error {
	if !w.state.salvaged {
		return nil
	}
	ref, err := w.writeSnapshot(ctx, w.forSnapshot())
	if err == nil {
		w.state.salvaged, w.tidy.snapshots = false, append(w.tidy.snapshots, ref)
		lostHistory.Clear(w.Logger)
	}
	return err
}

// noteHole records in s that the chain has a hole. The writer then writes a snapshot after the next point,
// and readers start from that snapshot.
func (w *Writer) noteHole(s *State, damage error) {
	s.salvaged = true
	lostHistory.Raise(w.Logger, "the history in the store has lost an object; the directory ships again, and later points are complete", "cause", damage)
}

// maxChecked bounds the bytes that checkEntries downloads.
const maxChecked = 16 << 20

// checkEntries downloads and verifies the file bytes that are stored in the newest entries. If an entry is
// lost or damaged, the next point ships the affected files again. A Continuous writer calls checkEntries
// before its first point.
func (w *Writer) checkEntries(ctx context.Context) error {
	var all []wanted
	for _, f := range w.state.files {
		for _, e := range f.Extents {
			if strings.HasPrefix(e.Object, entriesPrefix) {
				all = append(all, wanted{Extent: e})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b wanted) int { return strings.Compare(b.Object, a.Object) })
	var n int
	for size := int64(0); n < len(all) && size < maxChecked; n++ {
		size += all[n].Size
	}
	ranges := requests(all[:n])
	errs := make([]error, len(ranges))
	err := waiting.InParallel(ctx, parallelHeaders, len(ranges), func(ctx context.Context, i int) error {
		if errs[i] = w.fetch(ctx, ranges[i], func(wanted) {}); isDamage(errs[i]) {
			return nil
		}
		return errs[i]
	})
	bad := map[string]bool{}
	for _, err := range errs {
		if damage := new(DamageError); errors.As(err, &damage) {
			bad[damage.Object] = true
		}
	}
	w.shipAgain(bad)
	return err
}

// shipAgain records that the given objects are lost. The next point uploads the affected files again.
func (w *Writer) shipAgain(objects map[string]bool) {
	if len(objects) == 0 {
		return
	}
	lostObjects.Raise(w.Logger, "the store has lost objects; their files are shipped again", "objects", len(objects))
	maps.Copy(objects, w.missing)
	w.missing = objects
	w.compareAgain()
}
