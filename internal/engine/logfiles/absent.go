package logfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file keeps lost files from being taken for a new log, or for offsets without records.

// AbsenceError returns the error for a partition whose directory at path is absent, and was not deleted.
func AbsenceError(path string) error {
	return fmt.Errorf("its directory is %w; put it back and restart, or give up its records with %s",
		partitionlist.ErrLost, RepairCommand(path))
}

// refuseAbsent returns an error if the log's directory must exist, and does not.
func (d *Dir) refuseAbsent() error {
	if _, err := d.FS.Stat(d.Path); !errors.Is(err, fs.ErrNotExist) {
		return nil // the next step reports any other error
	}
	expected, err := d.isExpected()
	if expected {
		return fmt.Errorf("%w: %w", segment.ErrCorrupt, AbsenceError(d.Path))
	}
	return err
}

// isExpected reports whether the log is a partition that its log directory has had, and has not deleted.
func (d *Dir) isExpected() (bool, error) {
	root := filepath.Dir(d.Path)
	name, err := layout.ParseDir(filepath.Base(d.Path))
	if d.Existed || d.Host != nil || err != nil || !IsLogDirectory(d.FS, root) {
		return d.Existed, nil
	}
	list, err := partitionlist.Read(d.FS, root)
	if err != nil {
		return false, err
	}
	switch listed := list.Get(filepath.Base(d.Path)); {
	case listed.WasDeleted():
		return false, nil
	case listed.State == partitionlist.Lost, listed.Exists() && !d.InBrokersDirectory():
		return true, nil
	}
	// A broker, and a release before 0.5.0, record their partitions only in the checkpoints.
	if exists, _ := d.has("."); exists && d.BrokerState().RecoveryPoint < UnknownOffset {
		return true, nil
	}
	missing, err := checkpoint.MissingOrEmpty(d.FS, root, nil)
	return slices.ContainsFunc(missing, func(p checkpoint.OffsetEntry) bool {
		return p.Topic == name.Topic && p.Partition == name.Partition
	}), err
}

// HasLostAll reports whether a log without segments may have had records. The state must have been read, unless the
// directory is absent.
func (d *Dir) HasLostAll() (bool, error) {
	if d.HasOwnState() { // a log has a state only after its first segment, and only a full truncation removes all
		st := d.State
		// Before 0.11.0, a full disk omitted the entry of such a truncation. An append would have left a note of the durable end.
		truncated := st.Truncations > 0 && st.TruncatedTo <= st.LogStartOffset && d.found.note == nil
		return !d.incomplete && !d.Rewinds().IsEmptying() && (st.Clean == nil && !truncated && !d.isUnused() || st.DurableEnd > st.LogStartOffset), nil
	}
	if has, err := d.has(layout.ManifestName); has || err != nil {
		return has, err
	}
	return d.isExpected()
}

// isUnused reports whether nothing was ever appended to the log. Since 0.10.0, whose mark is State.TimedAbove, a log
// lists its writer in the manifest and creates the file of its durable end before it appends.
func (d *Dir) isUnused() bool {
	m := d.Manifest()
	return d.recorded && d.State.TimedAbove == d.State.LogStartOffset+1 && len(m.Writers) == 0 && !d.found.exists
}

// ErrEmptied is the error of a reader for a log that has lost all its segments.
var ErrEmptied error = emptiedError{}

type emptiedError struct{}

func (emptiedError) Error() string { return "all its segments are missing, and were not deleted" }
func (emptiedError) Unwrap() []error {
	return []error{segment.ErrCorrupt, partitionlist.ErrLost, fault.ErrNotALog}
}

// IsEmptied is HasLostAll for a reader, beside which a writer may be creating or truncating the log. It is false
// if the directory has a segment, or cannot be read.
func IsEmptied(fsys vfs.FS, path string) bool {
	d := New(fsys, path, true)
	hasNone := func() bool {
		found, err := d.ListSegments()
		return err == nil && len(found.Bases) == 0
	}
	if !hasNone() || d.ReadState() != nil {
		return false
	}
	lost, _ := d.HasLostAll()
	return lost && !d.IsUnfinished() && hasNone() && !(d.HasOwnState() && d.WriterMayHaveCut())
}

