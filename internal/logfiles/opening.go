package logfiles

import (
	"errors"
	"io/fs"

	"github.com/seglog/seglog/internal/checkpoint"
)

// Survey reads the state, and returns the valid segments under their current file names. It changes
// nothing. A reader passes the base offsets that it has seen before.
func (d *Dir) Survey(known ...int64) (found Segments, err error) {
	if d.readOnly {
		err = d.checkExists()
	} else {
		err = d.cacheListing()
	}
	if err == nil {
		err = d.ReadState()
	}
	if err == nil && d.readOnly {
		found, err = d.surveyReadOnly(known)
	} else if err == nil {
		found, err = d.ListSegments()
	}
	if err != nil {
		return found, err
	}
	return d.withoutBegun(found)
}

// surveyReadOnly lists the segments for a reader that has read the state.
func (d *Dir) surveyReadOnly(known []int64) (Segments, error) {
	found, err := d.Find(known, false)
	if err != nil {
		return Segments{}, err
	}
	if len(found.Bases) > 0 && found.Bases[0] > d.State.LogStartOffset { // the start may have moved since
		later := New(d.FS, d.Path, true)
		later.Host = d.Host
		if err := later.ReadState(); err != nil {
			return Segments{}, err
		}
		d.State.LogStartOffset = max(d.State.LogStartOffset, later.State.LogStartOffset)
	}
	_, err = d.findMissing(&found.Segments)
	return found.Segments, err
}

// checkExists is what a reader does in place of Claim.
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

// cacheListing reads the directory once for the whole open. With thousands of segments each
// reading takes milliseconds.
func (d *Dir) cacheListing() error {
	entries, err := d.FS.ReadDir(d.Path)
	if err == nil {
		d.listed = &dirEntries{all: entries}
	}
	return err
}

// Prepare removes the clean shutdown markers and crash leftovers, then calls open to make the log
// writable. open gets the entries of the directory, or nil if they have changed.
//
// During Prepare, state changes may stay in memory: on a full disk, and for a cleanly closed log
// that may only be read. Call BeforeWrite before writing to the log.
func (d *Dir) Prepare(found Segments, open func(entries []fs.DirEntry) error) error {
	defer func() { d.mode, d.listed = writeNow, nil }()
	if d.mode = deferWrite; d.Foreign() {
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

func (d *Dir) cleanUp(found Segments) error {
	err := d.RemoveCleanMarker()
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

// BeforeWrite writes a state that Prepare has left in memory. Usually it costs nothing.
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

// Unwritten reports whether the state files are still as our last writer left them.
func (d *Dir) Unwritten() bool { return !d.Foreign() && d.pending.Load() }

// Adopt gives a reader the state of a later Survey.
func (d *Dir) Adopt(later *Dir) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.State, d.lastWriter = later.State, later.lastWriter
}

// AcceptGapsBelow notes that gaps below offset are no loss. The next ChangeState saves that.
func (d *Dir) AcceptGapsBelow(offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.State.KnownGaps = max(d.State.KnownGaps, offset)
}
