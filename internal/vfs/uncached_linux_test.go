package vfs

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestAnUncachedReadLeavesThePageCacheAsItWas(t *testing.T) {
	data := bytes.Repeat([]byte("seglog!"), 1<<18)
	f, err := OS.OpenFile(filepath.Join(t.TempDir(), "file"), os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(t, err)
	defer f.Close()
	_, err = f.WriteAt(data, 0)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	fd := int(f.(*osFile).Fd())
	require.NoError(t, unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)) // tmpfs keeps every page
	require.NoError(t, unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM))
	_, err = f.ReadAt(make([]byte, 100_000), 500_000)
	require.NoError(t, err)
	before := cachedPages(fd, 0, len(data))
	require.Contains(t, before, byte(1))

	got := make([]byte, len(data))
	for at := 0; at < len(got); at += 250_001 {
		_, err := ReadUncached(f, got[at:min(at+250_001, len(got))], int64(at))
		require.NoError(t, err)
	}
	require.Equal(t, data, got)
	require.Equal(t, before, cachedPages(fd, 0, len(data)))
}
