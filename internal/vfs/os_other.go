//go:build !linux && !darwin && !windows

package vfs

import (
	"errors"
	"os"
)

func syncFile(f *os.File) error { return f.Sync() }

// allocate is unsupported on this system, so Preallocate writes zeros instead.
func allocate(*os.File, int64, int64) error { return errors.ErrUnsupported }
