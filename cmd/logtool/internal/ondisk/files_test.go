package ondisk

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/vfs"
)

// racingFS removes the first file of each listing, as the removal queue of an open Dir may.
type racingFS struct{ vfs.FS }

func (r racingFS) ReadDir(dir string) ([]fs.DirEntry, error) {
	entries, err := r.FS.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	return entries, r.Remove(filepath.Join(dir, entries[0].Name()))
}

func TestAMarkedFileThatIsAlreadyGoneIsNoError(t *testing.T) {
	dir, a := t.TempDir(), app.New(app.System())
	a.FS = racingFS{vfs.OS}
	for _, suffix := range []string{".index.deleted", ".log", ".log.deleted"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "00000000000000000000"+suffix), nil, 0o600))
	}
	require.NoError(t, RemoveMarked(a, dir))
	left, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.Equal(t, []string{filepath.Join(dir, "00000000000000000000.log")}, left)
}
