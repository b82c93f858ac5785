package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// LockHeld reports whether the named file has an exclusive lock, which is the lock that a writer
// takes. It does not create the file, and reports false if the file is missing. On Linux it only
// queries the kernel; elsewhere it takes a shared lock and releases it at once. The result may be
// stale by the time it is returned.
//
// A file system without a LockHeld method reports false.
func LockHeld(fsys FS, name string) (bool, error) {
	if f, ok := fsys.(interface {
		LockHeld(name string) (bool, error)
	}); ok {
		return f.LockHeld(name)
	}
	return false, nil
}

func (osFS) LockHeld(name string) (held bool, err error) {
	f, err := openFile(name, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return lockHeld(f)
}

// LockNamed reports whether the path that was passed to FS.Lock still refers to the locked file. If it
// does not, the directory was moved or the lock file was removed, and the path may now lead to files
// that another process has locked. LockNamed reports true for a lock without a Named method.
func LockNamed(lock io.Closer) (bool, error) {
	if l, ok := lock.(interface{ Named() (bool, error) }); ok {
		return l.Named()
	}
	return true, nil
}

func (l heldLock) Named() (bool, error) {
	if l.record.lost() {
		return false, fmt.Errorf("%w on the other side of a shared folder, while this process was paused", &LockError{Name: l.Name()})
	}
	locked, err := l.Stat()
	if err != nil {
		return false, err
	}
	found, err := stat(l.Name())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(locked, found), err
}

// SameFile reports whether two results of Stat describe the same file or directory. It always reports
// true for a file system without file identities, such as an in-memory file system.
func SameFile(a, b fs.FileInfo) bool {
	a, b = original(a), original(b)
	return os.SameFile(a, b) || !isReal(a)
}

// Resized returns info with another size. For SameFile it still describes the same file.
func Resized(info fs.FileInfo, size int64) fs.FileInfo { return resized{original(info), size} }

type resized struct {
	fs.FileInfo
	size int64
}

func (r resized) Size() int64 { return r.size }

func original(info fs.FileInfo) fs.FileInfo {
	if r, ok := info.(resized); ok {
		return r.FileInfo
	}
	return info
}

// isReal reports whether info comes from the operating system.
func isReal(info fs.FileInfo) bool { return os.SameFile(info, info) }
