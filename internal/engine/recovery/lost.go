package recovery

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// This file refuses a log that has lost whole files.

// LostError is a CorruptionError for a whole file, which has no position.
type LostError struct{ segment.CorruptionError }

func (e *LostError) Error() string { return e.File + ": " + e.Err.Error() }
func (e *LostError) Unwrap() error { return &e.CorruptionError }

// RefuseEmptied returns an error if a log without segments may have had records.
func RefuseEmptied(files *logfiles.Dir) error {
	if lost, err := files.HasLostAll(); !lost {
		return err
	}
	all := segment.OffsetRange{First: files.State.LogStartOffset, Next: files.State.DurableEnd}
	return LostFile(filepath.Base(files.Path), all, errors.New("all its segments are missing, and were not deleted"))
}

// RefuseHoles returns an error if offsets are lost before the last segment.
func RefuseHoles(files *logfiles.Dir, found logfiles.Segments, remote *tier.List) error {
	f, st := &files.Findings, files.State
	if len(f.Replaced) > 0 {
		return LostFile(layout.LogName(f.Replaced[0]), segment.OffsetRange{}, logfiles.ErrReplaced)
	} else if hole := tier.Hole(remote, st.LogStartOffset, st.KnownGaps); hole.First < hole.Next {
		return LostFile(layout.TiersName, hole, fmt.Errorf("%v are in neither tier", hole))
	}
	if len(f.Missing) == 0 {
		return nil
	}
	r := f.Missing[0]
	if f.ManifestLost {
		return LostFile(layout.ManifestName, r, fmt.Errorf("it is lost, so nothing shows that the absent %v were removed on purpose", r))
	}
	return lostOffsets(files, found, r)
}

// lostOffsets returns the error for a hole. It names only a file that exists, or is known to have existed.
func lostOffsets(files *logfiles.Dir, found logfiles.Segments, r segment.OffsetRange) error {
	base, shortened, known := files.HolderOf(r)
	why := fmt.Errorf("%v are missing, and were not deleted", r)
	before, _ := slices.BinarySearch(found.Bases, r.First+1)
	hasIndex := slices.ContainsFunc(found.Orphans, func(f layout.File) bool { return f.Base == r.First })
	if shortened {
		why = fmt.Errorf("it has lost its end: %w", why)
	} else if !known && !hasIndex && before > 0 {
		base, why = found.Bases[before-1], fmt.Errorf("after this segment, %w", why)
	}
	return &LostError{segment.CorruptionError{File: layout.LogName(base), BaseOffset: base, FirstOffset: r.First, LastOffset: r.Next - 1, Err: why}}
}

// LostFile returns the error for a file that had the offsets r.
func LostFile(name string, r segment.OffsetRange, why error) error {
	return &LostError{segment.CorruptionError{File: name, BaseOffset: r.First, FirstOffset: r.First, LastOffset: r.Next - 1, Err: why}}
}
