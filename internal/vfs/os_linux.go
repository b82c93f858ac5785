package vfs

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// syncFile uses fdatasync. fsync would also flush the file's timestamps, which need not be durable.
func syncFile(f *os.File) error { return syncWith(f, unix.Fdatasync) }

// Unlinked uses statx to request only the link count. fstat would also read the timestamps, and since
// Linux 6.13 that forces the next write to update the inode.
func (f *osFile) Unlinked() bool {
	var stat unix.Statx_t
	err := control(f.File, func(fd uintptr) error {
		var emptyPath byte // passed to the raw system call, because unix.Statx would allocate the path
		_, _, errno := unix.Syscall6(unix.SYS_STATX, fd, uintptr(unsafe.Pointer(&emptyPath)),
			unix.AT_EMPTY_PATH, unix.STATX_NLINK, uintptr(unsafe.Pointer(&stat)), 0)
		if errno != 0 {
			return errno
		}
		return nil
	})
	if err != nil || stat.Mask&unix.STATX_NLINK == 0 { // an old kernel, or a seccomp filter
		return unlinkedByStat(f)
	}
	return stat.Nlink == 0
}

// availableBytes converts f_bavail to bytes. Linux counts f_bavail in units of f_frsize. f_bsize is
// the preferred I/O size, and on virtiofs it is 256 times larger than f_frsize.
func availableBytes(stat *unix.Statfs_t) int64 {
	return int64(stat.Bavail) * cmp.Or(int64(stat.Frsize), int64(stat.Bsize))
}

func totalBytes(stat *unix.Statfs_t) int64 {
	return int64(stat.Blocks) * cmp.Or(int64(stat.Frsize), int64(stat.Bsize))
}

// allocate calls fallocate directly. The C library's posix_fallocate may emulate the call by writing
// to blocks, which would race with other threads that write to those blocks.
func allocate(f *os.File, _, size int64) error {
	if size == 0 {
		return nil // the kernel rejects a length of 0
	}
	return control(f, func(fd uintptr) error {
		return retry(func() error { return unix.Fallocate(int(fd), 0, 0, size) })
	})
}

// overwriting lists the file systems that overwrite in place, so that a preallocated page never needs
// new blocks. Other file systems are copy-on-write, or hide which file system stores the data.
var overwriting = []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC}

// allocateMapped preallocates [from, to) of a file that will be written through mmap.
func allocateMapped(f *os.File, from, to int64) error {
	return control(f, func(fd uintptr) error {
		var stat unix.Statfs_t
		if err := retry(func() error { return unix.Fstatfs(int(fd), &stat) }); err != nil {
			return err
		}
		if !slices.Contains(overwriting, uint32(stat.Type)) {
			return errors.ErrUnsupported
		}
		return retry(func() error { return unix.Fallocate(int(fd), 0, from, to-from) })
	})
}

// smallPages disables huge pages for a mapping, because otherwise an fsync of a few bytes would write
// a whole huge page. The call is only a hint, so errors are ignored.
func smallPages(memory []byte) { _ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) }
