package logfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Segments lists the segments of a partition directory, with crash leftovers resolved.
type Segments struct {
	Bases   []int64 // base offsets of the segments, ascending
	Suffix  map[int64]string
	Logs    map[int64]fs.FileInfo // the segments' log files; set only by Find
	Ends    map[int64]int64       // where some segments end, if the caller of Check has read them
	Orphans []layout.File         // index files whose log file is missing for no known reason
	Begun   []int64               // the base offsets that withoutBegun removed from Bases
	Extra   []int64               // those of the segments that are not part of the log; see withoutExtra

	stats map[int64]fileStat // of some log files, for the Check in Resurvey
}

// OnlyOwn omits the segments that are extra, or that a failed roll has left. It reads the state itself, and keeps all
// segments after an error. The argument `still` is Dir.Still.
func (s Segments) OnlyOwn(fsys vfs.FS, path string, still bool) Segments {
	d := New(fsys, path, true)
	d.Still = still
	if d.ReadState() == nil {
		if left, err := d.withoutBegun(d.withoutExtra(s)); err == nil {
			return left
		}
	}
	return s
}

// withoutBegun omits empty segments whose base offset is below the end of the previous segment. Such
// a segment is left when a roll fails after creating its files, the log continues in the old segment,
// and a crash undoes the removal of the files.
func (d *Dir) withoutBegun(s Segments) (Segments, error) {
	for i := 1; i < len(s.Bases); i++ {
		base, clean := s.Bases[i], d.State.Clean
		if base <= d.State.RecoveryPoint && i+1 < len(s.Bases) || clean != nil && clean.Segment == base {
			continue // the log did use this segment
		}
		if log := s.Logs[base]; log != nil && log.Size() > 0 {
			continue
		}
		if size, err := d.look(s, i).Size(); err != nil {
			return s, err
		} else if size > 0 {
			continue
		}
		if end, err := d.EndOf(s, i-1); err != nil {
			return s, err
		} else if end > base {
			s.Begun, s.Bases = append(s.Begun, base), slices.Delete(slices.Clone(s.Bases), i, i+1)
			i--
		}
	}
	return s, nil
}

// look opens segment i read-only, for a brief inspection.
func (d *Dir) look(s Segments, i int) *segment.Segment {
	o := d.SegmentOptions()
	o.ReadOnly, o.Open, o.Suffix = true, nil, s.Suffix[s.Bases[i]]
	return segment.Open(d.Path, s.Bases[i], o)
}

// EndOf returns the offset after the last intact batch of segment i.
func (d *Dir) EndOf(s Segments, i int) (int64, error) {
	seg := d.look(s, i)
	_, err := seg.Hooks().BoundTail(0)
	return seg.NextOffset(), errors.Join(err, seg.Retire())
}

// RemoveBegun removes the segments that withoutBegun omitted.
func (d *Dir) RemoveBegun(s Segments) error {
	for _, base := range s.Begun {
		if err := segment.Open(d.Path, base, d.SegmentOptions()).Remove(); err != nil {
			return err
		}
		d.Findings.Removed = append(d.Findings.Removed, layout.LogName(base))
	}
	return nil
}

// Open returns the segments, with their files still closed.
func (d *Dir) Open(s Segments) []*segment.Segment {
	all, o := make([]*segment.Segment, len(s.Bases)), d.SegmentOptions()
	for i, base := range s.Bases {
		o.Suffix = s.Suffix[base]
		if d.readOnly && o.AbortedSum != nil { // a segment outlives the refresh that has listed it, and must not keep d in memory
			entries, crc := d.AbortedSum(base)
			o.AbortedSum = func(int64) (int64, uint32) { return entries, crc }
		}
		all[i] = segment.Open(d.Path, base, o)
		if log := s.Logs[base]; log != nil {
			// If a gap follows the segment, do not pass the next base offset, because trimming the
			// preallocated space would then look like data loss.
			var next int64
			if i+1 < len(all) && !d.precedesGap(i) {
				next = s.Bases[i+1]
			}
			all[i].Hooks().Listed(log, next)
		}
		if listed, ok := d.Manifest().At(base); ok && !d.readOnly { // see ShowLosses for a reader
			all[i].Hooks().Expect(listed.Size, listed.End)
		}
	}
	return all
}

