//go:build !linux && !darwin

package vfs

import (
	"io/fs"
	"time"
)

// changeTime returns the modification time, unless that is a whole millisecond, as a cleaner sets it.
func changeTime(info fs.FileInfo) int64 {
	if modified := info.ModTime().UnixNano(); info.Sys() != nil && modified%int64(time.Millisecond) != 0 {
		return modified
	}
	return 0
}
