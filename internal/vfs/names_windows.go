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

// trashSuffix is the suffix of a file that is waiting to be removed.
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

// replaceOpen renames a file over another file in the same directory, even if the target is open.
// os.Rename cannot do that, but os.Root requests FILE_RENAME_POSIX_SEMANTICS, which NTFS supports.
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

// clearTrash makes the name of a removed file available again, by renaming the file. Without POSIX
// semantics, the name stays in use until the last reader closes the file, which may take hours.
func clearTrash(name string) bool {
	aside := filepath.Join(filepath.Dir(name), rand.Text()+trashSuffix)
	if os.Rename(name, aside) != nil {
		return false
	}
	_ = os.Remove(aside) // the original name is free even if this fails
	return true
}

// remove removes a file. If the file is open, remove first renames it. Otherwise, on a file system
// without POSIX semantics, the file would keep its name and readers would treat it as part of the log.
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

// isOpen reports whether any process has the file open for reading or writing.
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
