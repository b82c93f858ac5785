package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// StateFiles stores two copies of a State in one directory, because a small file is easily lost, to a worn
// flash cell or a careless command.
//
// The state changes when a log rolls, opens, closes or removes records. To limit each change to one
// fsync, the copies are overwritten in place, in alternating order:
//
//	change 7    copy 1 written, copy 1 synced, copy 0 written
//	change 8    copy 0 written, copy 0 synced, copy 1 written
//
// While one copy is being overwritten and synced, the other copy still holds the previous state. So a
// crash leaves at least one copy intact, and the copy with the higher sequence number is the newer.
// The unsynced copy reaches the disk through kernel writeback, the next change, or a call of Sync.
//
// Overwriting in place is safe only if both copies are known to be equal, and if the first-written
// copy and both directory entries are durable. That is not known after an error, or if Read finds the
// copies different, missing or damaged. In those cases both copies are recreated: written to
// temporary files, synced and renamed. Even the directory entries of existing files (the copies and
// the log's other files) may not be durable, because the process that created or copied the files may
// have been killed. So the first change fsyncs the directory.
//
// StateFiles is not safe for concurrent use.
type StateFiles struct {
	FS  vfs.FS
	Dir string

	sequence int64 // no copy has a higher sequence number
	now      State // what both copies hold
	known    bool  // the field `now` is valid, and the files may be overwritten in place
	unnamed  bool  // the directory entries of the files may not be durable
	owed     bool  // the copy that was written last is not synced
}

func (f *StateFiles) paths() []string {
	return []string{filepath.Join(f.Dir, layout.SeglogStateName), filepath.Join(f.Dir, layout.SeglogStateCopyName)}
}

// Read returns the newer intact copy. If neither is intact, it returns the *CorruptError of the first
// damaged copy, or fs.ErrNotExist if both are missing.
func (f *StateFiles) Read() (State, error) {
	var states [2]State
	var errs [2]error
	for i, path := range f.paths() {
		states[i], errs[i] = ReadState(f.FS, path)
		if errs[i] != nil && !errors.Is(errs[i], ErrCorrupt) && !errors.Is(errs[i], fs.ErrNotExist) {
			return State{}, errs[i]
		}
	}
	f.sequence = max(states[0].Sequence, states[1].Sequence)
	f.known, f.owed = false, true
	switch {
	case errs[0] == nil && errs[1] == nil:
		if states[1].Sequence > states[0].Sequence {
			return states[1], nil
		}
		// Earlier versions wrote no sequence.
		counted := f.sequence > 0 && f.sequence < math.MaxInt64 && states[1].Sequence == f.sequence
		f.now, f.known, f.unnamed = states[0], counted && states[0].same(states[1]), true
		return states[0], nil
	case errs[0] == nil:
		return states[0], nil
	case errs[1] == nil:
		return states[1], nil
	case errors.Is(errs[0], fs.ErrNotExist):
		return State{}, errs[1] // damaged, or missing too
	}
	return State{}, errs[0]
}

// same reports whether two states are equal, ignoring Sequence.
func (s State) same(t State) bool {
	if (s.Clean == nil) != (t.Clean == nil) || s.Clean != nil && *s.Clean != *t.Clean {
		return false
	}
	s.Clean, t.Clean = nil, nil
	s.Sequence, t.Sequence = 0, 0
	return s == t
}

// Says compares s with the state in the files. The result `same` is true if both files hold s, though
// perhaps not durably. The result `closed` is true if the only difference is that the files have a
// CleanClose and s does not.
func (f *StateFiles) Says(s State) (same, closed bool) {
	if !f.known || s.same(f.now) {
		return f.known, false
	}
	closed = s.Clean == nil
	s.Clean = f.now.Clean
	return false, closed && s.same(f.now)
}

// Write stores s in both copies, and fsyncs at least one of them. It writes nothing if the copies
// already hold s. It returns ErrInvalid if s contains a negative number. If writing fails, one copy
// may be damaged, and the other copy holds either the old or the new state.
func (f *StateFiles) Write(s State) error {
	if f.known && s.same(f.now) {
		return f.syncNames()
	}
	s.Sequence = f.sequence + 1
	if s.Sequence < 0 { // overflow, from a forged file
		s.Sequence = 1
	}
	data := AppendState(nil, s)
	if _, err := ParseState(data); err != nil {
		return fmt.Errorf("write %s: %w: %w", f.paths()[0], ErrInvalid, err)
	}
	inPlace := f.known
	if inPlace {
		if err := f.syncNames(); err != nil {
			return err
		}
	}
	f.sequence, f.known = s.Sequence, false // known is set again on success
	if inPlace {
		var err error
		if inPlace, err = f.overwrite(data, s.Sequence); err != nil {
			return err
		}
	}
	if !inPlace {
		if err := vfs.WriteCopiesAtomic(f.FS, data, f.paths()...); err != nil {
			return err
		}
	}
	f.now, f.known, f.unnamed, f.owed = s, true, false, inPlace
	return nil
}

// syncNames fsyncs the directory once, to make the names of existing files durable.
func (f *StateFiles) syncNames() error {
	if !f.unnamed {
		return nil
	}
	f.known = false
	if err := f.FS.SyncDir(f.Dir); err != nil {
		return err
	}
	f.known, f.unnamed = true, false
	return nil
}

// overwrite writes both copies in place. It returns false, and changes nothing, if a copy was
// removed or replaced, is not writable, or has another hard link, as in a hard-linked copy of the
// directory.
func (f *StateFiles) overwrite(data []byte, sequence int64) (done bool, err error) {
	var files [2]vfs.File
	var sizes [2]int64
	for i, path := range f.paths() {
		file, cannot := f.FS.OpenFile(path, os.O_WRONLY, 0)
		if cannot != nil {
			return false, nil
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		info, cannot := file.Stat()
		if cannot != nil || info.Size() == 0 || info.Size()%sectorSize != 0 || vfs.Links(file, info) > 1 {
			return false, nil
		}
		files[i], sizes[i] = file, info.Size()
	}
	write := func(i int64) error {
		_, err := vfs.WriteFull(files[i], data, 0)
		if err == nil && sizes[i] > int64(len(data)) {
			err = files[i].Truncate(int64(len(data)))
		}
		return err
	}
	first := sequence % 2
	if err := write(first); err != nil {
		return true, err
	}
	if err := files[first].Sync(); err != nil {
		return true, err
	}
	return true, write(1 - first)
}

// Sync fsyncs the copy that the last Write left unsynced.
func (f *StateFiles) Sync() (err error) {
	if !f.known || !f.owed {
		return nil
	}
	file, err := f.FS.OpenFile(f.paths()[1-f.now.Sequence%2], os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	f.known = false
	if err := file.Sync(); err != nil {
		return err
	}
	f.known, f.owed = true, false
	return nil
}
