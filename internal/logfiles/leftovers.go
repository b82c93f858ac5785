package logfiles

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Segments lists the segments of a partition directory, with crash leftovers resolved.
type Segments struct {
	Bases   []int64 // base offsets of the segments, ascending
	Suffix  map[int64]string
	Logs    map[int64]fs.FileInfo // the segments' log files; set only by Find
	Orphans []layout.File         // index files whose log file is missing for no known reason
	Begun   []int64               // the base offsets that withoutBegun removed from Bases
}

// WithoutBegun is like Dir.withoutBegun, but reads the state itself. On an error it keeps all
// segments.
func (s Segments) WithoutBegun(fsys vfs.FS, path string) Segments {
	d := New(fsys, path, true)
	if d.ReadState() == nil {
		if left, err := d.withoutBegun(s); err == nil {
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
		before := d.look(s, i-1)
		_, err := before.BoundTail(0)
		if err := errors.Join(err, before.Retire()); err != nil {
			return s, err
		}
		if before.NextOffset() > base {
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

// EndOf returns the offset after the last batch of segment i whose header can be read.
func (d *Dir) EndOf(s Segments, i int) (end int64, err error) {
	seg := d.look(s, i)
	defer seg.Retire()
	if err := seg.Acquire(); err != nil {
		return 0, err
	}
	defer seg.Release()
	end = seg.Base()
	err = seg.Headers(func(h record.Summary) { end = h.LastOffset + 1 })
	return end, err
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
	var gaps []checkpoint.Gap
	if s.Logs != nil && len(all) > 1 {
		gaps = checkpoint.ReadGaps(d.FS, d.Path)
	}
	for i, base := range s.Bases {
		o.Suffix = s.Suffix[base]
		all[i] = segment.Open(d.Path, base, o)
		if log := s.Logs[base]; log != nil {
			// If a gap follows the segment, do not pass the next base offset, because trimming the
			// preallocated space would then look like data loss.
			var next int64
			if i+1 < len(all) && !slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.To == s.Bases[i+1] }) {
				next = s.Bases[i+1]
			}
			all[i].Listed(log, next)
		}
	}
	return all
}

// neighbours returns the base offsets on either side of offset, which is not itself a base offset.
func (s *Segments) neighbours(offset int64) (below, above int64, between bool) {
	i, _ := slices.BinarySearch(s.Bases, offset)
	if i == 0 || i == len(s.Bases) {
		return 0, 0, false
	}
	return s.Bases[i-1], s.Bases[i], true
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
	var v Verdict
	v.Remove = append(v.Remove, found.deleted...)
	v.Remove = append(v.Remove, found.Cleaned...)
	v.Remove = append(v.Remove, found.temp...)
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
	dir := v.Segments()
	lost, err := d.findMissing(&dir)
	if err != nil {
		return Segments{}, err
	}
	for _, f := range orphans(v) {
		if !slices.Contains(lost, f) {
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
		if err := d.FS.Remove(filepath.Join(d.Path, f.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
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
	if err != nil {
		return Segments{}, err
	}
	dir := v.Segments()
	_, err = d.findMissing(&dir)
	return dir, err
}

// findMissing looks for segments of which only an index file remains. It records their offsets as
// lost, and returns the index files. Offsets below the log start offset or in known gaps do not count
// as lost. findMissing does no I/O unless an index has no log file.
func (d *Dir) findMissing(dir *Segments) (lost []layout.File, err error) {
	d.Findings.Missing = nil
	for _, f := range dir.Orphans {
		below, above, between := dir.neighbours(f.Base)
		if !between || above <= max(d.State.LogStartOffset, d.State.KnownGaps) {
			continue
		}
		o := d.SegmentOptions()
		o.ReadOnly, o.Suffix, o.Open = true, dir.Suffix[below], nil
		end, err := endOf(segment.Open(d.Path, below, o))
		if errors.Is(err, segment.ErrCorrupt) {
			lost = append(lost, f) // the offsets of both segments are unknown
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("check files left by a crash: %w", err)
		}
		if f.Base < end {
			continue // compaction merged this segment into the previous segment
		}
		lost = append(lost, f)
		d.NoteMissing(segment.OffsetRange{First: end, Next: above})
	}
	return lost, nil
}

// NoteMissing adds an offset range to Findings.Missing.
func (d *Dir) NoteMissing(r segment.OffsetRange) {
	at, found := slices.BinarySearchFunc(d.Findings.Missing, r.First, func(m segment.OffsetRange, first int64) int { return cmp.Compare(m.First, first) })
	if !found {
		d.Findings.Missing = slices.Insert(d.Findings.Missing, at, r)
	}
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
	v, err := decide(found, d.covered)
	if err != nil {
		return Verdict{}, fmt.Errorf("check files left by a crash: %w", err)
	}
	return v, nil
}
