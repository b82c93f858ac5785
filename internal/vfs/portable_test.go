package vfs

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Unix gives what these tests ask for. On Windows this package has to work for it.

func written(t *testing.T, dir, name string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(name), 0o644))
	return path
}

func reading(t *testing.T, path string) File {
	t.Helper()
	f, err := OS.OpenFile(path, os.O_RDONLY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestAFileIsSyncedThroughItsReader(t *testing.T) {
	require.NoError(t, reading(t, written(t, t.TempDir(), "a")).Sync())
}

func TestAReplacedFileIsNotTheSame(t *testing.T) {
	dir := t.TempDir()
	path := written(t, dir, "a")
	before, err := OS.Stat(path)
	require.NoError(t, err)
	require.NoError(t, OS.Rename(written(t, dir, "b"), path))
	after, err := OS.Stat(path)
	require.NoError(t, err)
	require.False(t, SameFile(before, after))
}

func TestAnEntryHasThePresentSize(t *testing.T) {
	dir := t.TempDir()
	f := create(t, filepath.Join(dir, "a"))
	entries, err := OS.ReadDir(dir)
	require.NoError(t, err)
	require.NoError(t, f.Truncate(7))
	info, err := entries[0].Info()
	require.NoError(t, err)
	require.EqualValues(t, 7, info.Size())
}

func TestAReaderDoesNotKeepANameTaken(t *testing.T) {
	dir := t.TempDir()
	var readers []File
	for range 3 {
		path := written(t, dir, "a")
		readers = append(readers, reading(t, path))
		require.NoError(t, OS.Remove(path))
		require.NoFileExists(t, path)
	}
	for _, f := range readers {
		b := make([]byte, 1)
		_, err := f.ReadAt(b, 0)
		require.NoError(t, err)
		require.Equal(t, "a", string(b))
	}
}

func TestAProgramThatLooksAtAFileStopsNothing(t *testing.T) {
	for name, change := range map[string]func(path string) error{
		"replace": func(path string) error { return WriteFileAtomic(OS, path, nil) },
		"rename":  func(path string) error { return OS.Rename(path, path+"2") },
		"remove":  OS.Remove,
	} {
		scanner, err := os.Open(written(t, t.TempDir(), "a")) // without FILE_SHARE_DELETE
		require.NoError(t, err)
		time.AfterFunc(50*time.Millisecond, func() { scanner.Close() }) // the moment of its look
		require.NoError(t, change(scanner.Name()), name)
	}
}

func TestAFileIsNoMissingDirectory(t *testing.T) {
	_, err := OS.ReadDir(written(t, t.TempDir(), "a"))
	require.Error(t, err)
	require.NotErrorIs(t, err, os.ErrNotExist)
}
