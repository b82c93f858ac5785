package bench

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestFileSystemsInMemoryAreDetected(t *testing.T) {
	for magic, want := range map[uint32]string{unix.TMPFS_MAGIC: "tmpfs", unix.RAMFS_MAGIC: "ramfs"} {
		name, inMemory := fileSystemOf(magic)
		require.Equal(t, want, name)
		require.True(t, inMemory, name)
	}
	for magic, want := range map[uint32]string{unix.EXT4_SUPER_MAGIC: "ext4", unix.BTRFS_SUPER_MAGIC: "btrfs", 0x1234: "file system 0x1234"} {
		name, inMemory := fileSystemOf(magic)
		require.Equal(t, want, name)
		require.False(t, inMemory, name)
	}
}
