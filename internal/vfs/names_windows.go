package vfs

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/windows"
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

// remove first renames a file that someone has open. Without POSIX semantics it would keep
// its name, and readers would take it for a part of the log.
func remove(name string) error {
	if !strings.HasSuffix(name, trashSuffix) && isOpen(name) {
		switch err := rename(name, name+trashSuffix); {
		case err == nil:
			name += trashSuffix
		case isBusy(err):
			return err
		}
	}
	return whileBusy(func() error { return os.Remove(name) })
}

// isOpen reports whether anyone reads or writes the file.
func isOpen(name string) bool {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return false
	}
	const shareNothing = 0
	handle, err := windows.CreateFile(path, windows.DELETE, shareNothing, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_OPEN_REPARSE_POINT, 0)
	if err == nil {
		_ = windows.CloseHandle(handle) // nothing was written
	}
	return err == windows.ERROR_SHARING_VIOLATION
}

func mkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }
