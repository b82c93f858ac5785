package backup

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file removes from the target of a restore or of a standby what the store does not have. It removes only
// the kinds of files that seglog and Kafka write, and follows no symlink to do so.

// IsOwn reports whether seglog or Kafka writes files of this name. `where` is layout.InLog or layout.InDir.
func IsOwn(name string, where int) bool {
	if f, ok := layout.ParseFile(name); ok {
		return where == layout.InLog || !f.Kind.Segment()
	}
	stem := strings.TrimSuffix(strings.TrimSuffix(name, layout.TempSuffix), layout.DeletedSuffix)
	return slices.ContainsFunc(layout.AddedFiles, func(a layout.Added) bool {
		return a.Matches(name, where) || a.Matches(stem, where)
	})
}

func isLogFile(e fs.DirEntry) bool { return IsOwn(e.Name(), layout.InLog) }

// HasOwnFiles reports whether a directory has a partition, or any file of a log, a log directory or a store.
func HasOwnFiles(fsys vfs.FS, dir string) (bool, error) {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	ofStores := []string{layout.StoreLockName, layout.BackupLockName, layout.BackupManifestName}
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		name := e.Name()
		if _, err := layout.ParseDir(name); err == nil && vfs.IsDir(fsys, dir, e) {
			return true
		}
		return !IsLocal(name) && (IsOwn(name, layout.InDir) || isLogFile(e) || slices.Contains(ofStores, name))
	}), err
}

// RemoveStray removes the entry e of the folder dir, unless it belongs to somebody else.
func (r *Restore) RemoveStray(dir string, where int, e fs.DirEntry) error {
	path := filepath.Join(r.Target, dir, e.Name())
	if name, err := layout.ParseDir(e.Name()); err == nil && dir == "." && vfs.IsDir(r.FS, r.Target, e) {
		if name.State != layout.Live && name.State != layout.Deleted {
			return nil
		}
		return r.removePartition(e)
	}
	switch {
	case !IsOwn(e.Name(), where):
		return nil
	case e.IsDir():
		return vfs.RemoveTree(r.FS, path)
	}
	return r.FS.Remove(path)
}

// removePartition removes the directory of a deleted partition. If it has other people's files too, these stay in
// a directory that is not named like a partition.
func (r *Restore) removePartition(e fs.DirEntry) error {
	path := filepath.Join(r.Target, e.Name())
	entries, err := r.FS.ReadDir(path)
	if err != nil {
		return err
	}
	others := len(slices.DeleteFunc(slices.Clone(entries), isLogFile))
	switch {
	case others > 0 && others == len(entries): // it is only named like a partition
		return nil
	case !e.IsDir():
		return r.FS.Remove(path)
	case others == 0:
		return vfs.RemoveTree(r.FS, path)
	}
	kept := layout.UnshippedPrefix + randomHex(4) + "." + e.Name()[:min(len(e.Name()), 150)] + ".files"
	if err := r.FS.Rename(path, filepath.Join(r.Target, kept)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := r.RemoveStray(kept, layout.InLog, e); err != nil {
			return err
		}
	}
	return nil
}
