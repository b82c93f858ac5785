package mappedtest_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/timeindex"
	"github.com/stretchr/testify/require"
)

// anyIndex is an offset index or a time index, with base offset 45.
type anyIndex struct {
	common
	add    func(offset int64) error // with the same number as position or timestamp
	lookup func(key int64) (offset int64)
}

type common interface {
	Len() int
	Reserve() error
	Check() error
	Faulted() bool
	Close() error
}

const base = 45

const (
	readOnly = iota
	existing
	create
)

type opener func(how int, fsys vfs.FS) (anyIndex, error)

// both runs a test for each kind of index. open opens the one at path.
func both(t *testing.T, test func(t *testing.T, path string, open opener)) {
	t.Run("offsets", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "45.index")
		openers := []func(string, int64, index.Options) (*index.Index, error){index.OpenReadOnly, index.Open, index.Create}
		test(t, path, func(how int, fsys vfs.FS) (anyIndex, error) {
			x, err := openers[how](path, base, index.Options{FS: fsys})
			return anyIndex{x, func(n int64) error { return x.Append(n, n) }, func(n int64) int64 { return x.Lookup(n).Offset }}, err
		})
	})
	t.Run("times", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "45.timeindex")
		openers := []func(string, int64, timeindex.Options) (*timeindex.Index, error){timeindex.OpenReadOnly, timeindex.Open, timeindex.Create}
		test(t, path, func(how int, fsys vfs.FS) (anyIndex, error) {
			x, err := openers[how](path, base, timeindex.Options{FS: fsys})
			return anyIndex{x, func(n int64) error { return x.MaybeAppend(n, n, false) }, func(n int64) int64 { return x.Lookup(n).Offset }}, err
		})
	})
}

func TestZeroByteFileIsAnEmptyIndex(t *testing.T) {
	both(t, func(t *testing.T, path string, open opener) {
		for _, how := range []int{readOnly, existing} {
			_, err := open(how, nil)
			require.ErrorIs(t, err, fs.ErrNotExist)
			require.NoFileExists(t, path)
		}
		require.NoError(t, os.WriteFile(path, nil, 0o644))
		for _, how := range []int{readOnly, existing, create} {
			x, err := open(how, nil)
			require.NoError(t, err)
			require.NoError(t, x.Check())
			require.EqualValues(t, base, x.lookup(100))
			require.NoError(t, x.Close())
		}
	})
}

func TestFullDiskIsAnOrdinaryError(t *testing.T) {
	both(t, func(t *testing.T, _ string, open opener) {
		x, err := open(create, mappedtest.FullFS{FS: vfs.OS})
		require.NoError(t, err)
		require.ErrorIs(t, x.Reserve(), mappedtest.ErrNoSpace)
		require.ErrorIs(t, x.add(46), mappedtest.ErrNoSpace)
		require.Zero(t, x.Len())
		require.EqualValues(t, base, x.lookup(50))
		require.NoError(t, x.Close())
	})
}
