package bench

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// fileSystem returns the type of the file system that contains dir, and whether it is in memory.
func fileSystem(dir string) (name string, inMemory bool) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return "", false // creating a log there reports the error
	}
	return fileSystemOf(uint32(stat.Type)) // the field's type differs between architectures
}

func fileSystemOf(magic uint32) (name string, inMemory bool) {
	switch magic {
	case unix.TMPFS_MAGIC:
		return "tmpfs", true
	case unix.RAMFS_MAGIC:
		return "ramfs", true
	case unix.EXT4_SUPER_MAGIC:
		return "ext4", false
	case unix.XFS_SUPER_MAGIC:
		return "xfs", false
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs", false
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "overlayfs", false
	case unix.NFS_SUPER_MAGIC:
		return "nfs", false
	}
	return fmt.Sprintf("file system %#x", magic), false
}
