package logfiles

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Pinned is a file system that presents one log's segments as they were when they were listed. It
// lets tools open segments by name while a writer is running. Pinned holds the segment files open, so
// their disk space is not freed until Close. Appends and truncations remain visible.
type Pinned struct {
	vfs.FS
	Found
	// InJournal counts the appends that only a journal has. The segments are presented with them.
	InJournal int64

	dir      *Dir
	before   *Dir // has the state from before the listing, if a writer was running
	dirInfo  fs.FileInfo
	resolved string
	pins     map[int64]*pin
	free     int // remaining budget of file descriptors
}

// A pin is the state that Pinned keeps for one segment.
type pin struct {
	next  int64                    // base offset of the following segment, or -1
	name  string                   // path of the segment's log file
	info  fs.FileInfo              // describes the segment's log file
	files map[layout.Kind]vfs.File // nil if the segment's files are not held open
}

var errNotHeld = errors.New("a writer replaced the segment, and the limit of open files is too low to keep all segments open: try again, or raise the limit")

// Pin lists the segments in the directory at path, and holds open the segments that have offsets in
// [from, to). It uses at most half of the process's file descriptor limit. If a writer replaces a
// segment that is not held open, opening that segment fails.
func Pin(fsys vfs.FS, path string, from, to int64) (*Pinned, error) {
	return pinRange(fsys, path, from, to, false)
}

// PinStill is like Pin for a log that no writer can change. It holds no file open.
func PinStill(fsys vfs.FS, path string) (*Pinned, error) { return pinRange(fsys, path, 0, 0, true) }

