package vfs

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/windows"
)

// lockRange returns the start of the range to lock, and the high word of its length. That is the largest possible
// range, as a JVM locks it. Locks are mandatory here, so in a segment the range begins beyond all data.
func lockRange(f *os.File) (start *windows.Overlapped, lengthHigh uint32) {
	if filepath.Ext(f.Name()) == ".log" {
		return &windows.Overlapped{OffsetHigh: 1}, 0
	}
	return new(windows.Overlapped), math.MaxInt32
}

// lockFile locks the file. The PID of a conflicting holder is not available.
func lockFile(f *os.File, mode LockMode) error {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if mode == Exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err := control(f, func(fd uintptr) error {
		start, lengthHigh := lockRange(f)
		return windows.LockFileEx(windows.Handle(fd), flags, 0, math.MaxUint32, lengthHigh, start)
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, windows.ERROR_LOCK_VIOLATION), errors.Is(err, windows.ERROR_IO_PENDING):
		return &LockError{Name: f.Name()}
	}
	return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
}

func unlockFile(f *os.File) error {
	err := control(f, func(fd uintptr) error {
		start, lengthHigh := lockRange(f)
		return windows.UnlockFileEx(windows.Handle(fd), 0, math.MaxUint32, lengthHigh, start)
	})
	if err != nil {
		return &fs.PathError{Op: "unlock", Path: f.Name(), Err: err}
	}
	return nil
}
