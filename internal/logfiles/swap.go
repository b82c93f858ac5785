package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/layout"
)

// Replace swaps in the .cleaned segments with the given base offsets; dispose removes the old ones.
// The order of the renames makes it atomic. It renames .cleaned to .swap from the last segment
// down. While any .cleaned remains, recovery keeps the old files. Once all are .swap, recovery uses
// the new ones, which replace every file in their range. Kafka: LocalLog.replaceSegments.
func (d *Dir) Replace(bases []int64, dispose func() error) error {
	if err := d.CommitSwap(bases); err != nil {
		return err
	}
	if err := dispose(); err != nil {
		return err
	}
	// In recovery the .swap logs replace all live files in their combined range, including those
	// between them. So rename the logs in order, each durably, and the indexes only after all logs.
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

// CommitSwap durably renames .cleaned segments to .swap. From then on, recovery completes the swap.
func (d *Dir) CommitSwap(bases []int64) error {
	for i, base := range slices.Backward(bases) {
		// The .cleaned files mark an unfinished round, so a crash must not lose them. Fsync the
		// directory before the first rename, and again before renaming the lowest segment.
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

// putInPlace gives .swap files their final names, in the same order as Replace and for the same
// reasons.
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