func pinRange(fsys vfs.FS, path string, from, to int64, still bool) (_ *Pinned, err error) {
	before := New(fsys, path, true) // first, so that it shows a truncation which the view has missed
	if !before.LockedElsewhere() || before.ReadState() != nil {
		before = nil
	}
	fsys, inJournal, err := AsLocked(fsys, path)
	if err != nil {
		return nil, err
	}
	p := &Pinned{FS: fsys, InJournal: inJournal, dir: New(fsys, path, true), before: before, pins: map[int64]*pin{}, free: vfs.FileLimit() / 2}
	p.dirInfo, err = fsys.Stat(path)
	if err != nil {
		return nil, err
	}
	if abs, err := vfs.Abs(fsys, path); err == nil {
		p.resolved = Located(fsys, abs)
	}
	p.dir.Retry(func() bool {
		p.Found, err = p.dir.Find(p.Bases, true)
		if err == nil {
			p.Segments = p.OnlyOwn(fsys, path, still)
			err = p.hold(from, to)
		}
		return errors.Is(err, fs.ErrNotExist)
	})
	if err == nil && len(p.Bases) == 0 {
		err = NoSegments(fsys, path, p.Entries)
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// hold opens the files of the listed segments. It reuses the files that earlier calls opened for the
// same offset ranges, so each retry has less work to do.
func (p *Pinned) hold(from, to int64) (gone error) {
	earlier := p.pins
	p.pins = map[int64]*pin{}
	for i, base := range p.Bases {
		s := &pin{next: -1, name: filepath.Join(p.dir.Path, layout.LogName(base)+p.Suffix[base]), info: p.Logs[base]}
		if i+1 < len(p.Bases) {
			s.next = p.Bases[i+1]
		}
		if was := earlier[base]; was != nil && was.files != nil && was.next == s.next && s.next >= 0 {
			s.info, s.files, p.Exact = was.info, was.files, false
			delete(earlier, base)
		} else if base < to && (s.next < 0 || s.next > from) && p.free >= len(SegmentKinds) {
			switch err := p.open(s, base); {
			case errors.Is(err, fs.ErrNotExist):
				gone = err
			case vfs.IsShortage(err):
				for _, base := range p.Bases[i/2 : i] { // leave descriptors for the caller
					p.release(p.pins[base])
				}
				p.free = 0
			} // the caller will get any other error when it opens the file itself
		}
		p.pins[base] = s
	}
	for _, s := range earlier {
		p.release(s)
	}
	return gone
}

// open opens all files of a segment, or none.
func (p *Pinned) open(s *pin, base int64) (err error) {
	s.files = map[layout.Kind]vfs.File{}
	for _, kind := range SegmentKinds {
		path := filepath.Join(p.dir.Path, layout.SegmentFileName(kind, base, layout.Live))
		f, failed := p.FS.OpenFile(path+p.Suffix[base], os.O_RDONLY, 0)
		if errors.Is(failed, fs.ErrNotExist) && kind != layout.Log {
			if f, failed = p.openRenamed(path, base); errors.Is(failed, fs.ErrNotExist) {
				continue
			}
		}
		if err = failed; err != nil {
			break
		}
		s.files[kind] = f
		p.free--
	}
	if err == nil {
		err = p.check(s) // a swap removes the log first, so the indexes match this log
	}
	if err != nil {
		p.release(s)
	}
	return err
}

// openRenamed opens an index of a log that has just been swapped in. Indexes are renamed last.
func (p *Pinned) openRenamed(path string, base int64) (vfs.File, error) {
	if p.Suffix[base] != "" || !segment.Rewritten(p.Logs[base]) {
		return nil, fs.ErrNotExist
	}
	f, err := p.FS.OpenFile(path+layout.SwapSuffix, os.O_RDONLY, 0)
	if err != nil {
		return p.FS.OpenFile(path, os.O_RDONLY, 0)
	}
	if _, err := p.dir.statLog(base, layout.SwapSuffix); err == nil { // the index belongs to a later swap
		return nil, errors.Join(fs.ErrNotExist, f.Close())
	}
	return f, nil
}

// check returns an error that matches fs.ErrNotExist if s.name no longer refers to the log of s.
func (p *Pinned) check(s *pin) error {
	now, err := p.FS.Stat(s.name)
	if err == nil && !segment.SameLog(s.info, now) {
		return &fs.PathError{Op: "open", Path: s.name, Err: fs.ErrNotExist}
	}
	return err
}

func (p *Pinned) release(s *pin) {
	for _, f := range s.files {
		_ = f.Close() // it was only read
		p.free++
	}
	s.files = nil
}

// Close releases the files.
func (p *Pinned) Close() {
	for _, s := range p.pins {
		p.release(s)
	}
}

// Left reports whether a writer has removed or replaced the segment since it was found.
func (p *Pinned) Left(base int64) bool {
	s := p.pins[base]
	return s != nil && p.check(s) != nil
}

// isLog reports whether path names the log's directory, either as passed to Pin or as Open resolves
// it.
func (p *Pinned) isLog(path string) bool {
	path = filepath.Clean(path)
	return path == filepath.Clean(p.dir.Path) || path == p.resolved
}

// segmentOf returns the segment that a path belongs to, or nil.
func (p *Pinned) segmentOf(name string) (*pin, layout.File) {
	f, ok := layout.ParseFile(filepath.Base(name))
	if !ok || !f.Kind.Segment() || f.Kind == layout.Snapshot || f.State.Suffix() != p.Suffix[f.Base] || !p.isLog(filepath.Dir(name)) {
		return nil, f
	}
	return p.pins[f.Base], f
}

// OpenFile implements vfs.FS.
func (p *Pinned) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	s, f := p.segmentOf(name)
	if s == nil || flag != os.O_RDONLY {
		return p.FS.OpenFile(name, flag, perm)
	}
	if held := s.files[f.Kind]; held != nil {
		return heldFile{held, s, f.Kind}, nil
	}
	file, err := p.FS.OpenFile(name, flag, perm)
	gone := p.check(s)
	if !errors.Is(gone, fs.ErrNotExist) {
		return file, err
	}
	if err == nil {
		_ = file.Close() // nothing was read
	}
	if s.files != nil || p.outside(f.Base) {
		return nil, gone
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: errNotHeld}
}

// outside reports whether retention or a truncation has removed a segment.
func (p *Pinned) outside(base int64) bool {
	now, err := p.dir.Find(nil, true)
	return err == nil && (len(now.Bases) == 0 || base < now.Bases[0] || base > now.Bases[len(now.Bases)-1])
}

// Stat implements vfs.FS.
func (p *Pinned) Stat(name string) (fs.FileInfo, error) {
	if p.isLog(name) {
		return p.dirInfo, nil
	}
	if s, f := p.segmentOf(name); s != nil && s.files[f.Kind] != nil {
		return heldFile{s.files[f.Kind], s, f.Kind}.Stat()
	}
	return p.FS.Stat(name)
}

// ReadDir implements vfs.FS. For the log's directory, it lists exactly the segments that Pin found.
func (p *Pinned) ReadDir(name string) ([]fs.DirEntry, error) {
	if !p.isLog(name) {
		return p.FS.ReadDir(name)
	}
	if p.Exact {
		return slices.Clone(p.Entries), nil
	}
	entries := slices.DeleteFunc(slices.Clone(p.Entries), func(e fs.DirEntry) bool {
		f, ok := layout.ParseFile(e.Name())
		return ok && slices.Contains(SegmentKinds, f.Kind) && (f.Kind == layout.Log || f.State != layout.Live || p.pins[f.Base] == nil)
	})
	for _, s := range p.pins {
		entries = append(entries, namedEntry{fs.FileInfoToDirEntry(s.info), filepath.Base(s.name)})
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, nil
}

// namedEntry overrides the name of an entry, because a held file may have been opened under another
// name.
type namedEntry struct {
	fs.DirEntry
	name string
}

func (e namedEntry) Name() string { return e.name }

// heldFile is a file whose Close does nothing, so that Pinned can keep the file open.
type heldFile struct {
	vfs.File
	of   *pin
	kind layout.Kind
}

func (heldFile) Close() error { return nil }

// EmptiedSize is the size to which an erasure cuts a replaced log file. It is a part of a batch header, so that no
// reader takes the file for a segment without records.
const EmptiedSize = 13

var errEmptied = errors.New("an erasure has replaced the segment: try again")

// Stat fails for a file that an erasure has emptied, which would otherwise look damaged.
func (f heldFile) Stat() (fs.FileInfo, error) {
	info, err := f.File.Stat()
	if err == nil && f.kind == layout.Log && info.Size() == EmptiedSize && f.of.info.Size() > EmptiedSize {
		return nil, &fs.PathError{Op: "read", Path: f.of.name, Err: errEmptied}
	}
	return info, err
}

func (f heldFile) ReadAt(b []byte, position int64) (int, error) {
	n, err := f.File.ReadAt(b, position)
	if n < len(b) {
		if _, emptied := f.Stat(); errors.Is(emptied, errEmptied) {
			return 0, emptied
		}
	}
	return n, err
}
