package plaindir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file keeps the durable end of a plain directory. The note has a Log's format, without a manifest's id. It exists
// from before the first append to the last segment until that segment is closed.

// Note says how far a File has synced.
type Note = checkpoint.DurableEnd

// ReadNote returns the note that a File has left for a segment, or nil.
func ReadNote(fsys vfs.FS, dir string, base int64) (*Note, error) {
	note, err := checkpoint.ReadDurableEnd(fsys, dir)
	if note != nil && note.Manifest == 0 && note.Segment == base {
		return note, nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return nil, err
}

// A NoteWriter notes how far a File has synced. A nil NoteWriter does nothing.
type NoteWriter struct {
	fs    vfs.FS
	dir   string
	file  vfs.File
	note  Note
	slots [checkpoint.DurableFileSize]byte
	turn  int
}

// BeginNote durably replaces the directory's note with one for a segment that is on disk up to the offset `durable`, and
// whose appends begin at `next`. If a full disk has no room for a new note, it returns nil. Recovery then accepts only
// what a kill can leave.
func BeginNote(fsys vfs.FS, dir string, base, durable, next int64) (*NoteWriter, error) {
	w := &NoteWriter{fs: fsys, dir: dir}
	w.note = Note{Segment: base, Contiguous: next, Directory: vfs.BirthID(fsys, dir)}
	old, err := ReadNote(fsys, dir, base)
	if err == nil && old == nil {
		err = vfs.RemoveIfExists(fsys, w.path()) // the File of an earlier segment may still have it open
	}
	if err == nil {
		w.file, err = fsys.OpenFile(w.path(), os.O_RDWR|os.O_CREATE, 0o644)
	}
	if err == nil {
		err = errors.Join(w.write(durable), w.file.Sync(), fsys.SyncDir(dir))
	}
	if err == nil {
		return w, nil
	}
	if w.file != nil {
		_ = w.Close(old == nil) // a note that stays is true
	}
	if old == nil && vfs.IsNoSpace(err) {
		err = nil
	}
	return nil, err
}

func (w *NoteWriter) path() string { return filepath.Join(w.dir, layout.DurableEndName) }

// Synced is called after a sync up to the offset `end`. An error only leaves an older note.
func (w *NoteWriter) Synced(end int64) {
	if w != nil && end > w.note.End {
		_ = w.write(end)
	}
}

func (w *NoteWriter) write(end int64) error {
	next := w.note
	next.End, next.Time = end, time.Now().UnixNano()
	next.Put(w.slots[w.turn*checkpoint.DurableSlotSize:])
	if _, err := vfs.WriteFull(w.file, w.slots[:], 0); err != nil {
		return err
	}
	w.note, w.turn = next, 1-w.turn
	return nil
}

// Close ends the writing. If the segment is complete, it durably removes the note.
func (w *NoteWriter) Close(complete bool) error {
	if w == nil {
		return nil
	}
	if err := w.file.Close(); err != nil || !complete {
		return err
	}
	note, err := checkpoint.ReadDurableEnd(w.fs, w.dir)
	if errors.Is(err, fs.ErrNotExist) || note != nil && note.Segment != w.note.Segment { // a later segment has begun
		return nil
	}
	return checkpoint.RemoveDurableEnd(w.fs, w.dir)
}
