package vfs

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// trashSuffix ends the name of a file that only waits to be removed.
const trashSuffix = ".deleted"

func rename(oldname, newname string) error {
	return whileBusy(func() error {
		err := os.Rename(oldname, newname)
		if !isBusy(err) {
			return err
		}
		if replaceOpen(oldname, newname) == nil {
			return nil
		}
		if strings.HasSuffix(newname, trashSuffix) && clearTrash(newname) {
			return os.Rename(oldname, newname)
		}
		return err
	})
}

// replaceOpen replaces a file that someone has open, within one directory. os.Rename cannot,
// but os.Root asks for FILE_RENAME_POSIX_SEMANTICS, which NTFS has.
func replaceOpen(oldname, newname string) error {
	dir := filepath.Dir(oldname)
	if dir != filepath.Dir(newname) {
		return errors.ErrUnsupported
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.Rename(filepath.Base(oldname), filepath.Base(newname))
}

// clearTrash frees the name of a removed file. Without POSIX semantics the name stays
// taken until the last reader closes the file, which may be hours away.
func clearTrash(name string) bool {
	aside := filepath.Join(filepath.Dir(name), rand.Text()+trashSuffix)
	if os.Rename(name, aside) != nil {
		return false
	}
	_ = os.Remove(aside) // the name is free either way
	return true
}

func remove(name string) error { return whileBusy(func() error { return os.Remove(name) }) }

func mkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }
