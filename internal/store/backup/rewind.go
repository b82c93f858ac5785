package backup

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
)

// Rewind records that the closed log at logPath may have lost acknowledged records and markers, and that it
// continues at the offset `end`. It is durable and idempotent. Call it under the log's lock, before the files stop
// showing the loss, and before the log reads its epochs.
//
// The log may have lost its newest epochs too, so Rewind raises the epoch floor of its log directory. If no Dir
// has used the parent directory, the log keeps the rewind until it is opened.
func Rewind(fsys vfs.FS, logPath string, end int64) error {
	root := filepath.Dir(logPath)
	if _, err := fsys.Stat(filepath.Join(root, partitionlist.FileName)); errors.Is(err, fs.ErrNotExist) && len(ShippedTo(fsys, root)) == 0 {
		return RewindInLog(fsys, logPath, logPath, end)
	}
	r := deletions.NewRewind(end)
	r.Log = filepath.Base(logPath)
	used := lastEpoch(fsys, logPath)
	if err := addWithFloor(fsys, root, r, used); err != nil {
		return err
	}
	return addToLog(fsys, logPath, r, used)
}

// RewindInLog records a rewind only in the directory of the log at logPath, so that it moves with the log. The next
// open passes it to the log directory. That log continues above the epochs of the log at the path `original`.
func RewindInLog(fsys vfs.FS, logPath, original string, end int64) error {
	return addToLog(fsys, logPath, deletions.NewRewind(end), lastEpoch(fsys, original))
}

func lastEpoch(fsys vfs.FS, logPath string) int32 {
	epochs, _ := leaderepoch.ReadFile(fsys, filepath.Join(logPath, layout.LeaderEpochCheckpointName)) // it may be lost too
	if len(epochs) == 0 {
		return 0
	}
	return epochs[len(epochs)-1].Epoch
}

func addToLog(fsys vfs.FS, logPath string, r deletions.Rewind, used int32) error {
	all, err := deletions.ReadRewinds(fsys, logPath)
	if err != nil && !errors.Is(err, deletions.ErrRewindsDamaged) {
		return err
	}
	r.Epoch = cappedEpoch(int64(used) + 1)
	repeats := func(old deletions.Rewind) bool { return old.Log == r.Log && old.End == r.End && old.Epoch >= r.Epoch }
	if slices.ContainsFunc(all, repeats) {
		return nil
	}
	return deletions.WriteRewinds(fsys, logPath, append(all, r))
}

func addWithFloor(fsys vfs.FS, root string, r deletions.Rewind, used int32) (err error) {
	repeats := func(old deletions.Rewind) bool {
		return old.Log == r.Log && old.End == r.End && !old.Opened && old.Epoch-EpochsPerClaim >= used
	}
	_, failed := deletions.ChangeRewinds(fsys, root, func(all []deletions.Rewind) []deletions.Rewind {
		var floor int32
		if floor, err = checkpoint.ReadEpochFloor(fsys, root); err != nil || slices.ContainsFunc(all, repeats) {
			return all
		}
		r.Epoch = cappedEpoch(int64(max(floor, used)) + EpochsPerClaim)
		if err = checkpoint.WriteEpochFloor(fsys, root, r.Epoch); err != nil {
			return all
		}
		return append(all, r)
	})
	return errors.Join(err, failed)
}
