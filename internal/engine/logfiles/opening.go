package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

// Survey reads the state, returns the valid segments under their current file names, and calls Check. It
// changes nothing that ReadState does not.
func (d *Dir) Survey() (found Segments, err error) {
	if d.readOnly {
		err = d.ReadAsReader()
	} else {
		err = d.ReadState()
	}
	if err != nil {
		return found, err
	}
	return d.Resurvey()
}

// ReadAsReader is the first step of a reader's Survey. If the log has an incomplete new end, it replaces d.FS with a
// view of the result, through which the segments must be opened.
func (d *Dir) ReadAsReader() error {
	if err := d.checkExists(); err != nil {
		return err
	}
	d.TopicID()
	if err := d.ReadState(); err != nil {
		return err
	}
	return d.viewIncomplete()
}

// Resurvey is like Survey, but keeps the state and the manifest that are in memory. A reader passes the base
// offsets that it has seen before.
func (d *Dir) Resurvey(known ...int64) (found Segments, err error) {
	if d.readOnly {
		found, err = d.surveyReadOnly(known)
	} else {
		stats := d.statListed()
		if err = d.cacheListing(); err == nil {
			found, err = d.ListSegments()
		}
		found.stats = stats()
	}
	if err == nil {
		found, err = d.withoutBegun(d.withoutExtra(found))
		d.Findings.Extra = found.Extra
	}
	if err == nil {
		err = d.Check(found)
	}
	found.stats = nil // the caller may change files
	return found, err
}

// surveyReadOnly lists the segments for a reader that has read the state.
func (d *Dir) surveyReadOnly(known []int64) (Segments, error) {
	found, err := d.Find(known, false)
	if err != nil {
		return Segments{}, err
	}
	d.Findings.JournalMissing = d.JournalMissing(found.Entries)
	return found.Segments, nil
}

// InDoubt reports whether Check has found a loss.
func (d *Dir) InDoubt() bool {
	f := &d.Findings
	return len(f.Missing)+len(f.Replaced) > 0 || f.LostSegment > 0
}

// Changed reports whether a writer has recorded a removal since a reader has read the state. If so, it takes
// the new log start offset, and drops the findings of Check that the removal may explain.
func (d *Dir) Changed() bool {
	later := New(d.FS, d.Path, true)
	later.Host = d.Host
	if later.ReadState() != nil || later.asRead == d.asRead {
		return false
	}
	if later.State.Truncations == d.State.Truncations {
		d.State.LogStartOffset = later.State.LogStartOffset
	}
	f, missing := &d.Findings, d.Findings.Missing
	f.Missing, f.Replaced, f.LostSegment = nil, nil, 0
	for _, r := range missing {
		r.First = max(r.First, later.State.LogStartOffset)
		lost, _ := later.Manifest().Explain(d.Manifest().Now(), r)
		f.Missing = append(f.Missing, lost...)
	}
	return true
}

// WriterMayHaveCut is MayHaveBeenCut, if the log has a running writer.
func (d *Dir) WriterMayHaveCut() bool { return d.LockedElsewhere() && d.MayHaveBeenCut() }

// MayHaveBeenCut reports whether a writer may have removed records that the state, as a reader has read it, requires.
// Call it after the records were found absent. A seglog log records a removal before it changes a file, so its
// unchanged state rules that out. A broker and a standby keep no such record.
func (d *Dir) MayHaveBeenCut() bool {
	if p, ok := d.FS.(*Pinned); ok { // the state may be newer than the pinned files
		return p.before == nil || p.before.asRead != d.asRead || p.before.State.DurableEnd != d.State.DurableEnd || p.before.MayHaveBeenCut()
	}
	later := New(d.FS, d.Path, true)
	later.Host = d.Host
	return !d.recorded || d.Rewinds().IsEmptying() || later.ReadState() != nil || later.asRead != d.asRead ||
		later.State.TruncatedTo != d.State.TruncatedTo || later.State.DurableEnd < d.State.DurableEnd
}

// checkExists verifies that the directory exists. A reader calls it instead of Claim.
func (d *Dir) checkExists() error {
	fi, err := d.FS.Stat(d.Path)
	if err != nil {
		return err
	}
	if !fi.IsDir() {
		return &fs.PathError{Op: "open", Path: d.Path, Err: errors.New("not a directory")}
	}
	return d.noteLockFile()
}

// cacheListing lists the directory once and caches the result until the log is open, because each
// listing takes milliseconds if there are thousands of segments.
func (d *Dir) cacheListing() error {
	entries, err := d.FS.ReadDir(d.Path)
	if err == nil {
		d.listed = &dirEntries{all: entries}
	}
	return err
}

// Prepare removes the clean shutdown markers and crash leftovers, and then calls the function `open`
// to make the log writable. `open` receives the directory's entries, or nil if the directory has
// changed since it was listed.
//
// During Prepare, a state change may be kept in memory only. That happens if the disk is full, or if
// the log was closed cleanly, because the caller might only read it. Call BeforeWrite before writing
// to the log.
func (d *Dir) Prepare(found Segments, open func(entries []fs.DirEntry) error) error {
	defer func() { d.mode, d.listed = writeNow, nil }()
	d.mode = deferWrite
	if d.Foreign() {
		d.mode = allowFullDisk
	}
	if err := d.cleanUp(found); err != nil {
		return err
	}
	var entries []fs.DirEntry
	if d.listed != nil {
		entries, d.listed = d.listed.all, nil
	}
	if err := open(entries); err != nil {
		return err
	}
	return d.markNoBrokerSince()
}

// SyncCreation makes the directory of a log without segments durable. Call it before the first segment is created,
// because a later open takes a log with a segment for an existing one.
func (d *Dir) SyncCreation() error {
	if d.Host != nil {
		return d.FS.SyncDir(filepath.Dir(d.Path))
	}
	return vfs.SyncParents(d.FS, d.Path)
}

func (d *Dir) cleanUp(found Segments) error {
	err := errors.Join(d.RemoveCleanMarker(), d.RemoveVoidEnd())
	if err == nil && d.HasOwnState() {
		err = d.ChangeState(func(st *checkpoint.State) { st.Clean = nil })
	}
	if err == nil {
		_, err = d.CleanUpAfterCrash()
	}
	if err != nil {
		return err
	}
	return d.RemoveBegun(found)
}

// BeforeWrite writes the state files if Prepare deferred writing them. Usually there is nothing to
// write.
func (d *Dir) BeforeWrite() error {
	if !d.pending.Load() {
		return nil
	}
	return d.finishOpening()
}

func (d *Dir) finishOpening() error {
	if err := d.ChangeState(func(*checkpoint.State) {}); err != nil {
		return err
	}
	return d.markNoBrokerSince()
}

// Unwritten reports whether seglog was the last writer and this open has so far deferred writing the
// state files.
func (d *Dir) Unwritten() bool { return !d.Foreign() && d.pending.Load() }

// Adopt refreshes the state of a read-only Dir. It copies the state from the argument, a Dir on which
// Survey was called more recently.
func (d *Dir) Adopt(later *Dir) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastWriter = later.lastWriter
	d.manifest.Adopt(&later.manifest)
	d.topicID.Store(later.topicID.Load())
	d.setState(later.State)
}

// AcceptGapsBelow records that gaps below offset are not data loss. The next ChangeState persists
// this.
func (d *Dir) AcceptGapsBelow(offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.State
	next.KnownGaps = max(next.KnownGaps, offset)
	d.setState(next)
}
