package vfs

import (
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// birthID includes the time of creation, because ext4 and xfs soon reuse the number of a removed inode.
func birthID(dir string, info fs.FileInfo) uint64 {
	var stat unix.Statx_t
	_ = unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_BTIME, &stat) // the time is 0 if it is unknown
	return info.Sys().(*syscall.Stat_t).Ino + uint64(stat.Btime.Sec)*1e9 + uint64(stat.Btime.Nsec)
}
