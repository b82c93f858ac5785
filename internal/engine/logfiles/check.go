package logfiles

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file compares the files of a log with its manifest.

// Check compares the segments with the manifest, and sets Findings.Missing, Findings.Replaced and
// Findings.LostSegment. It changes no file. If the log has no valid manifest, Check rebuilds one in memory.
func (d *Dir) Check(s Segments) (err error) {
	announced := d.Manifest().Swap
	if err := d.settleSwaps(s); err != nil {
		return err
	}
	if err := d.noticeBroker(s); err != nil {
		return err
	}
	if err := d.noticeRemoval(s); err != nil {
		return err
	}
	f := &d.Findings
	durable, every := s, d.Thorough || s.Ends != nil
	if !every && !d.Foreign() { // recovery checks the later segments
		durable.Bases = s.Bases[:countUpTo(s.Bases, d.GapsBelow)]
	}
	d.sealed, f.Replaced, err = d.measure(durable, nil, every || !d.readOnly)
	if err == nil && !d.recorded {
		f.Replaced, err = nil, d.rebuild(s)
	}
	f.Missing, f.LostSegment, d.checked = nil, 0, err == nil
	if err != nil || len(s.Bases) == 0 {
		return err
	}
	m, clean := d.Manifest(), d.State.Clean
	f.Missing, _ = m.Explain(m.Now(), manifest.Range{Next: s.Bases[0]})
	for _, s := range d.sealed {
		f.Missing = append(f.Missing, d.Unexplained(m.Now(), manifest.Range{First: s.End, Next: s.Next})...)
	}
	end := m.End()
	if point := d.State.RecoveryPoint; point < UnknownOffset && s.hasOrphan(point, point+1) { // its entry is lost too
		end = max(end, point)
	}
	if end > s.Bases[len(s.Bases)-1] && (clean == nil || clean.Segment != end || clean.Size > 0) {
		f.LostSegment = end
	}
	replaced, err := d.isLastReplaced(s)
	if replaced {
		f.Replaced = append(f.Replaced, clean.Segment)
	}
	if pinned, ok := d.FS.(*Pinned); ok { // the manifest may be newer than the pinned files
		f.Replaced = slices.DeleteFunc(f.Replaced, pinned.Left)
	}
	if len(announced) > 0 && d.readOnly && !d.Still && d.LockedElsewhere() { // the swap may have happened after settleSwaps
		for _, s := range announced {
			f.Missing = manifest.Without(f.Missing, manifest.Range{First: s.Base, Next: s.Next})
			f.Replaced = slices.DeleteFunc(f.Replaced, func(base int64) bool { return s.Base <= base && base < s.Next })
		}
	}
	return err
}

// settleSwaps lists each announced segment that has taken its place, and forgets the others.
func (d *Dir) settleSwaps(s Segments) error {
	announced := d.Manifest().Swap
	if len(announced) == 0 {
		return nil
	}
	edits := []manifest.Edit{manifest.Swapped(false)}
	for _, entry := range announced {
		swapped, err := d.exists(s, entry)
		if err == nil && swapped && entry.Next > d.Manifest().End() { // the last segment is never listed
			swapped = len(s.Bases) > 0 && s.Bases[len(s.Bases)-1] >= entry.Next
		}
		if err != nil {
			return err
		} else if swapped {
			edits = append(edits, manifest.List(entry))
		}
	}
	d.manifest.Note(false, edits...)
	if d.recorded {
		d.GapsBelow = max(d.GapsBelow, d.Manifest().End())
	}
	return nil
}

// ReplacedOffsets returns the offsets of the segments in Findings.Replaced.
func (d *Dir) ReplacedOffsets() (all []manifest.Range) {
	for _, base := range d.Findings.Replaced {
		all = append(all, d.RecordedOffsets(base))
	}
	return all
}

