package checkpoint

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the format of the durable end file, which docs/reference/format/durable-end.md describes.

// The durable end file has two slots, which are written in turn.
const (
	DurableSlotSize = 64
	DurableFileSize = 2 * DurableSlotSize

	durableMagic   = "SLDE"
	durableVersion = 1
	durableCRCAt   = DurableSlotSize - 4
)

// DurableEnd is what a writer has noted after a sync.
type DurableEnd struct {
	// Manifest and Truncations are the manifest's id and count. The note is void once one of them differs.
	Manifest, Truncations int64
	// End is the offset below which the log is on disk, in its files or in the journal. A batch ends there, or a
	// segment begins there.
	End int64
	// Contiguous is the offset from which each batch begins where the previous one ends.
	Contiguous int64
	// Segment is the base offset of the active segment, Time is in nanoseconds since 1970, and Directory is the
	// vfs.BirthID of the log's directory. See MayBeAhead.
	Segment, Time int64
	Directory     uint64
}

// Put encodes e into a slot.
func (e *DurableEnd) Put(slot []byte) {
	copy(slot, durableMagic)
	binary.BigEndian.PutUint32(slot[4:], durableVersion)
	for i, n := range [...]int64{e.Manifest, e.End, e.Contiguous, e.Segment, e.Time, int64(e.Directory)} {
		binary.BigEndian.PutUint64(slot[8+8*i:], uint64(n))
	}
	binary.BigEndian.PutUint32(slot[56:], uint32(e.Truncations))
	binary.BigEndian.PutUint32(slot[durableCRCAt:], crc32c.Sum(slot[:durableCRCAt]))
}

func parseDurableEnd(slot []byte) *DurableEnd {
	if string(slot[:4]) != durableMagic || binary.BigEndian.Uint32(slot[4:]) != durableVersion ||
		binary.BigEndian.Uint32(slot[durableCRCAt:]) != crc32c.Sum(slot[:durableCRCAt]) {
		return nil
	}
	field := func(i int) int64 { return int64(binary.BigEndian.Uint64(slot[8+8*i:])) }
	return &DurableEnd{
		Manifest: field(0), End: field(1), Contiguous: field(2), Segment: field(3), Time: field(4), Directory: uint64(field(5)),
		Truncations: int64(binary.BigEndian.Uint32(slot[56:])),
	}
}

// ReadDurableEnd returns the latest intact note of the log in dir, or nil. A power loss may leave anything in the file,
// so damage is no error. The error matches fs.ErrNotExist if there is no file.
func ReadDurableEnd(fsys vfs.FS, dir string) (latest *DurableEnd, err error) {
	f, err := fsys.OpenFile(filepath.Join(dir, layout.DurableEndName), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var data [DurableFileSize]byte
	if _, err := vfs.ReadFull(f, data[:], 0); vfs.IsFileError(err) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	for slot := range slices.Chunk(data[:], DurableSlotSize) {
		e := parseDurableEnd(slot)
		if e != nil && (latest == nil || cmp.Or(cmp.Compare(e.Truncations, latest.Truncations), cmp.Compare(e.End, latest.End)) > 0) {
			latest = e
		}
	}
	return latest, nil
}

// MayBeAhead reports whether dir is a copy whose segments may have been read before the note was written. That happens
// if cp, tar or rsync copies a running log. The copy of the active segment is then absent, or older than the note if
// the times were preserved, or else no newer than the note's file.
func (e *DurableEnd) MayBeAhead(fsys vfs.FS, dir string) bool {
	if e.Directory == vfs.BirthID(fsys, dir) {
		return false
	}
	segment, absent := fsys.Stat(filepath.Join(dir, layout.LogName(e.Segment)))
	file, gone := fsys.Stat(filepath.Join(dir, layout.DurableEndName))
	return absent != nil || gone != nil || segment.ModTime().UnixNano() <= e.Time || !segment.ModTime().After(file.ModTime())
}

// IsOutdatedCopy reports whether the note was copied from another directory, whose log was closed afterwards. The close
// has removed the note there, and has left the given state.
func (e *DurableEnd) IsOutdatedCopy(fsys vfs.FS, dir string, state State) bool {
	return state.Clean != nil && e.Directory != vfs.BirthID(fsys, dir)
}

// CopiedNote returns the note of the log in dir if that was written in another directory, or nil.
func CopiedNote(fsys vfs.FS, dir string) *DurableEnd {
	if e, _ := ReadDurableEnd(fsys, dir); e != nil && e.Directory != vfs.BirthID(fsys, dir) { // a file that cannot be read shows nothing
		return e
	}
	return nil
}

// HasOutdatedCopy reports whether the log in dir has a note that IsOutdatedCopy.
func HasOutdatedCopy(fsys vfs.FS, dir string) bool {
	e := CopiedNote(fsys, dir)
	if e == nil {
		return false
	}
	state, err := (&StateFiles{FS: fsys, Dir: dir}).Read()
	return err == nil && e.IsOutdatedCopy(fsys, dir, state)
}

// RemoveDurableEnd durably removes the file.
func RemoveDurableEnd(fsys vfs.FS, dir string) error {
	if err := vfs.RemoveIfExists(fsys, filepath.Join(dir, layout.DurableEndName)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// RemoveDurableEndIfAhead removes a note that MayBeAhead. Call it before a write to a segment, which changes the
// time by which that is known.
func RemoveDurableEndIfAhead(fsys vfs.FS, dir string) error {
	e, err := ReadDurableEnd(fsys, dir)
	if e != nil && e.MayBeAhead(fsys, dir) {
		return RemoveDurableEnd(fsys, dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
