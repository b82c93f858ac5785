package removal

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
)

// This file serves readers, which must not complete a new end.

// View returns a file system in which the log reads as it will after Redo, with its rewind in the log's own
// seglog.rewound. Once the new end is complete, the view shows the files as they are. It needs no lock.
func (f Files) View() (vfs.FS, error) {
	m := f.Dir.Manifest()
	v := &view{FS: f.FS, disk: f.FS, NewEnd: m.NewEnd, birth: vfs.BirthID(f.FS, f.Path), added: map[string]func() ([]byte, error){}}
	if !v.Empties() {
		tail, err := f.tailBesideWriter(v.NewEnd)
		if err != nil {
			return nil, err
		}
		v.FS = tail.View(f.FS, v.pending)
	}
	if v.BeginsSegment() {
		v.added[layout.LogName(v.Offset)] = func() ([]byte, error) { return nil, nil }
	}
	if v.Has(manifest.Truncates) {
		v.added[layout.RewoundName] = sync.OnceValues(func() ([]byte, error) {
			r, err := f.describeFiles(m)
			if err != nil {
				return nil, err
			}
			return rewound.InLog{FS: f.FS, Path: f.Path}.Including(r)
		})
	}
	return v, nil
}

// WithoutView returns the file system that View was given.
func WithoutView(fsys vfs.FS) vfs.FS {
	if v, ok := fsys.(*view); ok {
		return v.disk
	}
	return fsys
}

// tailBesideWriter is tailOf while a writer may be overwriting the batch. It does that only while it has a journal.Tail.
func (f Files) tailBesideWriter(e manifest.NewEnd) (journal.Tail, error) {
	t, damaged, err := f.tailOf(e)
	if !damaged {
		return t, err
	}
	f.FS, err = journal.ViewTail(f.FS, f.Path)
	if err != nil {
		return t, err
	}
	t, _, err = f.tailOf(e)
	return t, err
}

// view hides the files that a new end voids, and adds those that it creates.
type view struct {
	vfs.FS // it has the segment Base as it will be
	manifest.NewEnd
	disk      vfs.FS
	birth     uint64
	added     map[string]func() ([]byte, error)
	completed atomic.Bool
}

// pending reports whether dir is the log, and the new end is not complete. The caller must use the files afterwards.
func (v *view) pending(dir string) bool {
	if v.completed.Load() || vfs.BirthID(v.disk, filepath.Clean(dir)) != v.birth {
		return false
	}
	st, err := (&checkpoint.StateFiles{FS: v.disk, Dir: dir}).Read()
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	_, err = v.disk.Stat(filepath.Join(dir, layout.UntouchedName))
	if !IsIncomplete(v.NewEnd, st, !errors.Is(err, fs.ErrNotExist)) {
		v.completed.Store(true)
		return false
	}
	return true
}

func (v *view) hides(name string) bool {
	return voids(v.NewEnd, name) || v.Empties() && (name == layout.TiersName || name == layout.OffloadedName)
}

// open returns the file that the view has in place of the real one. The result is nil, without an error, for a file
// that it does not replace.
func (v *view) open(path string) (vfs.File, error) {
	dir, name := filepath.Split(path)
	content := v.added[name]
	if content == nil && !v.hides(name) || !v.pending(dir) {
		return nil, nil
	}
	if content == nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
	}
	data, err := content()
	return inMemory(name, data), err
}

func inMemory(name string, data []byte) vfs.File {
	// The time is no whole millisecond, which would mean that a compaction has written the file.
	return vfs.ReadOnlyFile(name, int64(len(data)), time.Unix(0, 1), bytes.NewReader(data))
}

// OpenFile implements vfs.FS.
func (v *view) OpenFile(path string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag == os.O_RDONLY {
		if file, err := v.open(path); err != nil {
			return nil, err
		} else if file != nil {
			return file, nil
		}
	}
	return v.FS.OpenFile(path, flag, perm)
}

// Stat implements vfs.FS.
func (v *view) Stat(path string) (fs.FileInfo, error) {
	if file, err := v.open(path); err != nil {
		return nil, err
	} else if file != nil {
		return file.Stat()
	}
	return v.FS.Stat(path)
}

// ReadDir implements vfs.FS.
func (v *view) ReadDir(dir string) ([]fs.DirEntry, error) {
	pending := v.pending(dir)
	entries, err := v.FS.ReadDir(dir)
	if err != nil || !pending {
		return entries, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return v.hides(e.Name()) })
	if v.BeginsSegment() {
		info, _ := inMemory(layout.LogName(v.Offset), nil).Stat() // it cannot fail
		entries = append(entries, fs.FileInfoToDirEntry(info))
		slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	}
	return entries, nil
}
