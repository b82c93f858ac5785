//go:build unix

package vfs

import (
	"io/fs"
	"syscall"
)

// Links returns the number of hard links of an open file, or 1 if the number is unknown.
func Links(_ File, info fs.FileInfo) uint64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(s.Nlink)
	}
	return 1
}
