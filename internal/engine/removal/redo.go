package removal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file completes a new end in a log that is not open.

// Redo completes the new end that the manifest has. The log must be locked. After a crash Redo can be repeated. It
// leaves the last segments without indexes, and recovery writes them.
func (f Files) Redo() error {
	if err := f.redo(f.Dir.Manifest()); err != nil {
		return fmt.Errorf("complete an interrupted truncation or roll: %w", err)
	}
	return nil
}

func (f Files) redo(m *manifest.Manifest) error {
	if err := f.syncManifest(); err != nil {
		return err
	}
	p := &Plan{NewEnd: m.NewEnd}
	if p.Has(manifest.Truncates) {
		r, err := f.describeFiles(m)
		if err != nil {
			return err
		}
		p.rewind = func() (rewound.Rewind, bool) { return r, true }
	}
	// The files without records go first, which makes room on a full disk.
	if err := f.remove(p.NewEnd, false); err != nil {
		return err
	}
	return f.Complete(p, func() error { return f.changeFiles(p.NewEnd) }, func(*checkpoint.State) {})
}

// syncManifest makes the line durable, because the writer may have been killed before its fsync. That fsync may also
// have failed, so the lines are written again, if the disk allows it.
func (f Files) syncManifest() error {
	if err := f.Dir.SaveManifest(); !vfs.IsNoSpace(err) {
		return err
	}
	file, err := f.FS.OpenFile(filepath.Join(f.Path, layout.ManifestName), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func (f Files) changeFiles(e manifest.NewEnd) error {
	if err := f.remove(e, true); err != nil {
		return err
	}
	if !e.Empties() {
		tail, _, err := f.tailOf(e)
		if err != nil {
			return err
		}
		if err := tail.Apply(f.FS, f.Path); err != nil {
			return err
		}
	}
	if e.BeginsSegment() {
		if err := vfs.MakeEmpty(f.FS, filepath.Join(f.Path, layout.LogName(e.Offset))); err != nil {
			return err
		}
	}
	return f.FS.SyncDir(f.Path)
}

// remove removes either the .log files that e voids, or the other ones.
func (f Files) remove(e manifest.NewEnd, logs bool) error {
	entries, err := f.FS.ReadDir(f.Path)
	if err != nil {
		return err
	}
	for _, entry := range slices.Backward(entries) {
		if file, _ := layout.ParseFile(entry.Name()); voids(e, entry.Name()) && (file.Kind == layout.Log) == logs {
			if err := vfs.RemoveIfExists(f.FS, filepath.Join(f.Path, entry.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

// voids reports whether a file has no meaning after a new end. That includes the indexes of the segment that is cut.
func voids(e manifest.NewEnd, name string) bool {
	switch file, ok := layout.ParseFile(name); {
	case resume.IsFile(name):
		return true
	case !ok || !file.Kind.Segment() || file.State != layout.Live:
		return false
	case e.Empties():
		return true
	case file.Kind == layout.Snapshot:
		return file.Base > e.Offset
	default:
		return file.Base > e.Base || file.Base == e.Base && file.Kind != layout.Log
	}
}

// tailOf returns how the segment e.Base must end. A batch that is to be split may already be. If it is damaged, none of
// its records can be kept, and the log ends below its durable end.
func (f Files) tailOf(e manifest.NewEnd) (t journal.Tail, damaged bool, _ error) {
	t = journal.Tail{Segment: e.Base, Position: e.Position}
	if !e.Splits() {
		return t, false, nil
	}
	data, err := f.readBatch(e)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, os.ErrNotExist) {
		return t, false, err
	}
	b, err := record.Parse(data)
	if err != nil || b.Check() != nil {
		return t, true, nil
	}
	if b.NextOffset() <= e.Offset {
		t.Position += int64(b.Size())
		return t, false, nil
	}
	if b, err = f.Slice(b, b.BaseOffset(), e.Offset); err != nil {
		return t, true, nil
	}
	t.Batch = b.Bytes()
	return t, false, nil
}

// readBatch returns the bytes of the batch at e.Position, as far as the file has them.
func (f Files) readBatch(e manifest.NewEnd) ([]byte, error) {
	file, err := f.FS.OpenFile(filepath.Join(f.Path, layout.LogName(e.Base)), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var offsetAndLength [12]byte
	if _, err := vfs.ReadFull(file, offsetAndLength[:], e.Position); err != nil {
		return nil, err
	}
	size, err := file.Size()
	if err != nil {
		return nil, err
	}
	length := int64(len(offsetAndLength)) + int64(binary.BigEndian.Uint32(offsetAndLength[8:]))
	data := make([]byte, max(0, min(length, size-e.Position)))
	n, err := vfs.ReadFull(file, data, e.Position)
	return data[:n], err
}
