package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// IsLogDirectory reports whether a directory is one of many partitions. Kafka makes
// these files when it starts, and OpenDir does.
func IsLogDirectory(fsys vfs.FS, path string) bool {
	for _, name := range []string{layout.MetaPropertiesName, layout.RecoveryPointName} {
		if _, err := fsys.Stat(filepath.Join(path, name)); err == nil {
			return true
		}
	}
	return false
}

// Located is the path of a log under which it lies in its log directory, if it does: a link
// to it from elsewhere has none of what counts around it, a broker's lock and checkpoints.
func Located(fsys vfs.FS, dir string) string {
	target := vfs.Resolve(fsys, dir)
	if target != dir && !IsLogDirectory(fsys, filepath.Dir(dir)) && IsLogDirectory(fsys, filepath.Dir(target)) {
		return target
	}
	return dir
}

// linked reports whether a directory, and not just one above it, is a link.
func linked(fsys vfs.FS, dir string) bool {
	parent, name := filepath.Split(dir)
	return vfs.Resolve(fsys, dir) != filepath.Join(vfs.Resolve(fsys, filepath.Clean(parent)), name)
}

// logDirectories are those that a log lies in: the one around its path and, where that is a
// link, the one around what it leads to.
func logDirectories(fsys vfs.FS, dir string) []string {
	var around []string
	parent, other := filepath.Dir(dir), filepath.Dir(vfs.Resolve(fsys, dir))
	if IsLogDirectory(fsys, parent) {
		around = append(around, parent)
	}
	if other != parent && other != vfs.Resolve(fsys, parent) && IsLogDirectory(fsys, other) {
		around = append(around, other)
	}
	return around
}

// inLogDirectory reports whether a broker may have the log, too.
func (d *Dir) inLogDirectory() bool {
	return d.Host != nil || IsLogDirectory(d.FS, filepath.Dir(d.Path))
}

// markNoBrokerSince leaves the mark by which the next open knows that the state files are
// the last word on this log. The checkpoints of a log directory are up to a minute
// behind them; but where a broker has had the log meanwhile, which may have truncated
// it and written to it again, they are what counts, and nothing else tells that it has.
// So the mark is a file that a broker removes, whatever else it finds: when it loads a
// log all files go whose names end with ".deleted"
// (LogLoader.removeTempFilesAndCollectSwapFiles).
//
// It comes after the state files, which have taken in what a broker has left. On a full
// disk there is none, and the next open is as careful as this one was.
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
	if d.Host != nil && !d.readOnly {
		return d.Host.BrokerClosed()
	}
	if d.markerRemoved {
		return true
	}
	_, err := d.FS.Stat(filepath.Join(filepath.Dir(d.Path), layout.CleanShutdownName))
	return err == nil
}

// RemoveCleanMarker comes before the first change to a directory that lies in a log directory, and
// not without one. The marker of a clean shutdown goes: a broker that found it after a crash
// of ours would not look for what the crash has left. Without it a broker checks all its
// logs, and cuts those that are damaged. Calling it again does no harm.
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
