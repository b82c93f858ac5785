//go:build !linux

package vfs

import (
	"errors"
	"os"
)

// allocateMapped is unsupported outside Linux, because fsync is not known to flush writes made through
// a mapping there, and because Windows cannot truncate a mapped file.
func allocateMapped(*os.File, int64, int64) error { return errors.ErrUnsupported }

func smallPages([]byte) {}
