//go:build unix && !linux

package vfs

import (
	"io/fs"
	"syscall"
)

func birthID(_ string, info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Ino) }
