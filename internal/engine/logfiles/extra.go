package logfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
)

// This file finds the segments that the log has removed, or never had. A second pass of rsync without --delete leaves
// them. A segment is extra only if the log has recorded what has its offsets instead, and that file is as recorded.

// ErrExtra is the cause of the error for a segment in Segments.Extra.
var ErrExtra = errors.New("the log has removed this segment, or never had it; an earlier copy into this directory may have left it")

// RefuseExtra returns an error if the directory has extra segments.
func (d *Dir) RefuseExtra(s Segments) error {
	if len(s.Extra) == 0 {
		return nil
	}
	return fmt.Errorf("%w; set all such segments aside with %s", ExtraError(s.Extra[0]), RepairCommand(d.Path))
}

// ExtraError returns the error for one extra segment. It matches segment.ErrCorrupt.
func ExtraError(base int64) error { return extraError(base) }

type extraError int64

func (e extraError) Error() string   { return layout.LogName(int64(e)) + ": " + ErrExtra.Error() }
func (e extraError) Unwrap() []error { return []error{ErrExtra, segment.ErrCorrupt} }

// withoutExtra moves the extra segments from s.Bases to s.Extra. It keeps a segment if a file cannot be read, which
// the caller finds when it reads that file.
func (d *Dir) withoutExtra(s Segments) Segments {
	if !d.recorded || d.Foreign() || len(s.Bases) < 2 {
		return s
	}
	extra, doubtful, empty := d.withinListed(s)
	extra = append(extra, d.withinLast(s)...)
	if later := d.afterClose(s); len(extra) > 0 || len(later) > 0 && d.predatesClose(s, later) {
		extra = slices.Concat(extra, doubtful, later)
	}
	extra = slices.Concat(extra, empty, d.predatingNote(s))
	// The files must exist after the manifest was read, and no writer may have changed the log meanwhile.
	if len(extra) == 0 || d.readOnly && !d.Still && (d.LockedElsewhere() || d.hasNewerState()) {
		return s
	}
	slices.Sort(extra)
	for _, base := range slices.Compact(extra) {
		info, err := d.statLog(base, "")
		if err != nil || s.Suffix[base] != "" {
			continue
		}
		if info.Size() == 0 { // a failed roll leaves the same
			s.Begun = append(s.Begun, base)
		} else {
			s.Extra = append(s.Extra, base)
		}
		s.Bases = slices.DeleteFunc(slices.Clone(s.Bases), func(b int64) bool { return b == base })
	}
	return s
}

// withinListed returns the segments that begin inside a listed one, or in the gap that a compaction has left after
// it. Those in `doubtful` may also be sources of the last swap that a crash has kept from being removed. Those
// in `empty` are no evidence against other segments, because a failed roll leaves them too.
func (d *Dir) withinListed(s Segments) (extra, doubtful, empty []int64) {
	m := d.Manifest()
	listed := m.Segments
	for _, base := range s.Bases {
		for len(listed) > 0 && listed[0].Next <= base {
			listed = listed[1:]
		}
		if len(listed) == 0 {
			break
		}
		holder, offset := listed[0], manifest.Range{First: base, Next: base + 1}
		if base <= holder.Base || slices.ContainsFunc(m.Swap, func(s manifest.Segment) bool { return s.Base == base }) {
			continue
		}
		if _, followed := slices.BinarySearch(s.Bases, holder.Next); !followed { // it may have the next one's records
			continue
		}
		if same, _ := d.exists(s, holder); !same {
			continue
		}
		switch {
		case base < holder.End:
			if d.hasBytes(s, base) {
				extra = append(extra, base)
			} else {
				empty = append(empty, base)
			}
		case base >= d.State.FirstDirty && !m.OnlySwapped(offset): // it may be a lost segment that was put back
		case d.mayBeSwapping(base) || !d.hasBytes(s, base):
			doubtful = append(doubtful, base)
		default:
			extra = append(extra, base)
		}
	}
	return extra, doubtful, empty
}

// mayBeSwapping reports whether the last rewrite has changed an offset, and no clean close has followed. Recovery
// keeps the sources of a swap that lie after its last batch, and lists them again only afterwards.
func (d *Dir) mayBeSwapping(offset int64) bool {
	m := d.Manifest()
	if d.State.Clean != nil && d.State.Manifest == m.Number {
		return false
	}
	rewritten := m.Ranges(manifest.Rewritten)
	return len(rewritten) == 0 || rewritten[len(rewritten)-1].First <= offset && offset < rewritten[len(rewritten)-1].Next
}

