package vfs

import (
	"io/fs"
	"path/filepath"
)

// ErrEmptyPath is the error for the path "", which is usually an unset variable. It matches fs.ErrNotExist, as the
// operating system's error does.
var ErrEmptyPath error = emptyPathError{}

type emptyPathError struct{}

func (emptyPathError) Error() string { return "the path is empty" }
func (emptyPathError) Unwrap() error { return fs.ErrNotExist }

// Abs returns a name for the file that does not depend on the working directory. Call Abs before
// storing a name, because a relative name refers to a different file after os.Chdir. A nil fsys means
// the operating system's file system.
//
// A file system without an Abs method has no working directory, so its names are returned
// unchanged. An empty name gives ErrEmptyPath.
func Abs(fsys FS, name string) (string, error) {
	if name == "" {
		return "", ErrEmptyPath
	}
	if fsys == nil {
		fsys = OS
	}
	if f, ok := fsys.(interface {
		Abs(name string) (string, error)
	}); ok {
		return f.Abs(name)
	}
	return name, nil
}

// Abs implements the function Abs.
func (osFS) Abs(name string) (string, error) { return filepath.Abs(name) }
