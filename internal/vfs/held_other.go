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
	return false, unlockFile(f) // Windows may release the lock of a closed file late
}

// takeLock tries for a fifth of a second. The holder may be only a reader in lockHeld, or
// on Windows a process that has just died.
func takeLock(f *os.File, mode LockMode) error {
	err := lockFile(f, mode)
	for pause := time.Millisecond; errors.Is(err, ErrLocked) && pause < 20*time.Millisecond; pause += time.Millisecond {
		time.Sleep(pause)
		err = lockFile(f, mode)
	}
	return err
}