// OpenOne is like Open for segment i.
func (d *Dir) OpenOne(s Segments, i int) *segment.Segment {
	return d.Open(Segments{Bases: s.Bases[i : i+1], Suffix: s.Suffix})[0]
}

func (d *Dir) precedesGap(i int) bool {
	return i < len(d.sealed) && d.sealed[i].End < d.sealed[i].Next && !d.IsMissing(d.sealed[i].End)
}

// hasOrphan reports whether an index without a log file has a base offset in [from, to).
func (s *Segments) hasOrphan(from, to int64) bool {
	return slices.ContainsFunc(s.Orphans, func(f layout.File) bool { return from <= f.Base && f.Base < to })
}

// Verdict says which files of a directory to keep, rename and remove. As in Kafka's LogLoader.java,
// crash leftovers are judged as a set, never file by file.
type Verdict struct {
	Remove []layout.File // leftovers, and the files that a swap replaces
	rename []layout.File // swap files of a committed swap
	keep   []layout.File // live files that stay
}

// decide classifies the files of a listing. The function `covered` returns the offset range [from,
// to) of the given .swap logs.
//
// A .cleaned file is never treated as complete. The renames from .cleaned to .swap start with the
// last segment, so a remaining .cleaned file means that they did not finish, and any .swap file at or
// above its base offset belongs to the same unfinished swap. All other .swap files are complete, and
// replace the segments in their offset range.
func decide(found Listing, covered func(swap []layout.File) (from, to int64, err error)) (Verdict, error) {
	v := Verdict{Remove: slices.Concat(found.deleted, found.Cleaned, found.temp)}
	unfinished := int64(-1)
	for _, f := range found.Cleaned {
		if unfinished < 0 || f.Base < unfinished {
			unfinished = f.Base
		}
	}
	for _, f := range found.Swap {
		if unfinished >= 0 && f.Base >= unfinished {
			v.Remove = append(v.Remove, f)
		} else {
			v.rename = append(v.rename, f)
		}
	}
	var from, to int64
	if slices.ContainsFunc(v.rename, isLog) {
		var err error
		if from, to, err = covered(v.rename); err != nil {
			return v, err
		}
	}
	if from == to {
		v.keep = found.Live
		return v, nil
	}
	for _, f := range found.Live {
		if f.Base >= from && f.Base < to {
			v.Remove = append(v.Remove, f)
		} else {
			v.keep = append(v.keep, f)
		}
	}
	return v, nil
}

func isLog(f layout.File) bool { return f.Kind == layout.Log }

// covered returns the offset range of the swap logs. An empty swap log still replaces the segment at
// its base offset.
func (d *Dir) covered(swap []layout.File) (from, to int64, err error) {
	from, to = int64(1<<63-1), 0
	for _, f := range swap {
		if !isLog(f) {
			continue
		}
		o := d.SegmentOptions()
		o.ReadOnly, o.Suffix = true, layout.SwapSuffix
		next, err := endOf(segment.Open(d.Path, f.Base, o))
		if err != nil {
			return 0, 0, err
		}
		from, to = min(from, f.Base), max(to, next, f.Base+1)
	}
	return from, to, nil
}

// endOf returns the last offset of a segment + 1. It reads only the batch headers.
func endOf(s *segment.Segment) (int64, error) {
	defer s.Retire()
	if err := s.Acquire(); err != nil {
		return 0, err
	}
	defer s.Release()
	var c segment.Scanner
	c.Reset(s, 0, s.View().Size)
	next := s.Base()
	for h, err := range c.All() {
		if err != nil {
			return 0, err
		}
		next = h.LastOffset + 1
	}
	return next, nil
}

