package logfiles

import (
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
)

// History is what is known of a log's past that explains missing offsets.
type History struct {
	// CleanedTo is up to where compaction has been in this log, ours or a broker's:
	// below, missing offsets are its work.
	CleanedTo int64
	// Explained is up to where offsets that are missing between segments are known to
	// be no loss.
	Explained int64
	// Closed is up to where we have written the log without leaving out an offset but
	// those. A gap above it is how a power loss leaves a log. 0 if nobody knows.
	Closed int64
	// Left: the log is ours, and was not closed. Then its end may be room that was made
	// ahead (Options.AheadBytes).
	Left bool

	gaps []checkpoint.Gap
}

// LeftOut reports whether the log has skipped exactly the offsets [from, to) on purpose.
func (h History) LeftOut(from, to int64) bool {
	return slices.Contains(h.gaps, checkpoint.Gap{From: from, To: to})
}

// ReadHistory reads the state files and the checkpoint of the cleaner.
func (d *Dir) ReadHistory() History {
	files := checkpoint.StateFiles{FS: d.FS, Dir: d.Path}
	state, err := files.Read() // not there, or damaged: then it is not known
	if IsLogDirectory(d.FS, filepath.Dir(d.Path)) && !d.Untouched() {
		state.RecoveryPoint = 0 // a broker may have begun it anew since
	}
	return History{
		gaps:      checkpoint.ReadGaps(d.FS, d.Path),
		CleanedTo: max(state.FirstDirty, d.cleanedByBroker()),
		Explained: max(state.KnownGaps, state.LogStartOffset),
		Closed:    state.RecoveryPoint,
		Left:      err == nil && state.Clean == nil,
	}
}

// Untouched reports whether no broker had the log since a seglog has.
func (d *Dir) Untouched() bool {
	_, err := d.FS.Stat(filepath.Join(d.Path, layout.UntouchedName))
	return err == nil
}

func (d *Dir) cleanedByBroker() int64 {
	dir, err := layout.ParseDir(filepath.Base(d.Path))
	if err != nil {
		return 0
	}
	path := filepath.Join(filepath.Dir(d.Path), layout.CleanerOffsetName)
	entries, _, _ := checkpoint.ReadOffsets(d.FS, path) // not there, or damaged: then it is not known
	for _, e := range entries {
		if e.Topic == dir.Topic && e.Partition == dir.Partition {
			return e.Offset
		}
	}
	return 0
}
