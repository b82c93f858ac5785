// Package ondisk looks at the files of one log, for facts that the library's API does not expose.
package ondisk

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// HeldByWriter reports whether a process holds the lock of dir, or of the broker's log directory
// that contains dir.
func HeldByWriter(fsys vfs.FS, dir string) bool {
	dirs := []string{dir}
	for _, path := range []string{dir, fsys.Resolve(dir)} { // it may be a link
		// Unlike filepath.Dir, this also finds the parent of ".".
		parent := filepath.Join(path, "..")
		if _, err := fsys.Stat(filepath.Join(parent, layout.MetaPropertiesName)); err == nil {
			dirs = append(dirs, parent)
		}
	}
	return slices.ContainsFunc(dirs, func(dir string) bool {
		held, err := fsys.LockHeld(filepath.Join(dir, layout.LockFileName))
		return err == nil && held
	})
}

// LogPath returns the path of a segment's .log file. That is the .swap file if a crash left a committed
// swap. The size identifies which of the two the log has opened.
func LogPath(fsys vfs.FS, dir string, s seglog.SegmentInfo) string {
	swap := filepath.Join(dir, layout.SegmentFileName(layout.Log, s.BaseOffset, layout.Swap))
	if info, err := fsys.Stat(swap); err == nil && info.Size() == s.Size {
		return swap
	}
	return filepath.Join(dir, layout.LogName(s.BaseOffset))
}

// IsLogFile reports whether a path names a file of a log and not its directory.
func IsLogFile(path string) bool {
	_, ours := layout.ParseFile(filepath.Base(path))
	return ours || filepath.Base(path) == layout.TiersName
}

// ChangedConcurrently reports whether err means that a file was deleted or truncated while being read.
func ChangedConcurrently(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF)
}

// TotalSize is the size of the .log files of segments.
func TotalSize(segments []seglog.SegmentInfo) (n int64) {
	for _, s := range segments {
		n += s.Size
	}
	return n
}

// FirstLocal returns the lowest base offset among the segments of a log that are not offloaded.
func FirstLocal(a *app.App, dir string) int64 {
	entries, _ := a.Disk().ReadDir(dir) // in order; an unreadable directory has none
	for _, e := range entries {
		if f, _ := layout.ParseFile(e.Name()); f.Kind == layout.Log && f.State == layout.Live {
			return f.Base
		}
	}
	return 0
}

func Exists(a *app.App, path string) bool {
	_, err := a.FS.Stat(path)
	return err == nil
}

// RemoveMarked unlinks the replaced (.deleted) files. A Dir does that after a delay, which this process
// does not wait for. A Dir that is still open may remove some of them meanwhile.
func RemoveMarked(a *app.App, dir string) error {
	entries, err := a.FS.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && f.State == layout.Deleted {
			if err := vfs.RemoveIfExists(a.FS, filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}
