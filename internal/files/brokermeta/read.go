package brokermeta

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

var (
	// ErrNone says that the log directory has no metadata log.
	ErrNone = errors.New("the directory has no " + DirName)
	// ErrNoBeginning says that neither a snapshot nor the log has the first records. A broker refuses
	// to start with such a directory.
	ErrNoBeginning = errors.New("no snapshot covers the records before the first segment")
)

// Read reads the metadata in a log directory. It fails if any of it is missing or damaged, because
// the lost record may be the one that changed a setting. An unfinished batch at the end does not
// count as damage, because the broker may be running or may have been killed.
func Read(fsys vfs.FS, logDir string) (*Metadata, error) {
	var m *Metadata
	var err error
	for before := (files{}); ; {
		var f files
		if f, err = list(fsys, filepath.Join(logDir, DirName)); errors.Is(err, fs.ErrNotExist) {
			return nil, ErrNone
		}
		if err != nil {
			break
		}
		// A running broker removes the files that a new snapshot covers.
		m, err = f.read()
		if !errors.Is(err, fs.ErrNotExist) || slices.Equal(f.snapshots, before.snapshots) && slices.Equal(f.segments, before.segments) {
			break
		}
		before = f
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", DirName, err)
	}
	if identity, err := checkpoint.ReadMetaProperties(fsys, filepath.Join(logDir, layout.MetaPropertiesName)); err == nil {
		m.NodeID = identity.NodeID
	}
	return m, nil
}

// files lists the files of a metadata log. Each slice is sorted by ascending offset.
type files struct {
	fsys                vfs.FS
	dir                 string
	snapshots, segments []layout.File
	// reached is an offset that the log is known to have reached, for example from a producer
	// snapshot.
	reached int64
}

func list(fsys vfs.FS, dir string) (files, error) {
	found := files{fsys: fsys, dir: dir}
	listing, err := vfs.List(fsys, dir)
	for _, e := range listing.Entries {
		switch f, ok := layout.ParseFile(e.Name()); {
		case !ok || f.State != layout.Live:
		case f.Kind == layout.KRaftCheckpoint:
			found.snapshots = append(found.snapshots, f)
		case f.Kind == layout.Log:
			found.segments = append(found.segments, f)
		case f.Kind == layout.Snapshot:
			found.reached = f.Base
		}
	}
	return found, err
}

// read replays the log on top of the newest usable snapshot, or from offset 0 if no snapshot is
// usable.
func (f files) read() (*Metadata, error) {
	var first error
	for _, snapshot := range slices.Backward(append([]layout.File{{}}, f.snapshots...)) {
		f.reached = max(f.reached, snapshot.Base)
		m, err := f.readFrom(snapshot)
		if err == nil {
			return m, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

func (f files) readFrom(snapshot layout.File) (*Metadata, error) {
	r := newReplay()
	defer r.it.Close()
	if snapshot.Name != "" {
		if err := f.walk(snapshot.Name, r.snapshotPart); err != nil {
			return nil, err
		}
		if !r.footer {
			return nil, fmt.Errorf("%s: the end of the snapshot is missing", snapshot.Name)
		}
	}
	r.End = snapshot.Base
	if len(f.segments) > 0 && f.segments[0].Base > r.End {
		return nil, fmt.Errorf("%w, %s", ErrNoBeginning, f.segments[0].Name)
	}
	for i, s := range f.segments {
		if i+1 < len(f.segments) && f.segments[i+1].Base <= snapshot.Base {
			continue
		}
		if err := f.walk(s.Name, r.logPart); err != nil {
			return nil, err
		}
		f.reached = max(f.reached, s.Base)
	}
	if r.damage != nil {
		return nil, fmt.Errorf("the log is damaged at offset %d: %w", r.End, r.damage)
	}
	if r.End < f.reached {
		return nil, fmt.Errorf("offsets %d to %d are missing", r.End, f.reached-1)
	}
	return r.Metadata, nil
}

func (f files) walk(name string, visit func(*segment.Walker) error) error {
	file, err := f.fsys.OpenFile(filepath.Join(f.dir, name), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	var w segment.Walker
	for w.Reset(file, 0, 0, info.Size()); w.Next(); {
		if err := visit(&w); err != nil {
			return fmt.Errorf("%s: position %d: %w", name, w.Part().Position, err)
		}
	}
	return w.Err()
}

func (r *replay) snapshotPart(w *segment.Walker) error {
	if part := w.Part(); part.Kind != segment.Whole {
		return part.Err
	}
	return r.batch(w, 0)
}

// logPart applies one part of a segment. It tolerates damage that is entirely below the snapshot's
// offset. The base offset of the next valid batch shows whether that is the case.
func (r *replay) logPart(w *segment.Walker) error {
	part := w.Part()
	switch {
	case part.Kind == segment.Torn, part.Kind == segment.Zeros:
		return nil
	case part.Kind != segment.Whole:
		r.damage = part.Err
		return nil
	case part.Summary.BaseOffset > r.End:
		return fmt.Errorf("offsets %d to %d are missing or damaged", r.End, part.Summary.BaseOffset-1)
	}
	r.damage = nil
	if part.Summary.LastOffset < r.End {
		return nil
	}
	from := r.End
	r.End = part.Summary.LastOffset + 1
	return r.batch(w, from)
}

// batch applies the records of the walker's current batch whose offsets are >= the argument `from`.
func (r *replay) batch(w *segment.Walker, from int64) error {
	b, err := w.Batch()
	if err != nil {
		return err
	}
	for rec, err := range b.Records(&r.it) {
		switch {
		case err != nil:
			return err
		case b.IsControl():
			kind, _, _ := record.ParseControl(rec.Key)
			r.footer = kind == record.SnapshotFooter
		case rec.Offset >= from:
			if err := r.record(rec.Value); err != nil {
				return fmt.Errorf("record %d: %w", rec.Offset, err)
			}
		}
	}
	return nil
}