// CleanUpAfterCrash applies the verdict and returns the segments that remain.
func (d *Dir) CleanUpAfterCrash() (Segments, error) {
	v, err := d.Plan()
	if err != nil {
		return Segments{}, err
	}
	if d.checked && d.listed != nil && slices.ContainsFunc(d.listed.all, func(e fs.DirEntry) bool { return e.Name() == layout.RemovingName }) {
		d.EndRemoval()
		d.listed = nil
	}
	dir := v.Segments()
	for _, f := range orphans(v) {
		// An orphan may be the only sign of a lost segment.
		if !slices.Contains(dir.Orphans, f) || d.checked && !d.IsMissing(f.Base) && d.Findings.LostSegment == 0 {
			v.Remove = append(v.Remove, f)
		}
	}
	// The removals must reach the disk in order: uncommitted .swap files, then other files, then
	// the renames. An uncommitted .swap would look committed without its .cleaned files, and a
	// replaced file would look live without its .swap.
	if len(v.Remove)+len(v.rename) > 0 {
		d.listed = nil
		if err := d.RemoveCleanMarker(); err != nil {
			return Segments{}, err
		}
	}
	if err := d.RemoveFiles(v.Remove, isSwap); err != nil {
		return Segments{}, err
	}
	if err := d.RemoveFiles(v.Remove, func(f layout.File) bool { return !isSwap(f) }); err != nil {
		return Segments{}, err
	}
	return dir, d.putInPlace(v.rename)
}

func isSwap(f layout.File) bool { return f.State == layout.Swap }

// RemoveFiles durably removes the files for which the function `meant` returns true.
func (d *Dir) RemoveFiles(files []layout.File, meant func(layout.File) bool) error {
	removed := len(d.Findings.Removed)
	for _, f := range files {
		if !meant(f) {
			continue
		}
		if err := vfs.RemoveIfExists(d.FS, filepath.Join(d.Path, f.Name)); err != nil {
			return err
		}
		d.Findings.Removed = append(d.Findings.Removed, f.Name)
		d.Findings.JournalMissing = d.Findings.JournalMissing || journal.IsTag(f.Name) // a replay leaves no tag
	}
	if len(d.Findings.Removed) == removed {
		return nil
	}
	return d.FS.SyncDir(d.Path)
}

// ListSegments resolves leftovers without changing any file. Committed swap files are read under
// their .swap names.
func (d *Dir) ListSegments() (Segments, error) {
	v, err := d.Plan()
	return v.Segments(), err
}

// Segments lists the segments that remain once the verdict is applied.
func (v Verdict) Segments() Segments {
	d := Segments{Suffix: map[int64]string{}}
	for _, f := range v.keep {
		if isLog(f) {
			d.Bases = append(d.Bases, f.Base)
		}
	}
	for _, f := range v.rename {
		if isLog(f) {
			d.Bases = append(d.Bases, f.Base)
			d.Suffix[f.Base] = layout.SwapSuffix
		}
	}
	slices.Sort(d.Bases)
	// An index is not an orphan if its log file is among the leftovers, because the segment was being
	// removed.
	for _, f := range orphans(v) {
		if !slices.ContainsFunc(v.Remove, func(gone layout.File) bool { return isLog(gone) && gone.Base == f.Base }) {
			d.Orphans = append(d.Orphans, f)
		}
	}
	return d
}

// orphans returns the index files that have no log file.
func orphans(v Verdict) []layout.File {
	logs := make(map[int64]bool, len(v.keep)/3) // about one file in three is a log
	for _, files := range [][]layout.File{v.keep, v.rename} {
		for _, f := range files {
			if isLog(f) {
				logs[f.Base] = true
			}
		}
	}
	var gone []layout.File
	for _, f := range v.keep {
		switch f.Kind {
		case layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex:
			if !logs[f.Base] {
				gone = append(gone, f)
			}
		}
	}
	return gone
}

// Plan lists the files and decides which to keep, rename and remove. It changes nothing.
func (d *Dir) Plan() (Verdict, error) {
	found, err := d.List()
	if err != nil {
		return Verdict{}, err
	}
	v, err := decide(d.withoutOutdatedSwap(found), d.covered)
	if err != nil {
		return Verdict{}, fmt.Errorf("check files left by a crash: %w", err)
	}
	return v, nil
}
