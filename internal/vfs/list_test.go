package vfs_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

// stems counts the files among entries, whatever their extension.
func stems(entries []fs.DirEntry) int {
	seen := map[string]bool{}
	for _, e := range entries {
		seen[strings.TrimSuffix(e.Name(), filepath.Ext(e.Name()))] = true
	}
	return len(seen)
}

// renamer makes files in dir, and returns a function that renames the next of them.
func renamer(t *testing.T, fsys vfs.FS, dir string, files int) func() error {
	name := func(i int) string { return filepath.Join(dir, fmt.Sprintf("%020d.%d", i%files, i/files)) }
	for i := range files {
		f, err := fsys.OpenFile(name(i), os.O_RDWR|os.O_CREATE, 0o644)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	n := -1
	return func() error { n++; return fsys.Rename(name(n), name(n+files)) }
}

func TestListFindsTheFilesThatAListingInPagesMisses(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	rename := renamer(t, disk, "/", 60)
	paged := disk.InPages(5, 1, func() { require.NoError(t, rename()) })
	missed := 0
	for range 20 {
		entries, err := paged.ReadDir("/")
		require.NoError(t, err)
		missed += 60 - stems(entries)
		found, err := vfs.List(paged, "/")
		require.NoError(t, err)
		require.False(t, found.Exact)
		require.Equal(t, 60, stems(found.Entries))
	}
	require.Positive(t, missed)

	found, err := vfs.List(disk.InPages(5, 1, nil), "/")
	require.NoError(t, err)
	require.True(t, found.Exact)
	require.Len(t, found.Entries, 60)
}

// The names take 100 KB, twelve times the buffer of os.ReadDir.
func TestListMissesNoFileThatIsRenamedMeanwhile(t *testing.T) {
	const files = 2000
	dir := t.TempDir()
	rename, stop, done := renamer(t, vfs.OS, dir, files), make(chan struct{}), make(chan error)
	go func() {
		for {
			select {
			case <-stop:
				done <- nil
				return
			default:
			}
			if err := rename(); err != nil {
				done <- err
				return
			}
		}
	}()
	defer func() { close(stop); require.NoError(t, <-done) }()
	for range 30 {
		found, err := vfs.List(vfs.OS, dir)
		require.NoError(t, err)
		require.Equal(t, files, stems(found.Entries))
		require.True(t, !found.Exact || len(found.Entries) == files)
	}
}

func TestReadDirAgreesWithPackageOS(t *testing.T) {
	dir := t.TempDir()
	renamer(t, vfs.OS, dir, 300)
	require.NoError(t, os.Mkdir(filepath.Join(dir, strings.Repeat("d", 200)), 0o755))
	want, err := os.ReadDir(dir)
	require.NoError(t, err)
	got, err := vfs.OS.ReadDir(dir)
	require.NoError(t, err)
	require.True(t, slices.EqualFunc(want, got, func(a, b fs.DirEntry) bool {
		info, err := b.Info()
		return err == nil && a.Name() == b.Name() && a.Type() == b.Type() && a.IsDir() == b.IsDir() && info.IsDir() == a.IsDir()
	}))
}
