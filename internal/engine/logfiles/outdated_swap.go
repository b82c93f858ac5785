package logfiles

import (
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

// This file finds the .swap files that an earlier pass of rsync has left in a copy of a log. Completing their swap
// would replace newer segments.

// removeOutdatedSwap must precede the removal of the note that shows the directory to be a copy.
func (d *Dir) removeOutdatedSwap() error {
	found, err := d.List()
	if err != nil {
		return err
	}
	valid := d.withoutOutdatedSwap(found).Swap
	if len(valid) == len(found.Swap) {
		return nil
	}
	d.listed = nil
	return d.RemoveFiles(found.Swap, func(f layout.File) bool { return !slices.Contains(valid, f) })
}

// withoutOutdatedSwap lists outdated .swap files as temporary ones. It changes only the listing of a copy, and keeps
// it after any error.
func (d *Dir) withoutOutdatedSwap(found Listing) Listing {
	if len(found.Swap) == 0 || checkpoint.CopiedNote(d.FS, d.Path) == nil {
		return found
	}
	now := New(d.FS, d.Path, true)
	now.Host, now.Ships, now.SegmentOptions = d.Host, d.Ships, d.SegmentOptions
	if now.ReadState() != nil || !now.recorded || now.Foreign() {
		return found
	}
	live, swapped := Verdict{keep: found.Live}.Segments(), Verdict{rename: found.Swap}.Segments()
	isOutdated := func(layout.File) bool { return true }
	if len(swapped.Bases) == 0 { // a swap renames its indexes last, when the old ones are gone
		isOutdated = func(f layout.File) bool {
			return !slices.Contains(live.Bases, f.Base) ||
				slices.ContainsFunc(found.Live, func(l layout.File) bool { return l.Kind == f.Kind && l.Base == f.Base })
		}
	} else if now.isRecordedSwap(swapped) || !now.isUntouchedAt(live, swapped.Bases[0]) {
		return found
	}
	all := found.Swap
	found.Swap, found.temp = nil, slices.Clone(found.temp)
	for _, f := range all {
		if isOutdated(f) {
			found.temp = append(found.temp, f)
		} else {
			found.Swap = append(found.Swap, f)
		}
	}
	return found
}

// isRecordedSwap reports whether the manifest announces or lists any of the .swap logs, or may do so.
func (d *Dir) isRecordedSwap(swapped Segments) bool {
	m := d.Manifest()
	return slices.ContainsFunc(slices.Concat(m.Swap, m.Segments), func(entry manifest.Segment) bool {
		if swapped.Suffix[entry.Base] == "" {
			return false
		}
		same, err := d.exists(swapped, entry)
		return same || err != nil
	})
}

// isUntouchedAt reports whether the live segment that has an offset is as recorded. A swap removes its first source
// first, so one that begins at that offset has then removed nothing.
func (d *Dir) isUntouchedAt(live Segments, offset int64) bool {
	if listed := d.Manifest().Within(manifest.Range{First: offset, Next: offset + 1}); len(listed) > 0 {
		same, _ := d.exists(live, listed[0])
		return same
	}
	if clean := d.State.Clean; clean != nil && clean.Segment <= offset {
		info, err := d.infoOf(live, clean.Segment)
		return err == nil && info.Size() == clean.Size
	}
	return offset < d.State.LogStartOffset && len(live.Bases) > 0 && live.Bases[0] <= d.State.LogStartOffset || slices.Contains(live.Bases, offset)
}
