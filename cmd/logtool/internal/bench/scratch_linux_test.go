package bench

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog/internal/vfs"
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

func TestReadsFromTheDiskEvictNothing(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "seglog-test-") // t.TempDir may be in memory
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if name, _ := fileSystem(dir); name != "ext4" && name != "xfs" && os.Getenv("CI") == "" {
		t.Skipf("/var/tmp is on %s, which may ignore O_DIRECT; CI never skips this test", name)
	}
	require.NoError(t, Make(t.Context(), dir, singles, 1, func(int64, int64) {}))
	o := quick(t)
	o.Only = func(name string) bool { return name == "get-disk" }

	var before, after unix.Rusage
	require.NoError(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	results, err := Run(t.Context(), opened(t, dir), o)
	require.NoError(t, errors.Join(err, unix.Getrusage(unix.RUSAGE_SELF, &after)))
	require.Positive(t, results[0].Ops)
	if after.Inblock > 0 { // some kernels do not count
		require.GreaterOrEqual(t, int64(after.Inblock-before.Inblock), results[0].Ops*blockBytes/512)
	}

	f, err := vfs.OS.OpenFile(filepath.Join(dir, "00000000000000000000.log"), os.O_RDONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	pages, err := f.Map(int(singles.SegmentBytes), false)
	require.NoError(t, err)
	defer pages.Unmap()
	require.True(t, vfs.Resident(pages.Bytes()))
}
