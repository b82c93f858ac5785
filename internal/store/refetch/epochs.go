package refetch

import (
	"errors"
	"io"
	"io/fs"
	"math"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/vfs"
)

// fetchEpochs gives an older log, which ends at the offset `end`, the leader epochs of the copy. The fetched batches
// are not enough: an open after a clean stop does not read them, and clients also know epochs without records.
// A log whose checkpoint is lost or damaged counts as older, because its local batches lack the offloaded epochs.
func (l *Log) fetchEpochs(end int64) error {
	if l.Copy == nil || end > l.Copy.Log.End || l.validBelow() < math.MaxInt64 {
		return nil
	}
	f, theirs, path := l.Files, l.Copy.Log, l.path(layout.LeaderEpochCheckpointName)
	local, err := leaderepoch.ReadFile(f.FS, path)
	damaged := errors.Is(err, checkpoint.ErrCorrupt)
	if (err != nil && !damaged && !errors.Is(err, fs.ErrNotExist)) || (l.DryRun && !damaged) || !l.hasOlderEpochs(local) {
		return nil // the open handles a file that cannot be read
	}
	epochs, err := l.storedEpochs(local)
	if damaged {
		if err != nil {
			return nil // the open then takes the epochs from the batches
		}
		if err := l.vacate(layout.LeaderEpochCheckpointName); err != nil || l.DryRun {
			return err
		}
	}
	switch {
	case err == nil:
		err = vfs.WriteFileAtomic(f.FS, path, leaderepoch.Append(nil, epochs.Entries()))
	case end == theirs.End: // a log that has all its records does not wait for the store
		return nil
	case isBadCopy(err), errors.Is(err, checkpoint.ErrCorrupt):
		err = vfs.RemoveDurably(f.FS, path) // the open then takes the epochs from the batches
	}
	if err == nil && f.HasOwnState() && theirs.Epochs != 0 {
		err = f.ChangeState(func(st *checkpoint.State) { st.Epochs, st.Marks = theirs.Epochs, theirs.EpochMarks })
	}
	if vfs.IsNoSpace(err) && end == theirs.End {
		return nil
	}
	return err
}

// vacate renames a damaged file that is about to be fetched to a .cut file, and reports both names.
func (l *Log) vacate(name string) error {
	l.Names = append(l.Names, name)
	if l.DryRun {
		return nil
	}
	free, err := l.Files.FreeName(name)
	if err == nil {
		err = l.Files.FS.Rename(l.path(name), l.path(free))
	}
	if err == nil {
		l.Saved = append(l.Saved, free)
	}
	return err
}

// hasOlderEpochs compares the log with the copy. A log that stops choosing its epochs may continue in a lower one, and
// never chooses again. So if only one of the two chooses, that one is the older.
func (l *Log) hasOlderEpochs(local []leaderepoch.Entry) bool {
	ours, theirs := l.Files.State.Epochs, l.Copy.Log.Epochs
	if ours != 0 && theirs != 0 && (ours == checkpoint.EpochsByLog) != (theirs == checkpoint.EpochsByLog) {
		return ours == checkpoint.EpochsByLog
	}
	var latest int32
	if len(local) > 0 {
		latest = local[len(local)-1].Epoch
	}
	return latest < l.Copy.Log.LeaderEpoch
}

// storedEpochs returns the epochs of the copy, with the current one, which its checkpoint may lack. It makes no
// request if that checkpoint has the entries `local`.
func (l *Log) storedEpochs(local []leaderepoch.Entry) (_ *leaderepoch.Cache, err error) {
	const name = layout.LeaderEpochCheckpointName
	stored, data := l.Copy.Files[name], leaderepoch.Append(nil, local)
	if len(stored.Extents) != 1 || stored.Extents[0].CRC != crc32c.Sum(data) {
		data, err = io.ReadAll(io.NewSectionReader(l.Store.Open(l.Ctx, name, stored), 0, stored.Size))
		if err != nil {
			return nil, err
		}
	}
	entries, parseErr := leaderepoch.Parse(data)
	epochs, err := leaderepoch.New(entries)
	if parseErr != nil || err != nil || len(entries) == 0 {
		return nil, checkpoint.ErrCorrupt
	}
	if latest, _ := epochs.Latest(); latest.Epoch < l.Copy.Log.LeaderEpoch {
		_, err = epochs.Assign(l.Copy.Log.LeaderEpoch, l.Copy.Log.End)
	}
	return epochs, err
}
