package backup

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

// This file has what the gate does only for a one-time backup, which cannot fetch or take a partition offline.

// Exceptions names the logs that a one-time backup has not simply continued.
type Exceptions struct {
	// Incomplete logs have lost records. Recreated logs have taken the place of another log of their name.
	Incomplete, Recreated []string
	// Damaged logs are backed up with a damaged batch.
	Damaged []string
	// Refusal says why logs were left out, or is nil.
	Refusal error
}

// noteExceptions looks at a log before the gate does. `stored` may be nil.
func (s *shipment) noteExceptions(stored *Folder, captured *FolderCapture) {
	name := filepath.Base(s.nameOf(captured.Path))
	if len(captured.Missing) > 0 {
		s.Incomplete = append(s.Incomplete, name)
	}
	switch {
	case captured.Manifest == nil || stored == nil || stored.Log == nil || s.state.Claim.Owner != "":
	case replaces(stored.Log, captured, false):
		s.Recreated = append(s.Recreated, name)
	default:
		keepFirstSegments(stored, captured)
	}
	if s.Mode == OnceClosed && captured.Log != nil { // a log that is open for writing has no loss to accept
		captured.Log.Lost = lossOf(captured)
	}
}

// lossOf returns what the point lacks of a log.
func lossOf(captured *FolderCapture) (loss Loss) {
	log := captured.Log
	for _, r := range append(manifest.Without(captured.Missing, captured.keptOffsets), captured.keptLoss) {
		if r.Next > log.End {
			loss.End, r.Next = max(loss.End, r.Next), log.End
		}
		if r.Next > log.Start { // a replaced segment may begin with deleted records
			r.First = max(r.First, log.Start)
		}
		if r.First >= r.Next || captured.Remote.Covers(r.First, r.Next) {
			continue
		}
		if loss.To == 0 || r.First < loss.From {
			loss.From = r.First
		}
		loss.To = max(loss.To, r.Next)
	}
	return loss
}

// noteDamage checks the segments that the last point lacks, or all if that point has damage. The backup takes a damaged
// segment all the same, because an operator may want a copy before a repair.
func (s *shipment) noteDamage(stored *Folder, captured *FolderCapture, items []*item) error {
	if captured.Log == nil {
		return nil
	}
	checked := stored != nil && stored.Log != nil && !stored.Log.Damaged
	for _, it := range items {
		if checked && it.remaining() == 0 && slices.Equal(it.stored.Extents, stored.Files[it.Name].Extents) {
			continue
		}
		damage, err := it.firstDamage(0, captured.Log.End)
		if damage != nil {
			captured.Log.Damaged = true
			s.Damaged = append(s.Damaged, filepath.Base(s.nameOf(captured.Path)))
		}
		if damage != nil || err != nil {
			return err
		}
	}
	return nil
}

// keepFirstSegments makes the point keep the stored segments that the log lacks at its start, as after they were
// archived by hand. They must reach up to the local ones.
func keepFirstSegments(stored *Folder, captured *FolderCapture) {
	m, point := captured.Manifest, stored.Log.Point()
	head := manifest.Range{First: max(m.Start, stored.Log.Start), Next: captured.Log.Start}
	unchanged := head
	if captured.Log.FirstDirty > 0 { // a later compaction may have removed the tombstones for their keys
		unchanged.Next = math.MaxInt64
	}
	_, changed := m.Explain(point, unchanged)
	if changed || !overlaps(captured.Missing, head.First, head.Next) || !follows(stored.Log, captured) {
		return
	}
	var names []string
	for _, old := range stored.Segments() {
		if old.Next > head.First {
			names = append(names, layout.LogName(old.First))
		}
		if old.Next == head.Next {
			captured.kept, captured.keptOffsets = names, head
			captured.keptLoss = manifest.Range{First: max(stored.Log.Lost.From, head.First), Next: min(stored.Log.Lost.To, head.Next)}
			captured.Log.Start = head.First
			return
		}
	}
}

// judgeUnlisted decides about the stored logs that the directory neither has, nor lists as deleted or lost. A
// directory forgets deletions, but no losses. So such a log was deleted if the directory had it at the last point,
// continues that point, and has pruned its list since. Any other is left out, which later backups remember.
func (s *shipment) judgeUnlisted() {
	if s.state.Claim.Owner != "" || s.AllFolders == nil {
		return
	}
	pruned := !s.Pruned.Before(s.state.Time) && s.Refusal == nil && slices.ContainsFunc(s.Folders, func(f FolderCapture) bool {
		stored := s.state.Folders[f.Path]
		return stored != nil && stored.Log != nil && f.Manifest != nil && f.Manifest.ID == stored.Log.Manifest
	})
	for _, dir := range absent(s.state.Folders, s.AllFolders, func(dir string) string { return dir }) {
		switch {
		case s.isDeleted(dir), slices.Contains(s.LeftOut, dir):
		case pruned && !slices.Contains(s.state.LeftOut, dir):
			s.Deleted[dir] = true
		default:
			s.LeftOut = append(s.LeftOut, dir)
		}
	}
	slices.Sort(s.LeftOut)
}

// leaveOut takes the refused logs out of the shipment, so that the store keeps their copies. It returns the
// refusal if no other log remains.
func (s *shipment) leaveOut(refused []*RefusedError) error {
	// The items point to the elements of s.Folders, which therefore must not move.
	s.Folders = slices.Clone(s.Folders)
	for _, r := range refused {
		i := slices.IndexFunc(s.Folders, func(f FolderCapture) bool { return f.Path == r.Log })
		for _, it := range s.items[i] {
			it.close()
		}
		s.Folders = slices.Delete(s.Folders, i, i+1)
		s.items = slices.Delete(s.items, i, i+1)
		s.LeftOut = append(s.LeftOut, r.Log)
		isRefused := func(name string) bool { return name == r.Log }
		s.Incomplete, s.Damaged = slices.DeleteFunc(s.Incomplete, isRefused), slices.DeleteFunc(s.Damaged, isRefused)
		s.Refusal = errors.Join(s.Refusal, fmt.Errorf("%s is not backed up: %w; "+
			"repair it with --remote URL, which fetches from this store, or restore this store and back up to an empty one",
			s.nameOf(r.Log), r))
	}
	slices.Sort(s.LeftOut)
	if !slices.ContainsFunc(s.Folders, func(f FolderCapture) bool { return f.Log != nil }) {
		return s.Refusal
	}
	return nil
}
