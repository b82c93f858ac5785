package logfiles

import (
	"errors"

	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

// This file connects package removal to the manifest and the state.

// Removal returns the steps that move the log's start and its end.
func (d *Dir) Removal() removal.Files {
	return removal.Files{FS: d.FS, Path: d.Path, Dir: d, Slice: SliceBatch}
}

// IsMarked reports whether the log has the marker that a broker removes; see markNoBrokerSince.
func (d *Dir) IsMarked() bool { return d.noBrokerSince }

// Commit durably appends one line to the manifest, and makes the state in memory follow it. After an error nothing has
// changed, unless the error matches vfs.ErrUnknownOutcome.
func (d *Dir) Commit(line removal.Line) error {
	if err := d.CheckPath(); err != nil {
		return err
	}
	untrusted, err := d.commit(line)
	if err == nil && untrusted {
		// The next open might not complete the new end. Recovery can do without, if the state is that of afterwards.
		err = vfs.UnknownOutcome(d.SaveState())
	}
	return err
}

// commit also reports whether a new end was committed while the state on disk does not lead to the manifest.
func (d *Dir) commit(line removal.Line) (untrusted bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before, next := d.Manifest().NewEnd, d.State
	if edits := line(d.Manifest(), next); len(edits) > 0 {
		err = d.manifest.Commit(edits...)
	}
	if err != nil && !errors.Is(err, vfs.ErrUnknownOutcome) {
		return false, err
	}
	m := d.Manifest()
	next.LogStartOffset, next.Offloaded, next.Truncations = m.Start, m.Offloaded, m.Truncations
	if m.NewEnd != before {
		d.incomplete = true
		removal.Follow(&next, m.NewEnd)
		untrusted = next.Manifest == 0 || d.Foreign() && (d.mode != writeNow || d.pending.Load())
	}
	d.setState(next)
	return untrusted, err
}

// Completed writes the state, once all other files have the new end.
func (d *Dir) Completed(change func(*checkpoint.State)) error {
	d.mu.Lock()
	d.incomplete = false
	d.mu.Unlock()
	return d.ChangeState(change)
}

// IsIncomplete reports whether ReadState has found a new end that the files may lack.
func (d *Dir) IsIncomplete() bool { return d.incomplete }

// HasIncompleteEnd reports whether the log at a path has a new end that Lock would complete.
func HasIncompleteEnd(fsys vfs.FS, path string) bool {
	d := New(fsys, absolute(fsys, path), true)
	return d.ReadState() == nil && d.incomplete
}

// complete is removal.Files.Redo for a log that may not be locked yet.
func (d *Dir) complete() error {
	if err := d.lockOwn(); err != nil {
		return err
	}
	defer func(mode writeMode) { d.mode = mode }(d.mode)
	d.mode = allowFullDisk // BeforeWrite then precedes the first append
	return d.Removal().Redo()
}

// viewIncomplete makes a reader that has read the state see the files as they will be. A Pinned has made that choice.
func (d *Dir) viewIncomplete() error {
	if _, pinned := d.FS.(*Pinned); pinned || !d.incomplete {
		return nil
	}
	view, err := d.Removal().View()
	if err == nil {
		d.FS, d.Points.FS = view, view
	}
	return err
}

// EndHasMoved reports whether a writer has committed a new end since a reader has read the state. The reader may then
// have seen the files half changed.
func (d *Dir) EndHasMoved() bool {
	if !d.recorded || !d.manifest.IsOutdated() {
		return false
	}
	later := New(d.FS, d.Path, true)
	later.Host = d.Host
	return later.ReadState() == nil && (later.State.Truncations != d.State.Truncations ||
		later.incomplete && later.Manifest().NewEnd != d.Manifest().NewEnd)
}
