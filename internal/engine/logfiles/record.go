package logfiles

import (
	"iter"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
)

// This file writes the manifest.

// Manifest returns what the log has recorded. It does not wait for a change that is being written.
func (d *Dir) Manifest() *manifest.Manifest { return d.manifest.Manifest() }

// Record durably records a change, before the caller makes it. The function `edits` gets the current manifest.
// After an error the edits stay in memory, and are written with the next change of the manifest or the state.
func (d *Dir) Record(edits func(*manifest.Manifest) []manifest.Edit) error {
	if err := d.CheckPath(); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.manifest.Note(true, edits(d.Manifest())...)
	return d.manifest.Flush()
}

// RecordChange is Record for one change.
func (d *Dir) RecordChange(kind manifest.Op, from, to int64) error {
	return d.Record(func(m *manifest.Manifest) []manifest.Edit { return []manifest.Edit{m.Change(kind, from, to)} })
}

// RecordEdits is Record for edits that do not depend on the manifest.
func (d *Dir) RecordEdits(edits ...manifest.Edit) error {
	return d.Record(func(*manifest.Manifest) []manifest.Edit { return edits })
}

// RecordStart raises the first local offset without a write of the state files. Unlike with Commit, the edit stays in
// memory after an error, because readers already have that start.
func (d *Dir) RecordStart(offset int64) error {
	return d.Record(func(*manifest.Manifest) []manifest.Edit {
		next := d.State
		next.LogStartOffset = max(next.LogStartOffset, offset)
		d.setState(next)
		return []manifest.Edit{manifest.Start(next.LogStartOffset, next.Offloaded)}
	})
}

// Note records edits that a crash may lose. It does nothing after Unlock.
func (d *Dir) Note(edits ...manifest.Edit) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.unlocked {
		d.manifest.Note(false, edits...)
		_ = d.flushManifest() // the next write repeats it
	}
}

// SaveManifest writes the edits that an error has left in memory.
func (d *Dir) SaveManifest() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.flushManifest()
}

func (d *Dir) flushManifest() error {
	if !d.recorded || !d.manifest.Unwritten() {
		return nil
	} else if err := d.CheckPath(); err != nil {
		return err
	}
	return d.manifest.Flush()
}

// ListSealed lists the segments below the segment `next`, which must have a durable name. The function `from` yields
// the log's segments from an offset on. The segments must be trimmed and synced. A crash may lose the edits: Check then
// reads where these segments end.
func (d *Dir) ListSealed(from func(int64) iter.Seq[*segment.Segment], next int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.incomplete { // a log that has failed after a commit may still have the removed segments
		return nil
	}
	var edits []manifest.Edit
	var last *segment.Segment
	list := func(next int64) {
		if last != nil && last.Base() >= d.Manifest().End() {
			edits = append(edits, d.editsFor(last, next, next)...)
		}
	}
	for s := range from(d.Manifest().End()) {
		if s.Base() >= next {
			break
		}
		list(s.Base())
		last = s
	}
	list(next)
	d.manifest.Note(false, edits...)
	return d.flushManifest()
}

// ListBeforeGap adds the content of a trimmed segment to the entry that a new end has given it. A crash may lose that.
func (d *Dir) ListBeforeGap(s *segment.Segment, e manifest.NewEnd) {
	d.Note(d.editsFor(s, e.End, e.Offset)...)
}

// editsFor returns the edits that list a sealed segment.
func (d *Dir) editsFor(s *segment.Segment, end, next int64) []manifest.Edit {
	entry := manifest.Segment{Base: s.Base(), End: end, Next: next, Size: s.End()}
	return slices.Concat([]manifest.Edit{manifest.List(d.identify(entry))}, d.timesOf(entry), d.sumOf(s))
}

func (d *Dir) timesOf(s manifest.Segment) []manifest.Edit {
	if d.TimesOf == nil {
		return nil
	}
	t, known := d.TimesOf(s.Base, s.End)
	if !known {
		return nil
	}
	t.Next = s.Next
	return []manifest.Edit{manifest.ListTimes(t)}
}

// AbortedSum is for segment.Options.
func (d *Dir) AbortedSum(base int64) (entries int64, crc uint32) {
	sum := d.Manifest().AbortedSumOf(base)
	return sum.Entries, sum.CRC
}

// NoteAbortedSums records the checksums of transaction indexes that are on disk. A crash may lose that.
func (d *Dir) NoteAbortedSums(segments ...*segment.Segment) {
	for _, s := range segments {
		if edits := d.sumOf(s); edits != nil {
			d.Note(edits...)
		}
	}
}

func (d *Dir) sumOf(s *segment.Segment) []manifest.Edit {
	entries, crc, known := s.Hooks().AbortedSum()
	sum := manifest.AbortedSum{Base: s.Base(), Entries: entries, CRC: crc}
	if !known || sum == d.Manifest().AbortedSumOf(sum.Base) {
		return nil
	}
	return []manifest.Edit{manifest.ListAbortedSum(sum)}
}

