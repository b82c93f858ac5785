package vfs

import (
	"errors"
	"io"
	"os"
)

// LockData takes an exclusive lock on an existing data file, which LockHeld then reports. Unlike FS.Lock it
// leaves the content alone, and hinders no read or write. It locks nothing on another file system than OS.
func LockData(fsys FS, name string) (io.Closer, error) {
	if _, ok := fsys.(osFS); !ok {
		return io.NopCloser(nil), nil
	}
	f, err := withDescriptor(func() (*os.File, error) { return openFile(name, os.O_RDWR, 0) })
	if err != nil {
		return nil, err
	}
	if err := takeLock(f, Exclusive); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return dataLock{f}, nil
}

type dataLock struct{ file *os.File }

func (l dataLock) Close() error { return errors.Join(unlockFile(l.file), l.file.Close()) }
