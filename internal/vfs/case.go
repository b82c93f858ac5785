package vfs

import (
	"path/filepath"
	"strings"
)

// IgnoresCase reports whether the directory of an existing file is case-insensitive, as is usual on
// Windows and macOS. The file's name must have lower-case letters. A file system without an
// IgnoresCase method is case-sensitive.
func IgnoresCase(fsys FS, file string) bool {
	f, ok := fsys.(interface{ IgnoresCase(file string) bool })
	return ok && f.IgnoresCase(file)
}

func (osFS) IgnoresCase(file string) bool {
	dir, name := filepath.Split(file)
	_, err := stat(dir + strings.ToUpper(name))
	return err == nil
}
