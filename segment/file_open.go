package segment

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// openAttempts limits how often OpenFile starts again because a writer has changed the file.
const openAttempts = 4

// OpenFile opens the .log file at path for reading, and changes no file. The File has the records that the
// segment has now, without a batch that a writer has only begun. If an index is missing or damaged, look-ups
// scan the log.
func OpenFile(path string) (*File, error) {
	for attempt := 1; ; attempt++ {
		s, err := openPath(path, Options{ReadOnly: true, Places: filePlaces})
		if err != nil {
			return nil, err
		}
		written := attempt > 1 || s.hasWriter()
		open := s.openWhole
		if written {
			open = s.openBesideWriter
		}
		f, err := open()
		changed, _ := s.Hooks().Changed()
		if err == nil && (written || !changed) {
			return f, nil
		}
		// A writer may have begun meanwhile, or have removed its preallocated space.
		if err = errors.Join(err, s.Retire()); !changed || attempt == openAttempts {
			return nil, err
		}
	}
}

// hasWriter reports whether a File has locked the segment, or whether it is the last one of a log that a Log,
// a Dir or a broker has locked.
func (s *Segment) hasWriter() bool {
	fsys := s.opts.FS
	held := func(path ...string) bool {
		held, _ := fsys.LockHeld(filepath.Join(path...)) // in doubt, an incomplete batch is reported
		return held
	}
	if !held(s.dir, layout.LockFileName) && !held(s.dir, "..", layout.LockFileName) {
		return held(s.LogPath())
	}
	entries, err := fsys.ReadDir(s.dir)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, _ := layout.ParseFile(e.Name())
		return f.Kind == layout.Log && f.State == layout.Live && f.Base > s.base
	})
}

// openWhole returns a File for a segment that has no writer. All its bytes must be batches, except for what a crash has
// interrupted.
func (s *Segment) openWhole() (*File, error) {
	e, err := s.readFileEnd()
	if err != nil {
		return nil, err
	}
	if e.leftOpen {
		_, loss, err := e.readTail(s)
		if err != nil {
			return nil, err
		}
		if loss == nil {
			_, err := s.Hooks().BoundTail(0)
			return newFile(s, s.nextOffset, record.None), err
		}
	}
	if err := s.Acquire(); err != nil {
		return nil, err
	}
	defer s.Release()
	last, err := s.LastOffset(new(Scanner))
	f := newFile(s, last+1, record.None)
	// The segment has no writer, so the time index is evidence too, and zeros at the end hide no entry.
	if newest, _ := s.lastTimeEntry(); s.open.lostOffset == 0 {
		s.open.lostOffset = s.indexedPastEnd(newest.Offset > last)
	}
	if lost := s.open.lostOffset; lost > 0 { // an index entry past the end shows that the file was truncated
		f.bound = Bound{Upper: lost + 1, Sealed: true}
	} else if last+1 < e.durable {
		f.bound = Bound{Upper: e.durable, Sealed: true}
		s.Hooks().Lacks(OffsetRange{First: last + 1, Next: e.durable})
	}
	return f, err
}

// openBesideWriter returns a File that ends with the last complete batch.
func (s *Segment) openBesideWriter() (*File, error) {
	tail, err := s.Hooks().BoundTail(0)
	if err != nil {
		return nil, err
	}
	// A write in progress lacks its length or its last bytes. Any other batch is damaged, which reads must report.
	var c Scanner
	c.Reset(s, tail.Bytes, tail.Bytes+tail.Cut)
	if h, err := c.header(); err == nil && (int64(h.Size) == tail.Cut || !unused(s.open.log, tail.Bytes+int64(h.Size)-lengthEnd)) {
		s.size.Store(tail.Bytes + int64(h.Size))
		return newFile(s, h.LastOffset+1, record.None), nil
	}
	return newFile(s, s.nextOffset, record.None), nil
}
