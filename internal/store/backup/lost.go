package backup

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file decides what a restored directory must assume about the lost directory that it replaces. The lost
// directory may have served clients after its last point, and the store has no record of that period.

const (
	// EpochsPerClaim is how many leader epochs a writer may use without recording them in the store. Each
	// crash of the writer uses up one leader epoch.
	EpochsPerClaim = rewound.EpochStep
	// unreadableEpochs is added to the epoch floor (see Claim.LeaderEpoch) if damage makes the newest entries
	// unreadable. Those entries may have recorded higher epochs than the readable entries.
	unreadableEpochs = 1 << 24
	// maxElapsedEpochs limits the number of epochs that epochFloor adds for the time since the last point, in
	// case the clock is wrong. With a correct clock, the limit is reached after eight years.
	maxElapsedEpochs = 1 << 28
)

// epochFloor returns a leader epoch that is higher than any epoch that a directory of this history may have
// used. The result is the highest recorded epoch, plus EpochsPerClaim, plus a margin for elapsed time.
//
// The margin is one epoch for each second since the last point, plus one for each millisecond of the first
// minute. It is needed if the history was restored before, and that restored copy has served clients without
// claiming the store. The store has no record of the copy's epochs. But the copy started with a floor from
// this same function, and has since used one epoch for each crash. The margin grows faster than that, so the
// new floor is above all epochs of the copy.
func (s *State) epochFloor(now time.Time) int64 {
	highest := s.LeaderEpoch
	for _, folder := range s.Folders { // a snapshot written by seglog 0.3.0 has no State.LeaderEpoch
		if folder.Log != nil {
			highest = max(highest, folder.Log.LeaderEpoch)
		}
	}
	age := max(0, now.Sub(s.Time))
	elapsed := min(age, time.Minute).Milliseconds() + int64(age/time.Second)
	return int64(highest) + EpochsPerClaim + min(elapsed, maxElapsedEpochs)
}

func cappedEpoch(epoch int64) int32 { return rewound.CappedEpoch(epoch) }

// ledgerOf returns the ledger of a directory that the caller has locked.
func ledgerOf(fsys vfs.FS, dir string) rewound.Ledger {
	return rewound.Ledger{FS: fsys, Dir: dir, Exclusive: true}
}

// reserveEpochs returns the directory's epoch floor, for a claim that follows the state s. If the directory
// takes the store over from another directory, reserveEpochs first raises the floor above all epochs that the
// other directory may have used.
func (w *Writer) reserveEpochs(s *State, takesOver bool) (int32, error) {
	if !w.Directory {
		return 0, nil
	}
	floor, _ := checkpoint.ReadEpochFloor(w.FS, w.Source) // opening a log reports the error
	if !takesOver || s.Time.IsZero() {
		return floor, nil
	}
	floor = cappedEpoch(max(s.epochFloor(time.Now()), int64(floor)+EpochsPerClaim))
	if w.restoring { // Restore.Run writes the epoch floor file later
		return floor, nil
	}
	return floor, ledgerOf(w.FS, w.Source).SetEpochFloor(floor)
}

// writeEpochFloor writes the target's epoch floor. The floor is above the epochs of all points, including the
// points after p.
func (r *Restore) writeEpochFloor(p *Point) error {
	var floor int64
	switch {
	case p.Head == nil:
		floor = p.epochFloor(time.Now()) + unreadableEpochs
	case r.Claimed && !p.version1:
		floor = int64(p.Head.Claim.LeaderEpoch)
	default:
		floor = p.Head.epochFloor(time.Now())
	}
	return ledgerOf(r.FS, r.Target).SetEpochFloor(cappedEpoch(floor))
}

// writeRewoundFile records a rewind of the whole target, if the target has a transaction log.
// That tells the transaction coordinator that acknowledged writes may be missing.
func (r *Restore) writeRewoundFile() error {
	entries, err := r.FS.ReadDir(r.Target)
	for _, e := range entries {
		if d, err := layout.ParseDir(e.Name()); err == nil && d.Topic == "__transaction_state" {
			return ledgerOf(r.FS, r.Target).RecordRestore()
		}
	}
	return err
}

// fitTruncations is rewound.Ledger.FitTruncations for the restored logs.
func (r *Restore) fitTruncations(s *State, logs []string) error {
	copies := map[string]rewound.Copy{}
	for _, dir := range logs {
		l := s.Folders[dir].Log
		copies[dir] = rewound.Copy{End: l.End, Truncations: l.Truncations}
	}
	return ledgerOf(r.FS, r.Target).FitTruncations(copies)
}

// NoteSync records Config.Sync in the directory. If Config.Sync is true, NoteSync creates the file
// layout.SyncedName. If Config.Sync is false, NoteSync removes the file, but only once the writer has claimed
// the store. Before the claim, the store does not know that it may lack acknowledged writes (see
// Claim.Async). Call NoteSync after the first attempt to claim the store, and before the first point.
func (w *Writer) NoteSync() error {
	path := filepath.Join(w.Source, layout.SyncedName)
	_, err := w.FS.Stat(path)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case missing && w.Sync:
		return vfs.WriteFileAtomic(w.FS, path, nil)
	case missing:
		return nil
	case err == nil && !w.Sync && w.Origin().History != "":
		return w.FS.Remove(path)
	}
	return err
}
