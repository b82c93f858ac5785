//go:build unix

package vfs

import (
	"io/fs"
	"syscall"
)

// Links returns how many names an open file has, or 1 if the system does not tell.
func Links(_ File, info fs.FileInfo) uint64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(s.Nlink)
	}
	return 1
}
