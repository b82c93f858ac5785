package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"
)

// OS is the file system of the operating system. It has no state.
var OS osFS

type osFS struct{}

var _ FS = OS

// TempDir returns the operating system's directory for temporary files.
func TempDir() string { return os.TempDir() }

func (osFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := withDescriptor(func() (*os.File, error) { return openFile(name, flag, perm) })
	if err != nil {
		return nil, MarkNoSpace(err)
	}
	return &osFile{File: f}, nil
}

func (osFS) Stat(name string) (fs.FileInfo, error)        { return stat(name) }
func (osFS) MkdirAll(name string, perm fs.FileMode) error { return mkdirAll(name, perm) }
func (osFS) Rename(oldname, newname string) error         { return MarkNoSpace(rename(oldname, newname)) }
func (osFS) Remove(name string) error                     { return MarkNoSpace(remove(name)) }

// SyncDir waits longer for a free file descriptor than other calls do, because a failed sync puts the
// log into the failed state.
func (osFS) SyncDir(name string) error {
	if synced, err := syncDirInGroup(name); synced {
		return err
	}
	return syncDirAlone(name)
}

func syncDirAlone(name string) error {
	for began := time.Now(); ; {
		_, err := withDescriptor(func() (any, error) { return nil, syncDir(name) })
		if !IsShortage(err) || time.Since(began) > 10*time.Second {
			return MarkNoSpace(err)
		}
	}
}

// SetModTime does not change the access time.
func (osFS) SetModTime(name string, t time.Time) error {
	return MarkNoSpace(os.Chtimes(name, time.Time{}, t))
}

func (osFS) FreeSpace(dir string) (int64, error) {
	free, _, err := diskSpace(dir)
	if err != nil {
		return 0, &fs.PathError{Op: "free space", Path: dir, Err: err}
	}
	return free, nil
}

// lockAttempts limits how often Lock retries after finding that the file it has just locked was
// removed. A retry happens only if another process has removed the file again.
const lockAttempts = 16

func (osFS) Lock(name string, mode LockMode) (io.Closer, error) {
	for range lockAttempts {
		f, err := withDescriptor(func() (*os.File, error) { return openLock(name, mode) })
		if err != nil {
			return nil, MarkNoSpace(err)
		}
		if err := takeLock(f, mode); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		// A Kafka broker removes its lock file when it stops. If it did so between our open and our
		// lock, then we have locked an unlinked file, which excludes no other process.
		if sameFile(f, name) {
			record, err := recordHolder(f, mode)
			lock := heldLock{f, record}
			if err != nil {
				return nil, errors.Join(err, lock.Close())
			}
			return lock, nil
		}
		if err := f.Close(); err != nil {
			return nil, err
		}
	}
	return nil, &LockError{Name: name}
}

// heldLock is a locked file. Close unlocks the file explicitly, because closing alone releases the
// lock only when the last copy of the descriptor is closed, and a child process briefly holds a copy
// between fork and exec.
type heldLock struct {
	*os.File
	record *holderRecord
}

func (l heldLock) Close() error {
	l.record.release()
	return errors.Join(unlockFile(l.File), l.File.Close())
}

// openLock opens the lock file, creating it if needed. For a shared lock it opens an existing file
// read-only, so that the lock works without write permission.
func openLock(name string, mode LockMode) (*os.File, error) {
	if mode == Exclusive {
		return openFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	}
	f, err := openFile(name, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return openFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	}
	return f, err
}

func sameFile(f *os.File, name string) bool {
	opened, err := f.Stat()
	if err != nil {
		return false
	}
	named, err := stat(name)
	return err == nil && os.SameFile(opened, named)
}

// osFile implements File. It overrides methods of *os.File such as Sync and Truncate, and inherits
// Name, Chmod, Chown and, on Unix, ReadAt and Stat.
type osFile struct {
	*os.File
	watch *Watch // nil unless the file was opened through one
	// shared says whether the file is in a shared folder. Only Linux sets it.
	shared struct {
		sync.Once
		is bool
	}
}

func (f *osFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.watch.begin().end()
	n, err := writeAt(f.File, b, off)
	return n, MarkNoSpace(err)
}

func (f *osFile) Size() (int64, error) {
	f.refreshIfShared()
	return f.Seek(0, io.SeekEnd)
}

func (f *osFile) Close() error { return MarkNoSpace(f.File.Close()) }

func (f *osFile) Sync() error {
	if synced, err := syncInGroup(f.File); synced {
		return err
	}
	defer f.watch.begin().endSync()
	return MarkNoSpace(syncFile(f.File))
}

func (f *osFile) Truncate(size int64) error {
	err := truncate(f.File, size)
	if refusedWhileMapped(err) {
		return &fs.PathError{Op: "truncate", Path: f.Name(), Err: errors.Join(ErrMapped, err)}
	}
	return MarkNoSpace(err)
}

func (f *osFile) Preallocate(size int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if size < 0 {
		return &fs.PathError{Op: "preallocate", Path: f.Name(), Err: fs.ErrInvalid}
	}
	old := info.Size()
	err = allocate(f.File, old, size)
	if errors.Is(err, errors.ErrUnsupported) {
		err = fillZeros(f.File, old, size)
	}
	if err == nil {
		return nil
	}
	// On a full disk, an allocation can fail after taking some blocks, so restore the old length.
	return errors.Join(&fs.PathError{Op: "preallocate", Path: f.Name(), Err: MarkNoSpace(err)}, f.File.Truncate(old))
}

// control runs the function `call` with f's descriptor. The descriptor stays open until the function
// returns, even if f is closed concurrently.
func control(f *os.File, call func(fd uintptr) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	if err := conn.Control(func(fd uintptr) { result = call(fd) }); err != nil {
		return fs.ErrClosed // Control fails only for a closed file
	}
	return result
}

// fillZeros writes zeros to the range [old, size). It never overwrites existing bytes.
func fillZeros(f io.WriterAt, old, size int64) error {
	if old >= size {
		return nil
	}
	zeros := make([]byte, min(size-old, 256<<10))
	for old < size {
		n, err := WriteFull(f, zeros[:min(size-old, int64(len(zeros)))], old)
		old += int64(n)
		if err != nil {
			return err
		}
	}
	return nil
}

// SkipDriveFlush makes a sync on macOS a plain fsync, which does not wait for the drive. Only package effort sets
// it, before the tests of a package start.
var SkipDriveFlush bool
