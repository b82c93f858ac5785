//go:build unix && !linux

package vfs

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// lockFile locks f with flock. Like an open file description lock on Linux, the lock belongs to f, so
// it also conflicts with a lock taken through a second open in this process. It conflicts with a JVM's
// fcntl lock too, because the BSD kernels, including macOS, keep the flock and fcntl locks of a local
// file in one list. The PID of a conflicting holder is not available.
func lockFile(f *os.File, mode LockMode) error {
	operation := unix.LOCK_EX
	if mode == Shared {
		operation = unix.LOCK_SH
	}
	err := control(f, func(fd uintptr) error {
		return retry(func() error { return unix.Flock(int(fd), operation|unix.LOCK_NB) })
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EWOULDBLOCK):
		return &LockError{Name: f.Name()}
	}
	return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
}

func unlockFile(f *os.File) error {
	err := control(f, func(fd uintptr) error {
		return retry(func() error { return unix.Flock(int(fd), unix.LOCK_UN) })
	})
	if err != nil {
		return &fs.PathError{Op: "unlock", Path: f.Name(), Err: err}
	}
	return nil
}
