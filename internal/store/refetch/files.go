package refetch

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// This file writes and removes the files of a log.

func baseAt(found logfiles.Segments, i int) int64 {
	if i < len(found.Bases) {
		return found.Bases[i]
	}
	return math.MaxInt64
}

func isBadCopy(err error) bool { return errors.As(err, new(*backup.DamageError)) }

// download is replace with the content of a stored file.
func (l *Log) download(name string, f backup.File, ready func(vfs.File) error) error {
	return l.replace(name, f.Modified, func(to io.WriterAt) error {
		if f.Size == 0 {
			return nil
		}
		return copyRange(to, 0, l.Store.Open(l.Ctx, name, f), 0, f.Size)
	}, ready)
}

// copyRange copies `size` bytes from the position `at` of `from` to the position `position` of `to`.
func copyRange(to io.WriterAt, position int64, from io.ReaderAt, at, size int64) error {
	buf := make([]byte, min(size, 256<<10))
	for done := int64(0); done < size; done += int64(len(buf)) {
		chunk := buf[:min(int64(len(buf)), size-done)]
		if _, err := vfs.ReadFull(from, chunk, at+done); err != nil {
			return err
		}
		if _, err := vfs.WriteFull(to, chunk, position+done); err != nil {
			return err
		}
	}
	return nil
}

type discard struct{}

func (discard) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// replace durably gives a file the content that the function `fill` writes. modified is in nanoseconds. The
// function `ready`, if not nil, gets the new file while the old one is still in place.
func (l *Log) replace(name string, modified int64, fill func(io.WriterAt) error, ready func(vfs.File) error) error {
	if l.DryRun {
		return fill(discard{})
	}
	fsys, temporary := l.Files.FS, l.path(layout.SpareLogName) // the next open removes such a file
	f, err := vfs.Like(fsys, l.path(name)).OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	if err == nil && ready != nil {
		err = ready(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		_ = fsys.SetModTime(temporary, time.Unix(0, modified)) // it matters only for records without timestamps
		err = fsys.Rename(temporary, l.path(name))
	}
	if err != nil {
		_ = fsys.Remove(temporary)
		return err
	}
	return fsys.SyncDir(l.Files.Path)
}

// removeDerived removes the key index, the resume points, and the files for which `outdated` returns true. They
// are rebuilt when they are needed.
func (l *Log) removeDerived(outdated func(layout.File) bool) error {
	if l.DryRun {
		return nil
	}
	fsys := l.Files.FS
	entries, err := fsys.ReadDir(l.Files.Path)
	err = errors.Join(err, l.Files.RemoveCleanMarker(), l.Files.Points.Forget(), l.Files.AbsorbDurableEnd())
	for _, e := range entries {
		if f, _ := layout.ParseFile(e.Name()); err == nil && (keyindex.IsFile(e.Name()) || f.State == layout.Live && outdated(f)) {
			if err = fsys.Remove(l.path(e.Name())); errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
	}
	return errors.Join(err, fsys.SyncDir(l.Files.Path))
}

func isIndex(f layout.File) bool { return slices.Contains(logfiles.SegmentKinds[1:], f.Kind) }

// openLocal opens a segment's log file. An absent file is empty.
func (l *Log) openLocal(base int64) (f vfs.File, info fs.FileInfo, err error) {
	f, err = l.Files.FS.OpenFile(l.path(layout.LogName(base)), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		f = vfs.ReadOnlyFile(layout.LogName(base), 0, time.Now(), nil)
	} else if err != nil {
		return nil, nil, err
	}
	if info, err = f.Stat(); err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, info, nil
}