// RecordedOffsets returns the offsets that the log has recorded for a listed segment, or for the last one.
func (d *Dir) RecordedOffsets(base int64) manifest.Range {
	if listed, ok := d.Manifest().At(base); ok {
		return manifest.Range{First: base, Next: listed.Next}
	}
	return manifest.Range{First: base, Next: d.State.DurableEnd}
}

// Unexplained returns the lost parts of a hole between two segments. Unless d.Thorough is set, it ignores a
// hole above the recovery point, which a power cut can leave, and at which recovery ends the log.
func (d *Dir) Unexplained(since manifest.Point, hole manifest.Range) []manifest.Range {
	if hole.First >= hole.Next || !d.Foreign() && !d.Thorough && hole.Next > d.GapsBelow {
		return nil
	}
	lost, _ := d.Manifest().Explain(since, hole)
	return lost
}

// HasManifest reports whether the manifest describes the log. After Check it always does.
func (d *Dir) HasManifest() bool { return d.recorded }

// StoredID is manifest.File.StoredID.
func (d *Dir) StoredID() int64 { return d.manifest.StoredID() }

// NoteMissing adds an offset range to Findings.Missing.
func (d *Dir) NoteMissing(r manifest.Range) {
	at, found := slices.BinarySearchFunc(d.Findings.Missing, r.First, func(m manifest.Range, first int64) int { return cmp.Compare(m.First, first) })
	if !found {
		d.Findings.Missing = slices.Insert(d.Findings.Missing, at, r)
	}
}

// IsMissing reports whether an offset is in Findings.Missing.
func (d *Dir) IsMissing(offset int64) bool {
	return slices.ContainsFunc(d.Findings.Missing, func(r manifest.Range) bool { return r.First <= offset && offset < r.Next })
}

// measure appends to `sealed` the further segments of s but the last. It also returns the base offsets of those
// that are another version than the listed one. Unless `all` is true, it finds the end only of listed
// segments, and of those that precede a lost one.
func (d *Dir) measure(s Segments, sealed []manifest.Segment, all bool) (_ []manifest.Segment, replaced []int64, err error) {
	m := d.Manifest()
	listed := m.Segments
	sealed = slices.Grow(sealed, max(0, len(s.Bases)-len(sealed)))
	for i := len(sealed); i+1 < len(s.Bases); i++ {
		found := manifest.Segment{Base: s.Bases[i], End: s.Bases[i+1], Next: s.Bases[i+1], Size: manifest.AnySize}
		for len(listed) > 0 && listed[0].Base < found.Base {
			listed = listed[1:]
		}
		var was manifest.Segment
		if len(listed) > 0 && listed[0].Base == found.Base {
			was = listed[0]
		}
		var other bool
		switch {
		case found.Next <= d.State.LogStartOffset:
		case all || was.Next > 0 && was.Next < found.Next || s.hasOrphan(found.Base, found.Next) || d.State.HasLost(found.Base, found.Next):
			if found, other, err = d.measureOne(s, i, was); err != nil {
				return nil, nil, err
			}
		case d.recorded && was.Next > 0:
			// A writer may be removing the file. A read reports any other error.
			if measured, differs, err := d.measureOne(s, i, was); err == nil {
				found, other = measured, differs
			}
		}
		if other {
			replaced = append(replaced, found.Base)
		}
		sealed = append(sealed, found)
	}
	return sealed, replaced, nil
}

