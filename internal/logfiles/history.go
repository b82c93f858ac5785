package logfiles

import (
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
)

// History holds the facts about a log's past that can explain missing offsets.
type History struct {
	// CleanedTo is the offset up to which seglog or a broker has compacted the log. Compaction
	// explains missing offsets below it.
	CleanedTo int64
	// Explained is the offset below which gaps between segments are known not to be data loss.
	Explained int64
	// Closed is the offset up to which seglog wrote the log without unexplained gaps. A gap above
	// Closed is the result of a power loss. Closed is 0 if unknown.
	Closed int64
	// Left is true if seglog wrote the log and did not close it. The log may then end in
	// preallocated space (Options.AheadBytes).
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
	state, err := files.Read() // a missing or damaged file means unknown
	if IsLogDirectory(d.FS, filepath.Dir(d.Path)) && !d.Untouched() {
		state.RecoveryPoint = 0 // a broker may have restarted the log from scratch since
	}
	return History{
		gaps:      checkpoint.ReadGaps(d.FS, d.Path),
		CleanedTo: max(state.FirstDirty, d.cleanedByBroker()),
		Explained: max(state.KnownGaps, state.LogStartOffset),
		Closed:    state.RecoveryPoint,
		Left:      err == nil && state.Clean == nil,
	}
}

// Untouched reports whether no broker has loaded the log since seglog last wrote it.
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
	entries, _, _ := checkpoint.ReadOffsets(d.FS, path) // a missing or damaged file means unknown
	for _, e := range entries {
		if e.Topic == dir.Topic && e.Partition == dir.Partition {
			return e.Offset
		}
	}
	return 0
}
