package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// stat asks through a handle. os.Stat leaves the file's identity to be looked up by name
// when os.SameFile needs it, so a file would be the same as the one that has replaced it.
func stat(name string) (fs.FileInfo, error) {
	handle, err := openExisting(name, windows.FILE_READ_ATTRIBUTES)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	if err != nil {
		return os.Stat(name) // os.Stat has fallbacks
	}
	f := os.NewFile(uintptr(handle), name)
	defer f.Close()
	return f.Stat()
}

func readDir(name string) ([]fs.DirEntry, error) {
	var entries []fs.DirEntry
	err := whileBusy(func() (err error) {
		entries, err = os.ReadDir(name)
		return err
	})
	// Windows says "not found" of a file too. Callers would take its name for free, and remove it.
	if errors.Is(err, fs.ErrNotExist) {
		if info, missing := stat(name); missing == nil && !info.IsDir() {
			return nil, &fs.PathError{Op: "list", Path: name, Err: windows.ERROR_DIRECTORY}
		}
	}
	for i, e := range entries {
		if e.Type().IsRegular() {
			entries[i] = freshEntry{e, name}
		}
	}
	return entries, err
}

// freshEntry asks the file for its size. The size in an NTFS directory lags behind
// while a writer has the file open.
type freshEntry struct {
	fs.DirEntry
	dir string
}

func (e freshEntry) Info() (fs.FileInfo, error) { return stat(filepath.Join(e.dir, e.Name())) }

// Links returns the number of hard links of an open file, or 1 if it is unknown.
func Links(f File, info fs.FileInfo) uint64 {
	if !isReal(info) {
		return 1
	}
	handle, err := openExisting(f.Name(), windows.FILE_READ_ATTRIBUTES) // f may be a wrapper
	if err != nil {
		return 1
	}
	defer windows.CloseHandle(handle)
	var about windows.ByHandleFileInformation
	if windows.GetFileInformationByHandle(handle, &about) != nil {
		return 1
	}
	return uint64(about.NumberOfLinks)
}

// Unlinked asks the open handle, since Links needs a name.
func (f *osFile) Unlinked() bool {
	var about windows.ByHandleFileInformation
	err := control(f.File, func(fd uintptr) error { return windows.GetFileInformationByHandle(windows.Handle(fd), &about) })
	return err == nil && about.NumberOfLinks == 0
}
