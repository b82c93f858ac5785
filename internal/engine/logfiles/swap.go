package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
)

// Replace swaps in the .cleaned segments with the given base offsets, and calls `dispose` to remove
// the old segments. The order of the renames makes the swap atomic. Replace renames .cleaned to
// .swap, starting with the last segment. As long as any .cleaned file remains, recovery keeps the old
// segments. Once all files are .swap, recovery uses the new segments, which replace every file in
// their offset range. Kafka: LocalLog.replaceSegments.
func (d *Dir) Replace(bases []int64, dispose func() error) error {
	if err := d.CommitSwap(bases); err != nil {
		return err
	}
	if err := dispose(); err != nil {
		return err
	}
	// During recovery, the .swap logs replace all live files in their combined offset range,
	// including any live file between two .swap logs. So rename the logs in ascending order with an
	// fsync after each rename, and rename the indexes only after all the logs.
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
		// The .cleaned files mark an unfinished swap, so a crash must not lose them. Fsync the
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

// RenameSegment renames the files of a segment. It skips missing files.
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
