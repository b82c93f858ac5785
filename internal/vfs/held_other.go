//go:build !linux

package vfs

import (
	"errors"
	"os"
	"time"
)

func lockHeld(f *os.File) (bool, error) {
	err := lockFile(f, Shared)
	if errors.Is(err, ErrLocked) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return false, unlockFile(f) // unlock explicitly, because Windows may be slow to do so on close
}

// takeLock retries for about 200 ms, because the conflicting lock may be short-lived. It may belong to
// a reader that is probing in lockHeld or, on Windows, to a process that has just died.
func takeLock(f *os.File, mode LockMode) error {
	err := lockFile(f, mode)
	for pause := time.Millisecond; errors.Is(err, ErrLocked) && pause < 20*time.Millisecond; pause += time.Millisecond {
		time.Sleep(pause)
		err = lockFile(f, mode)
	}
	return err
}
