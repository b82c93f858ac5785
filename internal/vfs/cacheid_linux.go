package vfs

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

func cacheID(dir string, info fs.FileInfo) string {
	stat, ok := info.Sys().(*syscall.Stat_t)
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if !ok || err != nil {
		return ""
	}
	mount := mountID(dir, uint64(stat.Dev))
	if mount == "" {
		return ""
	}
	return fmt.Sprintf("%s %s %d %d", bytes.TrimSpace(boot), mount, stat.Dev, stat.Ino)
}

// mountID returns a string that distinguishes the mounts within one boot. It returns "" for network
// and FUSE file systems, because they can lose writes while they stay mounted.
func mountID(dir string, device uint64) string {
	const zfsMagic = 0x2fc12fc1
	var system unix.Statfs_t
	if unix.Statfs(dir, &system) != nil {
		return ""
	}
	switch uint32(system.Type) {
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC:
		// The kernel recreates this sysfs entry when the device is mounted, but not for the bind
		// mount of a new container.
		link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
		for _, kind := range []string{"ext4", "xfs"} {
			var entry unix.Stat_t
			if err == nil && unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(link)), &entry) == nil {
				return fmt.Sprint(kind, ":", entry.Ino)
			}
		}
	case unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic:
	default:
		return ""
	}
	var stat unix.Statx_t // since Linux 6.8
	if unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_MNT_ID_UNIQUE, &stat) != nil || stat.Mask&unix.STATX_MNT_ID_UNIQUE == 0 {
		return ""
	}
	return fmt.Sprint("mount:", stat.Mnt_id)
}
