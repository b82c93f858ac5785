package vfs

import (
	"errors"
	"os"
	"runtime"
	"syscall"
)

// Link gives a file a second name, as link(2) does. It fails with fs.ErrExist if that name is taken. On a network
// file system the server decides that, whereas Stat may answer from the client's cache. The error matches
// errors.ErrUnsupported if the file system has no hard links, and on Windows.
func Link(fsys FS, oldname, newname string) error {
	if f, ok := fsys.(interface{ Link(string, string) error }); ok {
		return f.Link(oldname, newname)
	}
	return errors.ErrUnsupported
}

func (osFS) Link(oldname, newname string) error {
	if runtime.GOOS == "windows" { // it has no call that makes a link durable on every file system
		return errors.ErrUnsupported
	}
	err := os.Link(oldname, newname)
	if errors.Is(err, syscall.EPERM) { // Linux's answer on FAT
		return errors.Join(errors.ErrUnsupported, err)
	}
	return MarkNoSpace(err)
}

// Revalidate makes the client of a network file system check its cache of the names in a directory. An NFS client
// otherwise remembers for up to a minute that a name is absent. It reports false if the directory cannot be
// opened, or if fsys has no such cache.
func Revalidate(fsys FS, dir string) bool {
	f, ok := fsys.(interface{ Revalidate(string) bool })
	return ok && f.Revalidate(dir)
}

// Revalidate opens the directory, which fetches its attributes: see "close-to-open" in nfs(5).
func (osFS) Revalidate(dir string) bool {
	f, err := os.Open(dir + string(os.PathSeparator) + ".") // the dot keeps a FIFO from being opened
	return err == nil && f.Close() == nil
}
