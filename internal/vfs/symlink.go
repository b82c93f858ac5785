package vfs

import (
	"io/fs"
	"path/filepath"
)

// Resolve returns the name of the file that symbolic links lead to. A name that leads
// nowhere stays as it is, and so does any of a file system without a method of that name,
// which has no links.
func Resolve(fsys FS, name string) string {
	if f, ok := fsys.(interface{ Resolve(name string) string }); ok {
		return f.Resolve(name)
	}
	return name
}

func (osFS) Resolve(name string) string {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	}
	return name
}

// IsDir reports whether an entry of the directory named dir is one, too, or a link to one.
func IsDir(fsys FS, dir string, e fs.DirEntry) bool {
	if e.Type()&(fs.ModeSymlink|fs.ModeIrregular) == 0 { // a junction of Windows is irregular
		return e.IsDir()
	}
	info, err := fsys.Stat(filepath.Join(dir, e.Name()))
	return err == nil && info.IsDir()
}
