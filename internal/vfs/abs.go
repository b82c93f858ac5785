package vfs

import "path/filepath"

// Abs returns a name for the file that does not depend on the working directory. Call it before
// storing a name, since a relative one refers to another file after os.Chdir. A nil fsys is the
// operating system's file system.
//
// A file system without an Abs method has no working directory, so its names are returned
// unchanged.
func Abs(fsys FS, name string) (string, error) {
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

// Abs returns the empty name unchanged: it names no file, not the working directory.
func (osFS) Abs(name string) (string, error) {
	if name == "" {
		return "", nil
	}
	return filepath.Abs(name)
}
