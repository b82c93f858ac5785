package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/vfs"
)

// RestoreBeside calls `restore` with a temporary directory next to target, and then gives that the name of the target,
// which must be missing or empty. So a failed restore leaves no partial log.
func RestoreBeside(fsys vfs.FS, target string, restore func(work string) error) (err error) {
	if target, err = vfs.Abs(fsys, target); err != nil {
		return err
	}
	target = fsys.Resolve(target)
	entries, err := fsys.ReadDir(target)
	if len(entries) > 0 {
		return fmt.Errorf("%w: the target holds %q; restore to a new directory", fs.ErrExist, entries[0].Name())
	}
	if err == nil {
		err = fsys.Remove(target)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	work := filepath.Clean(target) + ".seglog-restoring"
	if err := vfs.RemoveTree(fsys, work); err != nil {
		return err
	}
	err = restore(work)
	if err == nil {
		err = fsys.Rename(work, target)
	}
	if err != nil {
		return errors.Join(err, vfs.RemoveTree(fsys, work))
	}
	return fsys.SyncDir(filepath.Dir(work))
}
