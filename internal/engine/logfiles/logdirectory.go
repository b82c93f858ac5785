package logfiles

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// IsLogDirectory reports whether path is a log directory, the parent of partition directories. Kafka
// at startup and OpenDir both create the files that IsLogDirectory checks for. A journal counts too, so
// that the loss of those files does not hide it.
func IsLogDirectory(fsys vfs.FS, path string) bool {
	for _, name := range []string{layout.MetaPropertiesName, layout.RecoveryPointName, layout.JournalDirName} {
		if _, err := fsys.Stat(filepath.Join(path, name)); err == nil {
			return true
		}
	}
	return false
}

// Located returns the target of dir if dir is a symlink from outside into a log directory, and
// otherwise dir. The broker's lock and checkpoints are next to the target, not the link.
func Located(fsys vfs.FS, dir string) string {
	target := fsys.Resolve(dir)
	if target != dir && !IsLogDirectory(fsys, filepath.Dir(dir)) && IsLogDirectory(fsys, filepath.Dir(target)) {
		return target
	}
	return dir
}

// Linked reports whether dir itself, not just an ancestor, is a symlink.
func Linked(fsys vfs.FS, dir string) bool {
	parent, name := filepath.Split(dir)
	return fsys.Resolve(dir) != filepath.Join(fsys.Resolve(filepath.Clean(parent)), name)
}

// LinkedSegments returns the targets of the segments in dir that are symbolic links, by base offset. A deletion removes
// only the link.
func LinkedSegments(fsys vfs.FS, dir string) map[int64]string {
	targets := map[int64]string{}
	entries, _ := fsys.ReadDir(dir) // an unreadable directory has none
	for _, e := range entries {
		if f, _ := layout.ParseFile(e.Name()); f.Kind == layout.Log && f.State == layout.Live && e.Type()&fs.ModeSymlink != 0 {
			targets[f.Base] = fsys.Resolve(filepath.Join(dir, e.Name()))
		}
	}
	return targets
}

// LinkTargets returns the paths that keep records when the partition at dir is deleted.
func LinkTargets(fsys vfs.FS, dir string) (paths []string) {
	if Linked(fsys, dir) {
		paths = append(paths, fsys.Resolve(dir))
	}
	return append(paths, slices.Sorted(maps.Values(LinkedSegments(fsys, dir)))...)
}

// logDirectories returns the log directories that contain a log: the parent of its path and, for a
// symlink, the parent of the target.
func logDirectories(fsys vfs.FS, dir string) []string {
	var around []string
	parent, other := filepath.Dir(dir), filepath.Dir(fsys.Resolve(dir))
	if IsLogDirectory(fsys, parent) {
		around = append(around, parent)
	}
	if other != parent && other != fsys.Resolve(parent) && IsLogDirectory(fsys, other) {
		around = append(around, other)
	}
	return around
}

// inLogDirectory reports whether the log is in a log directory, where a broker may load it too.
func (d *Dir) inLogDirectory() bool {
	return d.Host != nil || IsLogDirectory(d.FS, filepath.Dir(d.Path))
}

// markNoBrokerSince creates the marker that lets the next open trust the state files over the log
// directory's checkpoints. The checkpoints lag the state files by up to a minute. But if a broker has
// loaded the log meanwhile, it may have truncated and appended, so the checkpoints must take
// precedence. No other file shows that a broker has loaded the log. The marker is therefore a file
// that a broker always removes: when it loads a log, it deletes every file ending in ".deleted"
// (LogLoader.removeTempFilesAndCollectSwapFiles).
//
// The marker is written after the state files have been merged with the broker's state. On a full
// disk no marker is written, so the next open consults the checkpoints again.
func (d *Dir) markNoBrokerSince() error {
	if d.noBrokerSince || d.Foreign() && d.pending.Load() || !d.inLogDirectory() {
		return nil
	}
	err := vfs.MakeEmpty(d.FS, filepath.Join(d.Path, layout.UntouchedName))
	if err == nil {
		err = d.FS.SyncDir(d.Path)
	}
	if vfs.IsNoSpace(err) {
		return nil
	}
	d.noBrokerSince = err == nil
	return err
}

// BrokerClosed reports whether this is a partition of a broker that was shut
// down properly.
func (d *Dir) BrokerClosed() bool {
	if d.IsCopyOfOpenLog() { // an earlier copy into the directory may have left the marker
		return false
	}
	if d.Host != nil && !d.readOnly {
		return d.Host.BrokerClosed()
	}
	if d.markerRemoved {
		return true
	}
	_, err := d.FS.Stat(filepath.Join(filepath.Dir(d.Path), layout.CleanShutdownName))
	return err == nil
}

// RemoveCleanMarker removes the clean shutdown marker of the enclosing log directories. Call it
// before the first change to the log, and only if there is a change. A broker that found the marker
// after a seglog crash would skip recovery. Without the marker, a broker checks all its logs and
// truncates the damaged ones. The call is idempotent.
func (d *Dir) RemoveCleanMarker() error {
	if len(d.logDirectories) == 0 {
		return nil
	}
	d.markerRemoved = d.BrokerClosed()
	for _, dir := range d.logDirectories {
		if err := RemoveCleanMarker(d.FS, dir); err != nil {
			return err
		}
	}
	return nil
}

// RemoveCleanMarker removes the marker of a clean shutdown from a log directory,
// durably.
func RemoveCleanMarker(fsys vfs.FS, path string) error {
	err := fsys.Remove(filepath.Join(path, layout.CleanShutdownName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fsys.SyncDir(path)
}
