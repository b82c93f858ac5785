package testkit

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// CopyDir copies the files of a directory, except the lock file and subdirectories, and preserves
// their modification times. It returns the destination path.
func CopyDir(t TB, from, to string) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(to, 0o755))
	entries, err := os.ReadDir(from)
	require.NoError(t, err)
	// Copy the state files first. A concurrent flush advances the recovery point only after the
	// segments before that point are final, so the copied recovery point is valid for the copied
	// segments.
	slices.SortStableFunc(entries, func(a, b fs.DirEntry) int {
		state := func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), "seglog.state") }
		switch {
		case state(a) == state(b):
			return 0
		case state(a):
			return -1
		}
		return 1
	})
	for _, e := range entries {
		if e.IsDir() || e.Name() == ".lock" {
			continue
		}
		path := filepath.Join(from, e.Name())
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // a concurrent writer has removed or renamed a temporary file
		}
		require.NoError(t, err)
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		require.NoError(t, err)
		out := filepath.Join(to, e.Name())
		require.NoError(t, os.WriteFile(out, data, 0o644))
		require.NoError(t, os.Chtimes(out, info.ModTime(), info.ModTime()))
	}
	return to
}

func SegmentFile(dir string, base int64, suffix string) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", base, suffix))
}

// WriteLog writes a .log file that consists of the concatenated pieces, and returns its path.
func WriteLog(t TB, dir string, base int64, pieces ...[]byte) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o755))
	path := SegmentFile(dir, base, ".log")
	require.NoError(t, os.WriteFile(path, bytes.Join(pieces, nil), 0o644))
	return path
}

func ReadFile(t TB, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return data
}

func WriteFile(t TB, path string, data []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, data, 0o644))
}

// Edit changes a file in place.
func Edit(t TB, path string, change func([]byte) []byte) {
	t.Helper()
	WriteFile(t, path, change(ReadFile(t, path)))
}

func FileSize(t TB, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.Size()
}

// Names lists a directory without the lock and state files.
func Names(t TB, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	list := []string{}
	for _, e := range entries {
		if e.Name() != ".lock" && !strings.HasPrefix(e.Name(), "seglog.state") {
			list = append(list, e.Name())
		}
	}
	return list
}

// Trace is a snapshot of a file's metadata and content, for checking later that the file is unchanged.
type Trace struct {
	Info fs.FileInfo
	Data string
}

// Traces returns the Trace of every file of a directory, except the lock and state files.
func Traces(t TB, dir string) map[string]Trace {
	t.Helper()
	all := map[string]Trace{}
	for _, name := range Names(t, dir) {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		require.NoError(t, err)
		tr := Trace{Info: info}
		if info.Mode().IsRegular() {
			tr.Data = string(ReadFile(t, path))
		}
		all[name] = tr
	}
	return all
}

// RequireUntouched requires that the files of dir have the same names, contents, modification times
// and identities as in the snapshot `before`.
func RequireUntouched(t TB, dir string, before map[string]Trace) {
	t.Helper()
	after := Traces(t, dir)
	for name, was := range before {
		is, ok := after[name]
		require.True(t, ok, "%s is gone", name)
		require.Equal(t, was.Data, is.Data, "bytes of %s", name)
		require.Equal(t, was.Info.ModTime(), is.Info.ModTime(), "modification time of %s", name)
		require.True(t, os.SameFile(was.Info, is.Info), "%s is another file now", name)
	}
	require.Len(t, after, len(before), "files have come: %v", Names(t, dir))
}

// Age sets the modification time of each file that Names lists to the given duration before now.
func Age(t TB, dir string, by time.Duration) {
	t.Helper()
	then := time.Now().Add(-by).Truncate(time.Second)
	for _, name := range Names(t, dir) {
		require.NoError(t, os.Chtimes(filepath.Join(dir, name), then, then))
	}
}

// RemoveState removes both copies of a log's state file.
func RemoveState(t TB, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "seglog.state*"))
	require.NoError(t, err)
	for _, path := range files {
		require.NoError(t, os.Remove(path))
	}
}