// NoSegments returns the error of a reader for a directory with these entries, of which none is a segment.
func NoSegments(fsys vfs.FS, path string, entries []fs.DirEntry) error {
	if IsEmptied(fsys, path) {
		return ErrEmptied
	}
	return NotALog(entries)
}

// ShowLosses makes the reads of a read-only log fail where they would pass the lost offsets in `missing`. It takes
// the result of Open, and adds a segment without files in the place of lost first ones, and after lost last ones. The
// offsets below remoteEnd have a remote copy.
func (d *Dir) ShowLosses(all []*segment.Segment, missing []manifest.Range, remoteEnd int64) []*segment.Segment {
	if d.Thorough { // a backup copies the files, and reports Findings.Missing itself
		return all
	}
	absent := func(base int64) *segment.Segment { return segment.OpenAbsent(d.Path, base, d.SegmentOptions()) }
	for _, lost := range slices.Backward(missing) {
		lost.First = max(lost.First, min(remoteEnd, all[0].Base()))
		if lost.First >= lost.Next {
			continue
		}
		if lost.First < all[0].Base() {
			all = slices.Insert(all, 0, absent(lost.First))
		}
		if lost.Next > all[len(all)-1].Base() {
			all = append(all, absent(lost.Next))
		}
		after := slices.IndexFunc(all, func(s *segment.Segment) bool { return s.Base() > lost.First })
		all[after-1].Hooks().Lacks(lost)
	}
	return all
}

// RepairCommand returns the command line that repairs a partition.
func RepairCommand(path string) string { return fault.RepairCommand(path) }

// RecordRemoval precedes the removal of the segments from `first` up to the offset `start`. If the disk refuses even
// that write, it marks the log instead.
func (d *Dir) RecordRemoval(first, start int64) error {
	return d.recordRemoval(start, []string{layout.TimeIndexName(first), layout.OffsetIndexName(first)})
}

func (d *Dir) recordRemoval(start int64, spare []string) error {
	if err := d.RecordStart(start); !vfs.IsNoSpace(err) {
		return err
	}
	d.markRemoval(spare)
	return nil
}

// markRemoval creates the mark. If even an empty file needs space, it renames and empties the first that exists of
// `spare`, which are files that are about to be removed. After an error the removal must go on, or the disk would stay full.
func (d *Dir) markRemoval(spare []string) {
	mark := filepath.Join(d.Path, layout.RemovingName)
	renamed := func(name string) bool { return d.FS.Rename(filepath.Join(d.Path, name), mark) == nil }
	if vfs.MakeEmpty(d.FS, mark) != nil && !slices.ContainsFunc(spare, renamed) {
		return
	}
	_ = d.FS.SyncDir(d.Path)
	if f, err := d.FS.OpenFile(mark, os.O_WRONLY, 0); err == nil {
		_ = errors.Join(f.Truncate(0), f.Close())
	}
}

// EndRemoval removes the mark of RecordRemoval, if the manifest can be written by now. Otherwise the next open does.
func (d *Dir) EndRemoval() {
	if marked, _ := d.has(layout.RemovingName); marked && d.RecordStart(0) == nil {
		_ = vfs.RemoveIfExists(d.FS, filepath.Join(d.Path, layout.RemovingName))
		_ = d.FS.SyncDir(d.Path)
	}
}

// noticeRemoval raises the start to the first segment, if the log has the mark of RecordRemoval.
func (d *Dir) noticeRemoval(s Segments) error {
	if len(s.Bases) == 0 || s.Bases[0] <= d.State.LogStartOffset || s.Ends != nil {
		return nil
	}
	marked, err := d.has(layout.RemovingName)
	if marked {
		d.State.LogStartOffset = s.Bases[0]
		d.manifest.Note(false, manifest.Start(s.Bases[0], d.State.Offloaded))
	}
	return err
}
