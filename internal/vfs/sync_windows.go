package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/windows"
)

var reOpenFile = windows.NewLazySystemDLL("kernel32.dll").NewProc("ReOpenFile")

// syncFile is FlushFileBuffers, which needs a handle that may write. For a file that was
// opened for reading it takes a second handle; all handles share the file's cache.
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

// syncDir flushes a directory, which NTFS does for a handle that may add to it. Where the
// file system or the permissions do not allow that, nothing else can be done.
func syncDir(name string) error {
	const addFile, addDirectory = windows.FILE_WRITE_DATA, windows.FILE_APPEND_DATA
	err := whileBusy(func() error {
		handle, err := openExisting(name, addFile)
		if err == windows.ERROR_ACCESS_DENIED {
			handle, err = openExisting(name, addDirectory) // all that users may do in C:\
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

// isUnsupported reports the answers of file systems that lack a call.
func isUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || err == windows.ERROR_INVALID_FUNCTION || err == windows.ERROR_INVALID_PARAMETER
}
