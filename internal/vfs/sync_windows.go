package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

var reOpenFile = windows.NewLazySystemDLL("kernel32.dll").NewProc("ReOpenFile")

// syncFile calls FlushFileBuffers, which needs a handle with write access. If f was opened read-only,
// syncFile flushes through a second handle. That works because all handles share the file's cache.
func syncFile(f *os.File) error {
	err := f.Sync()
	if !errors.Is(err, windows.ERROR_ACCESS_DENIED) {
		return err
	}
	if err := control(f, flushReopened); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

func flushReopened(fd uintptr) error {
	var handle windows.Handle
	err := whileBusy(func() error {
		h, _, err := reOpenFile.Call(fd, windows.GENERIC_WRITE, shareAll, 0)
		if handle = windows.Handle(h); handle == windows.InvalidHandle {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(windows.FlushFileBuffers(handle), windows.CloseHandle(handle))
}

// syncDir flushes a directory. NTFS supports this through a handle that has the right to add entries
// to the directory. If the file system or the permissions do not allow the flush, syncDir returns nil,
// because there is no alternative.
func syncDir(name string) error {
	const addFile, addDirectory = windows.FILE_WRITE_DATA, windows.FILE_APPEND_DATA
	err := whileBusy(func() error {
		handle, err := openExisting(name, addFile)
		if err == windows.ERROR_ACCESS_DENIED {
			handle, err = openExisting(name, addDirectory) // the only such right that users have in C:\
		}
		if err == nil {
			defer windows.CloseHandle(handle)
			err = windows.FlushFileBuffers(handle)
		}
		if err == windows.ERROR_ACCESS_DENIED || isUnsupported(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return &fs.PathError{Op: "sync", Path: name, Err: err}
	}
	return nil
}

// isUnsupported reports whether err means that the file system does not implement the call.
func isUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || err == windows.ERROR_INVALID_FUNCTION || err == windows.ERROR_INVALID_PARAMETER
}
