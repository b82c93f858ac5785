package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE

// openFile is like os.OpenFile, but adds FILE_SHARE_DELETE, so that an open segment can be renamed and
// removed as on Unix.
func openFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	var handle windows.Handle
	err := whileBusy(func() (err error) {
		handle, err = createFile(name, flag, perm)
		if err == windows.ERROR_ACCESS_DENIED {
			if info, cannot := os.Stat(name); cannot == nil && info.IsDir() {
				return syscall.EISDIR
			}
		}
		return err
	})
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	f := os.NewFile(uintptr(handle), name)
	if flag&os.O_TRUNC != 0 {
		if err := truncate(f, 0); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return f, nil
}

func createFile(name string, flag int, perm fs.FileMode) (windows.Handle, error) {
	if flag&os.O_APPEND != 0 {
		return 0, fs.ErrInvalid
	}
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return 0, err
	}
	var access uint32
	attributes := uint32(windows.FILE_ATTRIBUTE_NORMAL)
	switch flag & (os.O_RDONLY | os.O_WRONLY | os.O_RDWR) {
	case os.O_WRONLY:
		access = windows.GENERIC_WRITE
	case os.O_RDWR:
		access = windows.GENERIC_READ | windows.GENERIC_WRITE
	default:
		access = windows.GENERIC_READ
		attributes |= windows.FILE_FLAG_BACKUP_SEMANTICS // required to open a directory
	}
	disposition := uint32(windows.OPEN_EXISTING)
	switch {
	case flag&(os.O_CREATE|os.O_EXCL) == os.O_CREATE|os.O_EXCL:
		disposition = windows.CREATE_NEW
	case flag&os.O_CREATE != 0:
		disposition = windows.OPEN_ALWAYS
	}
	if flag&os.O_CREATE != 0 && perm&0o200 == 0 {
		attributes = attributes&^windows.FILE_ATTRIBUTE_NORMAL | windows.FILE_ATTRIBUTE_READONLY
	}
	return windows.CreateFile(path, access, shareAll, nil, disposition, attributes, 0)
}

// openExisting opens a file or a directory with all sharing modes, so that it blocks no other opener.
func openExisting(name string, access uint32) (windows.Handle, error) {
	path, err := windows.UTF16PtrFromString(name)
	if err != nil {
		return 0, err
	}
	return windows.CreateFile(path, access, shareAll, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
}

// truncate retries while the file is mapped, because virus scanners briefly map the files they scan.
func truncate(f *os.File, size int64) error {
	if err := f.Truncate(size); !refusedWhileMapped(err) {
		return err
	}
	return whileBusy(func() error { return f.Truncate(size) })
}

// allocate returns ErrUnsupported so that Preallocate writes zeros, which reserves the space on every
// file system.
func allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }

func diskSpace(dir string) (free, total int64, err error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, err
	}
	var available, size uint64
	err = windows.GetDiskFreeSpaceEx(path, &available, &size, nil)
	return int64(available), int64(size), err
}

func refusedWhileMapped(err error) bool { return errors.Is(err, windows.ERROR_USER_MAPPED_FILE) }

func outOfMappings(error) bool { return false }