// measureOne describes segment i, and reports whether it is another version than its entry `was`, which is zero for
// a segment that is not listed.
func (d *Dir) measureOne(s Segments, i int, was manifest.Segment) (found manifest.Segment, replaced bool, err error) {
	file, err := d.statOf(s, s.Bases[i])
	if err != nil {
		return found, false, err
	}
	found = manifest.Segment{Base: s.Bases[i], Next: s.Bases[i+1], Size: file.size, Changed: file.changed}
	if end, known := s.Ends[found.Base]; known {
		found.End = end
		if !d.readOnly {
			found = d.identify(found)
		}
		return found, false, err
	}
	if was.Next == 0 {
		was = manifest.Segment{Next: found.Next, Size: manifest.AnySize}
	}
	same, err := d.matches(s, was, file)
	// A reader cannot complete an entry that has no content, so it would read the segment at every open.
	bySize := d.readOnly && !d.Thorough && !was.Content.Known() && was.Next == found.Next
	if err == nil && !same && !(bySize && was.Size == file.size) {
		seg := d.look(s, i)
		found, replaced, err = compareWith(was, found, seg)
		if err = errors.Join(err, seg.Retire()); err == nil {
			return found, replaced, nil
		}
	}
	if was.Size != file.size || vfs.IsShortage(err) {
		return found, false, err
	} else if err != nil { // one unreadable file must not keep the others from being read
		found.Changed = 0
	}
	found.End = min(was.End, found.Next)
	found.Content = was.Content
	return found, false, nil
}

// compareWith reads the End and the Content of `found`, and reports whether it is another version than `was`. A
// segment that has only lost its end is not. Neither is a damaged one: its damage counts as batches, because
// readers report it.
func compareWith(was, found manifest.Segment, seg *segment.Segment) (_ manifest.Segment, replaced bool, err error) {
	tail, err := seg.Hooks().BoundTail(min(was.Next, found.Next))
	if err != nil {
		return found, false, err
	}
	found.End = min(seg.NextOffset(), found.Next)
	if tail.Damage == nil {
		found.Content, err = contentOf(seg, seg.NextOffset())
	}
	// No checksum covers a base offset. If damage lowers the last one, only the batch before it shows that.
	if err == nil && was.Size == found.Size && found.End < was.End && found.First == was.First && hasDamagedHeader(seg) {
		found.Content = manifest.Content{}
	}
	bothKnown := was.Content.Known() && found.Content.Known()
	switch {
	case was.Size == manifest.AnySize:
	case was.Size == found.Size && !found.Content.Known():
		found.End = min(was.End, found.Next)
		found.Content = was.Content
		found.Changed = 0
	case tail.Damage != nil:
	case tail.Bytes < was.Size && found.End < was.End:
		replaced = bothKnown && found.First != was.First
	default:
		replaced = tail.Bytes != was.Size || seg.NextOffset() < was.End || bothKnown && found.Content != was.Content
	}
	return found, replaced, err
}

func hasDamagedHeader(seg *segment.Segment) bool {
	if seg.Acquire() != nil {
		return false
	}
	defer seg.Release()
	var c segment.Scanner
	c.Reset(seg, 0, seg.View().Size)
	for _, err := range c.All() {
		if err != nil {
			return errors.Is(err, segment.ErrCorrupt)
		}
	}
	return false
}

// fileStat has the size and the vfs.ChangeTime of a file.
type fileStat struct{ size, changed int64 }

func (d *Dir) statOf(s Segments, base int64) (fileStat, error) {
	if file, known := s.stats[base]; known && s.Suffix[base] == "" {
		return file, nil
	}
	info, err := d.infoOf(s, base)
	if err != nil {
		return fileStat{}, err
	}
	return fileStat{info.Size(), vfs.ChangeTime(info)}, nil
}

func (d *Dir) infoOf(s Segments, base int64) (fs.FileInfo, error) {
	if info := s.Logs[base]; info != nil {
		return info, nil
	}
	return d.statLog(base, s.Suffix[base])
}

// statListed starts to stat the listed segments of a large log, which takes as long as listing its directory. The
// result waits for that.
func (d *Dir) statListed() (wait func() map[int64]fileStat) {
	const large = 256
	var stats map[int64]fileStat
	var done sync.WaitGroup
	if listed := d.Manifest().Segments; len(listed) >= large {
		done.Go(func() {
			stats = make(map[int64]fileStat, len(listed))
			for _, s := range listed {
				if file, err := d.statOf(Segments{}, s.Base); err == nil {
					stats[s.Base] = file
				}
			}
		})
	}
	return func() map[int64]fileStat {
		done.Wait()
		return stats
	}
}
