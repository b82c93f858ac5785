package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/layout"
)

// Replace puts .cleaned segments of the given bases in the place of old ones,
// which dispose removes.
// The order of the renames is what makes it atomic. From the last segment down
// .cleaned becomes .swap: while one .cleaned is left the old files count. Once
// all are .swap the new ones do, and replace every file in their range. Kafka:
// LocalLog.replaceSegments.
func (d *Dir) Replace(bases []int64, dispose func() error) error {
	if err := d.CommitSwap(bases); err != nil {
		return err
	}
	if err := dispose(); err != nil {
		return err
	}
	// A .swap log replaces all files in its range, those of .swap logs before and
	// behind it included. So logs get their last names one after the other, and
	// indexes theirs when all logs have.
	for _, base := range bases {
		if err := d.RenameSegment(base, layout.Swap, layout.Live, layout.Log); err != nil {
			return err
		}
		if err := d.FS.SyncDir(d.Path); err != nil {
			return err
		}
	}
	for _, base := range bases {
		if err := d.RenameSegment(base, layout.Swap, layout.Live, SegmentKinds[1:]...); err != nil {
			return err
		}
	}
	return d.FS.SyncDir(d.Path)
}

// CommitSwap makes .cleaned segments .swap ones, durably: from then on they count.
func (d *Dir) CommitSwap(bases []int64) error {
	for i, base := range slices.Backward(bases) {
		// A crash must not take the .cleaned files that tell a round under way: not
		// before the first of it is renamed, and those of the first segment not
		// before all others are.
		if i == 0 || i == len(bases)-1 {
			if err := d.FS.SyncDir(d.Path); err != nil {
				return err
			}
		}
		if err := d.RenameSegment(base, layout.Cleaned, layout.Swap, SegmentKinds...); err != nil {
			return err
		}
	}
	return d.FS.SyncDir(d.Path)
}

// SegmentKinds are the files of a segment, in the order in which Kafka renames
// them.
var SegmentKinds = []layout.Kind{layout.Log, layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex}

// RenameSegment renames the files of a segment. It skips those that are missing.
func (d *Dir) RenameSegment(base int64, from, to layout.State, kinds ...layout.Kind) error {
	for _, kind := range kinds {
		err := d.FS.Rename(
			filepath.Join(d.Path, layout.SegmentFileName(kind, base, from)),
			filepath.Join(d.Path, layout.SegmentFileName(kind, base, to)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// putInPlace gives .swap files their last names, in the order of replace and for
// its reasons.
func (d *Dir) putInPlace(swap []layout.File) error {
	for _, f := range swap {
		if isLog(f) {
			if err := errors.Join(d.unswap(f), d.FS.SyncDir(d.Path)); err != nil {
				return err
			}
		}
	}
	for _, f := range swap {
		if !isLog(f) {
			if err := d.unswap(f); err != nil {
				return err
			}
		}
	}
	if len(swap) == 0 {
		return nil
	}
	return d.FS.SyncDir(d.Path)
}

func (d *Dir) unswap(f layout.File) error {
	live := layout.SegmentFileName(f.Kind, f.Base, layout.Live)
	if err := d.FS.Rename(filepath.Join(d.Path, f.Name), filepath.Join(d.Path, live)); err != nil {
		return err
	}
	d.Findings.Swapped = append(d.Findings.Swapped, f.Name)
	return nil
}
