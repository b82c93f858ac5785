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

// Done records that the open log has acted on its rewinds. If doubtBelow is not 0, one entry stays, which says that
// the transactions that are open below that offset are in doubt.
func (l InLog) Done(doubtBelow int64) error {
	var kept []Rewind
	if doubtBelow > 0 {
		kept = []Rewind{{Log: ThisLog, End: doubtBelow, Opened: true}}
	}
	_, err := update(l.FS, l.Path, func([]Rewind) []Rewind { return kept })
	if vfs.IsNoSpace(err) { // the next open would apply the old entries again
		return write(l.FS, l.Path, nil)
	}
	return err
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
	repeats := func(old Rewind) bool { return old.Log == r.Log && old.End == r.End && old.Epoch >= r.Epoch }
	if slices.ContainsFunc(all, repeats) {
		return nil
	}
	return write(l.FS, l.Path, append(all, r))
}
