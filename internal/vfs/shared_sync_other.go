//go:build !linux

package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// openForSyncAll returns nil, because only Linux can wait for the sync of a whole file system. So the
// other functions are never called.
func openForSyncAll(string) (*os.File, uint64) { return nil, 0 }

func deviceOf(fs.FileInfo) uint64   { return 0 }
func syncFileSystem(*os.File) error { return errors.ErrUnsupported }
func writebackError(*os.File) error { return errors.ErrUnsupported }
