package vfs

import "path/filepath"

// Abs returns a name for the file that does not depend on the working directory. Call Abs before
// storing a name, because a relative name refers to a different file after os.Chdir. A nil fsys means
// the operating system's file system.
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

// Abs returns an empty name unchanged, because "" means no file rather than the working directory.
func (osFS) Abs(name string) (string, error) {
	if name == "" {
		return "", nil
	}
	return filepath.Abs(name)
}
