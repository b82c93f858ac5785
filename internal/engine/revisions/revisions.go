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
	Identity() Identity
	Manifest() *manifest.Manifest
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
	recorded := func() int64 { return cutAfter(fresh.Manifest(), seen, confirmed == old.End()-1) }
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
	if changed < min(recorded(), fresh.Cut) { // a loss, or an older copy
		return start, nil
	}
	if fresh.differs(old, min(recorded(), fresh.Cut, old.End()), confirmed) {
		return start, nil
	}
	return max(recorded(), start), nil // a full truncation is recorded with the offset 0
}

// differs reports whether the files are another log than `old`, or have another history below the offset `kept`.
// The argument `confirmed` is the offset of a record that both have, or -1.
func (fresh Reopened) differs(old Log, kept, confirmed int64) bool {
	was := old.Identity()
	same, other := fresh.Identity().compare(was)
	if other || kept <= 0 || confirmed == kept-1 {
		return other
	}
	k := mark{next: kept, epoch: int64(old.LeaderEpochAt(kept - 1)), writer: old.Manifest().WriterOf(kept - 1)}
	contradicts, confirms := k.contradicts(fresh, fresh.Manifest())
	identified := was.Origin != 0 && fresh.Identity().Origin != 0
	return contradicts || identified && !same && !confirms
}
