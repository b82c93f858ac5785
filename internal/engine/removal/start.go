package removal

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// This file commits a new start, and makes the files of the tiers follow it.
//
// The manifest's "start" and the state have the local start, so recovery needs to know nothing of tiers. While a log has
// remote segments, the manifest's "deleted" and seglog.tiers have the log start.

// MoveStart commits a higher log start. `local` is the first offset that is read from local segments, and the records
// below it must be on disk. It is above `start` only for a log that has a list of tiers.
func (f Files) MoveStart(start, local int64, hasList bool) error {
	return f.Dir.Commit(func(m *manifest.Manifest, _ checkpoint.State) (edits []manifest.Edit) {
		local = max(local, m.Start)
		if offloaded := hasList && start < local; local != m.Start || offloaded != m.Offloaded {
			edits = append(edits, manifest.Start(local, offloaded))
		}
		if hasList && start > m.Deleted {
			edits = append(edits, manifest.Delete(start))
		}
		return edits
	})
}

// FollowStart changes a state that may be older than the manifest's start.
func FollowStart(st *checkpoint.State, m *manifest.Manifest) {
	if m.Start > st.LogStartOffset {
		st.LogStartOffset, st.Offloaded = m.Start, m.Offloaded
	}
	if m.Deleted >= st.LogStartOffset {
		st.Offloaded = false
	}
}

// Offload commits a higher local start for a log that starts at `start`, and whose list covers the offsets in between.
func (f Files) Offload(start, local int64) error {
	if f.Dir.Manifest().Offloaded {
		if err := f.MoveStart(start, local, true); !vfs.IsNoSpace(err) || errors.Is(err, vfs.ErrUnknownOutcome) {
			return err
		}
		return nil // the removal of the files records the start, if need be without free space
	}
	err := f.offloadFirst(start, local)
	// The spare file may have taken the last free space. It is made again once the offloaded files are removed.
	if vfs.IsNoSpace(err) && !errors.Is(err, vfs.ErrUnknownOutcome) && tier.RemoveSpare(f.FS, f.Path) == nil {
		err = f.offloadFirst(start, local)
	}
	return err
}

func (f Files) offloadFirst(start, local int64) error {
	if err := f.mark(); err != nil {
		return err
	}
	return f.MoveStart(start, local, true)
}

// mark creates the marker of offloaded segments.
func (f Files) mark() error {
	if err := f.Dir.CheckPath(); err != nil {
		return err
	}
	return tier.CreateOffloadedFile(f.FS, f.Path)
}

// WriteTiers replaces the list of remote segments, or removes it if it is nil. Offloaded segments may leave it only after
// MoveStart. `offloads` says that the log still has some. After an error the file is unchanged, unless the error matches
// vfs.ErrUnknownOutcome.
func (f Files) WriteTiers(list *tier.List, offloads bool) error {
	if err := f.Dir.CheckPath(); err != nil {
		return err
	}
	if !offloads && f.mayHave(layout.OffloadedName) { // first, because a marker without a list means damage
		if err := tier.RemoveOffloadedFile(f.FS, f.Path); err != nil {
			return err
		}
	}
	if list == nil && !f.mayHave(layout.TiersName) {
		return nil
	}
	if err := tier.WriteList(f.FS, f.Path, list); err != nil {
		return err
	}
	if list != nil && list.Start != f.Dir.Manifest().Deleted {
		f.Dir.Note(manifest.Delete(list.Start))
	}
	return nil
}

func (f Files) mayHave(name string) bool {
	_, err := f.FS.Stat(filepath.Join(f.Path, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// SettleTiers makes the manifest and the files of the tiers describe a log that has just been opened.
func (f Files) SettleTiers(list *tier.List, start, local int64) error {
	if start < local && !f.mayHave(layout.OffloadedName) {
		if err := f.mark(); err != nil {
			return err
		}
	}
	if err := f.MoveStart(start, local, list != nil); err != nil {
		return err
	}
	return f.UpdateTiers(list, start < local)
}

// UpdateTiers calls WriteTiers unless the files have that list already.
func (f Files) UpdateTiers(list *tier.List, offloads bool) error {
	stored, err := tier.ReadList(f.FS, f.Path)
	if err == nil && stored.Len() == list.Len() && (list == nil || stored.Start == list.Start) && (offloads || !f.mayHave(layout.OffloadedName)) {
		return nil
	}
	return f.WriteTiers(list, offloads)
}

// ReadTiers is tier.ReadList without the segments below the manifest's log start. If that leaves none although the log
// has offloaded segments, the file is an older one. It is then returned whole, so that the caller finds the hole.
func ReadTiers(fsys vfs.FS, dir string, m *manifest.Manifest) (*tier.List, error) {
	stored, err := tier.ReadList(fsys, dir)
	if list := stored.From(m.Deleted); list != nil || !m.Offloaded {
		return list, err
	}
	return stored, err
}
