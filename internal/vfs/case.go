package vfs

import (
	"path/filepath"
	"strings"
)

// IgnoresCase reports whether the directory of an existing file takes names that differ only
// in case for one, as is usual on Windows and macOS. The file's name has lower-case letters.
// A file system without a method of this name tells case apart.
func IgnoresCase(fsys FS, file string) bool {
	f, ok := fsys.(interface{ IgnoresCase(file string) bool })
	return ok && f.IgnoresCase(file)
}

func (osFS) IgnoresCase(file string) bool {
	dir, name := filepath.Split(file)
	_, err := stat(dir + strings.ToUpper(name))
	return err == nil
}
