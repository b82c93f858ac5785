//go:build !linux

package vfs

import (
	"errors"
	"os"
)

// allocateMapped is unsupported here: fsync is not known to cover a mapping on these systems, and
// Windows cannot truncate a mapped file.
func allocateMapped(*os.File, int64, int64) error { return errors.ErrUnsupported }

func smallPages([]byte) {}