// withinLast returns the segments that begin inside the last one, as a clean close or the durable end describes it.
func (d *Dir) withinLast(s Segments) (extra []int64) {
	var last manifest.Range
	if clean := d.State.Clean; clean != nil {
		last = manifest.Range{First: clean.Segment, Next: clean.EndOffset}
	} else if d.found.note != nil {
		last = manifest.Range{First: d.found.note.Segment, Next: d.found.note.End}
	}
	i, found := slices.BinarySearch(s.Bases, last.First)
	if !found || last.First < d.Manifest().End() {
		return nil
	}
	for _, base := range s.Bases[i+1:] {
		if base < last.Next && d.hasBytes(s, base) {
			extra = append(extra, base)
		}
	}
	if len(extra) == 0 {
		return nil
	}
	if end, err := d.EndOf(s, i); err != nil || end < last.Next {
		return nil
	}
	return extra
}

// afterClose returns the segments after the one with which the log was closed, if that still has its size.
func (d *Dir) afterClose(s Segments) []int64 {
	clean := d.State.Clean
	if clean == nil || clean.Segment < d.Manifest().End() || d.State.SegmentFiles { // a segment.File updates no state
		return nil
	}
	i, found := slices.BinarySearch(s.Bases, clean.Segment)
	if !found || i == len(s.Bases)-1 {
		return nil
	}
	if info, err := d.infoOf(s, clean.Segment); err != nil || info.Size() != clean.Size {
		return nil
	}
	return s.Bases[i+1:]
}

// predatesClose reports whether the segments in `later` cannot continue the closed log. They do continue it if the
// state is an older version, or if a broker has had the log in another directory. Then they were written after the
// segment that was the last one. A copy may have lost those times, but a broker also saves a snapshot at each roll,
// rolls at the log end, and removes the note of the durable end.
func (d *Dir) predatesClose(s Segments, later []int64) bool {
	afterGap := later[0] > d.State.Clean.EndOffset
	if has, err := d.has(layout.SnapshotName(later[len(later)-1])); (has || err != nil) && !d.noBrokerSince && !d.found.exists && !afterGap {
		return false
	}
	last, err := d.infoOf(s, d.State.Clean.Segment)
	if err != nil {
		return false
	}
	next, err := d.infoOf(s, later[0])
	return err == nil && (next.Size() > 0 || afterGap) && next.ModTime().Before(last.ModTime())
}

// timeSlack covers the file systems and archives that round a file's time down.
const timeSlack = 2 * time.Second

// predatingNote returns the segments that follow the last recorded one in the copy of a log that was not closed, but
// were written before the note of the durable end. A segment that continues the log is written after it.
func (d *Dir) predatingNote(s Segments) (extra []int64) {
	if !d.IsCopyOfOpenLog() || d.NotedByFile() {
		return nil
	}
	note := d.found.note
	i, found := slices.BinarySearch(s.Bases, max(note.Segment, d.Manifest().End()))
	if !found {
		return nil
	}
	last, err := d.infoOf(s, s.Bases[i])
	if err != nil {
		return nil
	}
	for _, base := range s.Bases[i+1:] {
		info, err := d.infoOf(s, base)
		if err != nil || !info.ModTime().Before(last.ModTime()) || info.ModTime().Add(timeSlack).UnixNano() >= note.Time {
			return extra
		}
		if info.Size() == 0 && len(extra) == 0 { // the file may have been prepared long before its roll
			if end, err := d.EndOf(s, i); err != nil || end == base {
				continue
			}
		}
		extra = append(extra, base)
	}
	return extra
}

func (d *Dir) hasBytes(s Segments, base int64) bool {
	info, err := d.infoOf(s, base)
	return err == nil && info.Size() > 0
}

// hasNewerState reports whether the state or the manifest may have changed since they were read.
func (d *Dir) hasNewerState() bool {
	later := New(d.FS, d.Path, true)
	later.Host, later.Ships = d.Host, d.Ships
	return later.ReadState() != nil || later.asRead != d.asRead || later.wasClosed != d.wasClosed || later.State.DurableEnd != d.State.DurableEnd
}

// SetExtraAside renames the files of the extra segments. The first may be the evidence against the others, so it goes
// last. So does each .log file, because an index without one is a sign of a loss.
func (d *Dir) SetExtraAside(s Segments) error {
	for _, base := range slices.Backward(s.Extra) {
		for _, kind := range slices.Backward(SegmentKinds) {
			err := d.PutAside(filepath.Join(d.Path, layout.SegmentFileName(kind, base, layout.Live)))
			if err == nil {
				err = d.FS.SyncDir(d.Path)
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}
