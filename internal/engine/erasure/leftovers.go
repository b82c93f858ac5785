package erasure

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file removes files that may have erased records, and that the log does not need.

// RemoveCaches removes the cache of remote segments from the directory of a log, and from its log directory `root`,
// which may be "".
func RemoveCaches(fsys vfs.FS, path, root string) error {
	dirs := []string{path}
	if root != "" && !brokermeta.HadBroker(fsys, root) { // a broker's cache has only indexes
		dirs = append(dirs, root)
	}
	for _, dir := range dirs {
		cache := filepath.Join(dir, layout.RemoteCacheName)
		_, err := fsys.Stat(cache)
		if err == nil {
			err = errors.Join(vfs.RemoveTree(fsys, cache), fsys.SyncDir(dir))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// RemoveDeletedFiles durably removes the deleted segments of a log, and an unfinished record of its tail.
func RemoveDeletedFiles(fsys vfs.FS, dir string) error {
	entries, err := fsys.ReadDir(dir)
	for _, entry := range entries {
		f, _ := layout.ParseFile(entry.Name())
		if (f.Kind == layout.Log && f.State == layout.Deleted) || f.Name == layout.TailTempName {
			err = errors.Join(err, vfs.RemoveIfExists(fsys, filepath.Join(dir, f.Name)))
		}
	}
	return errors.Join(err, fsys.SyncDir(dir))
}
