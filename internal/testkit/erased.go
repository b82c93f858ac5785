package testkit

import (
	"bytes"
	"errors"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/require"
)

// FilesWith returns the paths of the files below dir that contain one of the texts. It ignores files that
// disappear meanwhile.
func FilesWith(t TB, fsys vfs.FS, dir string, texts ...string) (paths []string) {
	t.Helper()
	entries, err := fsys.ReadDir(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(t, err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			paths = append(paths, FilesWith(t, fsys, path, texts...)...)
		}
		if !e.Type().IsRegular() {
			continue
		}
		data, err := vfs.ReadFile(fsys, path, math.MaxInt32)
		if !errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, err)
		}
		for _, text := range texts {
			if bytes.Contains(data, []byte(text)) {
				paths = append(paths, path)
				break
			}
		}
	}
	return paths
}
