package vfs

import (
	"io/fs"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// openForSyncAll opens dir if it is on a file system where syncfs is as strong as an fsync of each file.
// That is not true of FUSE and network file systems, for example. Otherwise it returns nil.
func openForSyncAll(dir string) (root *os.File, device uint64) {
	root, err := os.Open(dir)
	if err != nil {
		return nil, 0
	}
	var system unix.Statfs_t
	info, err := root.Stat()
	if err == nil {
		err = control(root, func(fd uintptr) error { return unix.Fstatfs(int(fd), &system) })
	}
	known := []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC}
	// A sandbox may forbid the calls. The first syncfs would show that too late.
	if err != nil || !slices.Contains(known, uint32(system.Type)) || unix.Syncfs(-1) != unix.EBADF || unix.SyncFileRange(-1, 0, 0, 0) != unix.EBADF {
		_ = root.Close()
		return nil, 0
	}
	return root, deviceOf(info)
}

func deviceOf(info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Dev) }

// syncFileSystem calls syncfs, and then fsync on the directory. The fsync reports an aborted journal,
// which syncfs hides in older kernels. It also flushes the drive's cache once more, because ext4 without a
// journal writes metadata after the flush of syncfs.
func syncFileSystem(root *os.File) error {
	return control(root, func(fd uintptr) error {
		if err := retry(func() error { return unix.Syncfs(int(fd)) }); err != nil {
			return err
		}
		return retry(func() error { return unix.Fsync(int(fd)) })
	})
}

// writebackError returns the error that an fsync of f would report for pages that were already written.
// syncfs may not report it: the write may have failed before the group existed.
func writebackError(f *os.File) error {
	return control(f, func(fd uintptr) error {
		return retry(func() error { return unix.SyncFileRange(int(fd), 0, 0, unix.SYNC_FILE_RANGE_WAIT_AFTER) })
	})
}
