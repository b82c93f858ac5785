package rewound

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/vfs"
)

// InLog is the part of the ledger that lies in a log's own directory, so that it moves with the log. The next open
// passes it to the log directory. The log's lock guards it.
type InLog struct {
	FS   vfs.FS
	Path string
}

// RecordLoss records that the log may have lost acknowledged records, and continues at the offset `end`.
func (l InLog) RecordLoss(end int64) error { return l.RecordLossOf(l, end) }

// RecordLossOf is RecordLoss for a copy of a log. The copy continues above the epochs of the original.
func (l InLog) RecordLossOf(original InLog, end int64) error {
	return l.add(New(end), original.lastEpoch())
}

// Pending returns the rewinds of a log that ends at the offset `end`. A damaged file becomes a rewind to that end.
func (l InLog) Pending(end int64) ([]Rewind, error) {
	all, err := read(l.FS, l.Path)
	if !errors.Is(err, ErrDamaged) {
		return all, err
	}
	if err := l.RecordLoss(end); err != nil {
		return nil, err
	}
	return read(l.FS, l.Path)
}

// RecordTruncation keeps r for the log directory, which the open log cannot reach.
func (l InLog) RecordTruncation(r Rewind) error {
	_, err := update(l.FS, l.Path, r.addToLog)
	return err
}

// Including returns the content of the file after RecordTruncation, and changes nothing. A damaged file stays as it is.
func (l InLog) Including(r Rewind) ([]byte, error) {
	all, err := read(l.FS, l.Path)
	if errors.Is(err, ErrDamaged) {
		return vfs.ReadFile(l.FS, pathIn(l.Path), maxFile)
	}
	return encode(r.addToLog(all)), err
}

func (r Rewind) addToLog(all []Rewind) []Rewind {
	if slices.ContainsFunc(all, r.Is) {
		return all
	}
	r.Opened = false
	return keptForDirectory(append(all, r))
}

// LowerTruncations caps the truncations that await the log directory at the end of the opened log. That end is lower if
// the log has lost records since, or if a release before 0.11.0 has crashed in a truncation into a gap. It returns all
// rewinds, also if it cannot write them.
func (l InLog) LowerTruncations(end int64) ([]Rewind, error) {
	return update(l.FS, l.Path, func(all []Rewind) []Rewind {
		for i, r := range all {
			if r.Truncated && r.AwaitsDirectory() {
				all[i].End = min(r.End, end)
			}
		}
		return all
	})
}

// TruncatedTo returns the lowest offset of the truncations of which the log directory has yet to learn, or Never.
func (l InLog) TruncatedTo() int64 {
	all, _ := read(l.FS, l.Path) // an unreadable file explains nothing
	end := int64(Never)
	for _, r := range all {
		if r.Truncated {
			end = min(end, r.End)
		}
	}
	return end
}

// AwaitsDirectory reports whether r must be passed to the log directory.
func (r Rewind) AwaitsDirectory() bool { return r.Log == ThisLog && !r.Opened }

// keptForDirectory notes that the log itself has acted on the rewinds that await its directory, and merges them.
func keptForDirectory(all []Rewind) []Rewind {
	for i, r := range all {
		if r.AwaitsDirectory() && r.Concerns(ThisLog) {
			all[i].Done = slices.Concat(r.Done, []string{ThisLog})
		}
	}
	return merge(all, 1, Rewind.AwaitsDirectory)
}

// Done records that the open log has acted on its rewinds. If doubtBelow is not 0, one entry stays, which says that
// the transactions that are open below that offset are in doubt. A detached log also keeps the rewinds that await
// its log directory.
func (l InLog) Done(doubtBelow int64, detached bool) error {
	kept, err := update(l.FS, l.Path, func(all []Rewind) []Rewind {
		all = slices.DeleteFunc(all, func(r Rewind) bool { return !detached || !r.AwaitsDirectory() })
		if doubtBelow > 0 {
			all = append(all, Rewind{Log: ThisLog, End: doubtBelow, Opened: true})
		}
		return keptForDirectory(all)
	})
	switch {
	case !vfs.IsNoSpace(err):
		return err
	case slices.ContainsFunc(kept, Rewind.AwaitsDirectory):
		return nil
	}
	return write(l.FS, l.Path, nil) // the next open would apply the old entries again
}

// IsEmptying reports whether a release before 0.11.0 has crashed while it removed all records.
func (l InLog) IsEmptying() bool {
	all, _ := read(l.FS, l.Path) // an unreadable file explains nothing
	return slices.ContainsFunc(all, func(r Rewind) bool { return r.Emptying })
}

func (l InLog) lastEpoch() int32 {
	epochs, _ := leaderepoch.ReadFile(l.FS, filepath.Join(l.Path, layout.LeaderEpochCheckpointName)) // it may be lost too
	if len(epochs) == 0 {
		return 0
	}
	return epochs[len(epochs)-1].Epoch
}

func (l InLog) add(r Rewind, used int32) error {
	all, err := read(l.FS, l.Path)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	r.Epoch = CappedEpoch(int64(used) + 1)
	repeats := func(old Rewind) bool {
		return old.Log == r.Log && old.End == r.End && old.Epoch >= r.Epoch && old.Concerns(ThisLog)
	}
	if slices.ContainsFunc(all, repeats) {
		return nil
	}
	return write(l.FS, l.Path, append(all, r))
}
