package backup

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file decides what a restored directory assumes about the directory that it replaces. That one may
// have served clients after its last point, and the store knows nothing of that time.

const (
	// EpochsPerClaim is how many leader epochs a writer may use without telling the store. A crash uses one.
	EpochsPerClaim = 10_000
	// unreadableEpochs stands for the epochs of the entries that damage hides.
	unreadableEpochs = 1 << 24
	// maxElapsedEpochs limits the effect of a wrong clock. It lasts for eight years.
	maxElapsedEpochs = 1 << 28
	// maxEpochFloor leaves room for later crashes and elections.
	maxEpochFloor = math.MaxInt32 - 1<<20
)

// epochFloor returns a leader epoch above all that a directory of this history may have used.
//
// A copy that was restored and served without the store has left no claim. So the result also grows
// with the age of the last point, faster than crashes raise an epoch: by one for each millisecond of
// the first minute, and by one for each second.
func (s *State) epochFloor(now time.Time) int64 {
	highest := s.LeaderEpoch
	for _, folder := range s.Folders { // a snapshot of 0.3.0 has no State.LeaderEpoch
		if folder.Log != nil {
			highest = max(highest, folder.Log.LeaderEpoch)
		}
	}
	age := max(0, now.Sub(s.Time))
	elapsed := min(age, time.Minute).Milliseconds() + int64(age/time.Second)
	return int64(highest) + EpochsPerClaim + min(elapsed, maxElapsedEpochs)
}

func cappedEpoch(epoch int64) int32 { return int32(min(epoch, maxEpochFloor)) }

// reserveEpochs returns the directory's epoch floor, for a claim that follows the state s. A directory
// that takes over from another one first gets a floor above the epochs of that one.
func (w *Writer) reserveEpochs(s *State, takesOver bool) (int32, error) {
	if !w.Directory {
		return 0, nil
	}
	floor, _ := checkpoint.ReadEpochFloor(w.FS, w.Source) // the open of a log reports the error
	if !takesOver || s.Time.IsZero() {
		return floor, nil
	}
	floor = cappedEpoch(max(s.epochFloor(time.Now()), int64(floor)+EpochsPerClaim))
	if w.restoring { // Restore.Run writes the file
		return floor, nil
	}
	return floor, checkpoint.WriteEpochFloor(w.FS, w.Source, floor)
}

// writeEpochFloor gives the target a floor above the epochs of all points, also of those after p.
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
	return checkpoint.WriteEpochFloor(r.FS, r.Target, cappedEpoch(floor))
}

// writeRewoundFile writes layout.RewoundName to a target that has transactions.
func (r *Restore) writeRewoundFile() error {
	entries, err := r.FS.ReadDir(r.Target)
	for _, e := range entries {
		if d, err := layout.ParseDir(e.Name()); err == nil && d.Topic == "__transaction_state" {
			return vfs.WriteFileAtomic(r.FS, filepath.Join(r.Target, layout.RewoundName), nil)
		}
	}
	return err
}

// NoteSync keeps the file layout.SyncedName up to date. Call it after the first attempt to claim the
// store, and before the first point. Without Config.Sync the file stays unless that claim has succeeded.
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
