package logfiles

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/files/manifest"
)

// This file compares the files of a log with its manifest.

// Check compares the segments with the manifest, and sets Findings.Missing, Findings.Replaced and
// Findings.LostSegment. It changes no file. If the log has no valid manifest, Check rebuilds one in memory.
func (d *Dir) Check(s Segments) (err error) {
	if swap := d.Manifest().Swap; len(swap) > 0 {
		size, err := d.sizeOf(s, swap[0].Base)
		d.manifest.Note(false, manifest.Swapped(err == nil && size == swap[0].Size))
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
	return nil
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
// that are another version than the listed one. Unless `all` is true, it reads only segments that precede a lost one.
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
		if found.Next > d.State.LogStartOffset && (all || was.Next > 0 && was.Next < found.Next || s.hasOrphan(found.Base, found.Next)) {
			var other bool
			if found, other, err = d.measureOne(s, i, was); err != nil {
				return nil, nil, err
			} else if other {
				replaced = append(replaced, found.Base)
			}
		}
		sealed = append(sealed, found)
	}
	return sealed, replaced, nil
}

// measureOne finds where segment i ends. It reads the file only if its size differs from that of the entry `was`,
// which is zero for a segment that is not listed. Damage at the end counts as batches, because readers report it.
func (d *Dir) measureOne(s Segments, i int, was manifest.Segment) (found manifest.Segment, replaced bool, err error) {
	found = manifest.Segment{Base: s.Bases[i], End: min(was.End, s.Bases[i+1]), Next: s.Bases[i+1]}
	found.Size, err = d.sizeOf(s, found.Base)
	if end, known := s.Ends[found.Base]; known {
		found.End = end
		return found, false, err
	} else if err != nil || was.Next > 0 && was.Size == found.Size {
		return found, false, err
	}
	seg := d.look(s, i)
	tail, err := seg.BoundTail(min(cmp.Or(was.Next, found.Next), found.Next))
	found.End = min(seg.NextOffset(), found.Next)
	replaced = was.Next > 0 && was.Size != manifest.AnySize && was.Size != tail.Bytes && found.End >= was.End && tail.Damage == nil
	return found, replaced, errors.Join(err, seg.Retire())
}

func (d *Dir) sizeOf(s Segments, base int64) (_ int64, err error) {
	if size, known := s.sizes[base]; known && s.Suffix[base] == "" {
		return size, nil
	}
	info := s.Logs[base]
	if info == nil {
		if info, err = d.statLog(base, s.Suffix[base]); err != nil {
			return 0, err
		}
	}
	return info.Size(), nil
}

// statListed starts to stat the listed segments of a large log, which takes as long as listing its directory. The
// result waits for the sizes of those that exist.
func (d *Dir) statListed() (wait func() map[int64]int64) {
	const large = 256
	listed, sizes := d.Manifest().Segments, map[int64]int64{}
	var done sync.WaitGroup
	if len(listed) >= large {
		done.Go(func() {
			for _, s := range listed {
				if info, err := d.statLog(s.Base, ""); err == nil {
					sizes[s.Base] = info.Size()
				}
			}
		})
	}
	return func() map[int64]int64 {
		done.Wait()
		return sizes
	}
}
