//go:build !unix

package vfs

import (
	"io/fs"
	"os"
)

// Owner returns the user and the group that own a file, if the system has such numbers.
func Owner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }

func mkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }
