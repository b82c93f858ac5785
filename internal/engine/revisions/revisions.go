package revisions

import (
	"math"

	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/manifest"
)

// Unchanged is the offset that means that no record was replaced.
const Unchanged = math.MaxInt64

// Log is a log whose records are compared with earlier ones.
type Log interface {
	// Stored returns the manifest, and the id in its file. The id is 0 if there is no valid file.
	Stored() (id int64, m *manifest.Manifest)
	// Truncations returns the number of the recorded truncations that the segments reflect.
	Truncations() int64
	LocalSegments() *segmentset.Set
	Start() int64
	End() int64
	LeaderEpochAt(offset int64) int32
	// EpochAfter returns where the first leader epoch above the given one begins.
	EpochAfter(epoch int32) (start int64, found bool)
}

// Reopened is a log as its files are now.
type Reopened struct {
	Log
	// Cut is the offset of a truncation that the log end or a new leader epoch shows. Without one, it is at or after
	// the old log end.
	Cut int64
}

// FindCut returns the lowest offset from which the files have other records than the log `old`, whose samples s are.
// It leaves out what Reopened.Cut shows. It calls reopen once or twice, and its result holds for the last call.
func (s Samples) FindCut(old Log, reopen func() (Reopened, error)) (int64, error) {
	fresh, err := reopen()
	if err != nil {
		return 0, err
	}
	seen := old.Truncations()
	changed, confirmed := s.compare(fresh)
	recorded := func() int64 { return cutAfter(fresh, seen, confirmed == old.End()-1) }
	if changed < recorded() {
		// The cause may be a truncation that began after fresh read the manifest.
		fresh, err = reopen()
		if err != nil {
			return 0, err
		}
		if changed < min(recorded(), fresh.Cut) { // or one that was recorded, but not finished, when old was opened
			seen = max(seen-1, 0)
		}
	}
	start := min(old.Start(), fresh.Start())
	unexplained := changed < min(recorded(), fresh.Cut) // a loss, or an older copy
	if oldID, _ := old.Stored(); unexplained || replaces(fresh, oldID) {
		return start, nil
	}
	return max(recorded(), start), nil // a full truncation is recorded with the offset 0
}

// replaces reports whether l was created in the place of the log with this manifest id.
func replaces(l Log, id int64) bool {
	own, m := l.Stored()
	return id != 0 && own != 0 && id != own && !m.Rebuilt
}

// cutAfter returns the lowest offset of the truncations after the first n, or Unchanged. If a sample has confirmed
// the last record that was read, the truncations whose offsets are lost do not count.
func cutAfter(l Log, n int64, confirmed bool) int64 {
	_, m := l.Stored()
	if confirmed {
		n = max(n, m.Inexact)
	}
	return m.Cuts.Since(n)
}
