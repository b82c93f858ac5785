//go:build unix && !linux

package vfs

import "golang.org/x/sys/unix"

// availableBytes converts f_bavail, which macOS and the BSDs count in units of f_bsize.
func availableBytes(stat *unix.Statfs_t) int64 { return int64(stat.Bavail) * int64(stat.Bsize) }

func totalBytes(stat *unix.Statfs_t) int64 { return int64(stat.Blocks) * int64(stat.Bsize) }