// NoteTimes records the times of a segment that is listed or offloaded, unless the log has had more truncations than
// when they were read. A crash may lose that.
func (d *Dir) NoteTimes(truncations int64, t manifest.Times) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.Manifest()
	known := slices.Contains(m.TimesWithin(manifest.Range{First: t.First, Next: t.Next}), t)
	if !d.unlocked && !known && m.Truncations == truncations && t.Next <= max(m.End(), m.Start) {
		d.manifest.Note(false, manifest.ListTimes(t))
		_ = d.flushManifest() // the next write repeats it
	}
}

// Relist makes the manifest list the segments of s that end at or below the offset `upper`. The offsets between
// them become recorded gaps, except those in `missing`. The segments below `unchanged` are as Check has found them.
func (d *Dir) Relist(s Segments, unchanged, upper int64, missing []manifest.Range) error {
	known := 0
	for known < len(d.sealed) && known+1 < len(s.Bases) && d.sealed[known].Next <= unchanged && d.sealed[known].Next == s.Bases[known+1] {
		known++
	}
	s.Bases = s.Bases[:max(known+1, countUpTo(s.Bases, upper))]
	sealed, _, err := d.measure(s, d.sealed[:known:known], true)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.Manifest()
	want, same, kept := listing(m.Start, s.Bases[0], sealed, missing), 0, int64(0)
	var edits []manifest.Edit
	for ; same < min(len(want), len(m.Segments)); same++ {
		listed := m.Segments[same]
		listed.Changed = want[same].Changed
		if listed != want[same] {
			break
		} else if listed != m.Segments[same] && listed.Changed != 0 {
			edits = append(edits, manifest.List(listed))
		}
		kept = listed.Next
	}
	if len(edits) < manyTouched {
		edits = nil
	}
	durable := same < len(m.Segments)
	if durable {
		edits = append(edits, manifest.Unlist(kept))
	}
	for _, s := range want[same:] {
		edits, durable = append(edits, manifest.List(s)), durable || s.End < s.Next
	}
	d.manifest.Note(durable, edits...)
	return d.flushManifest()
}

// manyTouched is how many segments must have another change time, as after a copy, before an open records the new
// times. Reading the headers of fewer costs less than the write.
const manyTouched = 16

func countUpTo(bases []int64, offset int64) int {
	n, found := slices.BinarySearch(bases, offset)
	if found {
		n++
	}
	return n
}

// listing returns the entries for the sealed segments of a log whose first segment begins at `first`. Each
// missing range gets an entry of its own.
func listing(start, first int64, sealed []manifest.Segment, missing []manifest.Range) []manifest.Segment {
	all := make([]manifest.Segment, 0, len(sealed)+1)
	for _, s := range withHead(start, first, sealed) {
		for _, r := range missing {
			if r.First < s.End || r.Next > s.Next {
				continue
			}
			if s.Base < r.First {
				before := s
				before.Next = r.First
				all = append(all, before)
			}
			s = manifest.Segment{Base: r.First, End: r.Next, Next: s.Next, Size: manifest.AnySize}
		}
		all = append(all, s)
	}
	return slices.DeleteFunc(all, func(s manifest.Segment) bool { return s.Next <= start })
}

// withHead adds a segment without a file for the offsets from the start to the first segment.
func withHead(start, first int64, sealed []manifest.Segment) []manifest.Segment {
	if first <= start {
		return sealed
	}
	return append([]manifest.Segment{{Base: start, End: start, Next: first, Size: manifest.AnySize}}, sealed...)
}

// Changing durably records that the files with the offsets r are about to change, so that any version is accepted.
// Unless `keeps` is true, they may also lose batches.
func (d *Dir) Changing(kind manifest.Op, r manifest.Range, keeps bool) error {
	return d.Record(func(m *manifest.Manifest) []manifest.Edit {
		edits := []manifest.Edit{m.Change(kind, r.First, r.Next)}
		for _, s := range m.Within(r) {
			s = manifest.Segment{Base: s.Base, End: s.End, Next: s.Next, Size: manifest.AnySize}
			if !keeps {
				s.End = s.Base
			}
			edits = append(edits, manifest.List(s))
		}
		return edits
	})
}

// RecordSwap announces that the .cleaned segments with the given base offsets replace the offsets from
// bases[0] to `next`. After the swap, or after its failure, pass manifest.Swapped to Note.
func (d *Dir) RecordSwap(bases []int64, next int64) error { return d.recordSwapFrom(d, bases, next) }

func (d *Dir) recordSwapFrom(cleaned *Dir, bases []int64, next int64) error {
	s := Segments{Bases: append(slices.Clone(bases), next), Suffix: map[int64]string{}}
	var swap []manifest.Edit
	for i, base := range bases {
		s.Suffix[base] = layout.CleanedSuffix
		found, _, err := cleaned.measureOne(s, i, manifest.Segment{})
		if err != nil {
			return err
		}
		swap = append(swap, manifest.Swap(found))
	}
	return d.Record(func(m *manifest.Manifest) []manifest.Edit {
		return append(swap, m.SwapChange(bases[0], next))
	})
}

// NoteRenamed records the change times of segments that a swap has put in place.
func (d *Dir) NoteRenamed(bases []int64) {
	for _, base := range bases {
		listed, ok := d.Manifest().At(base)
		if file, err := d.statOf(Segments{}, base); ok && err == nil && file.changed != listed.Changed {
			listed.Changed = file.changed
			d.Note(manifest.List(listed))
		}
	}
}
