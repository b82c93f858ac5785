//go:build unix

package mappedtest_test

import (
	"errors"
	"os"
	"testing"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/require"
)

func withTwoEntries(t *testing.T, open opener) anyIndex {
	x, err := open(create, nil)
	require.NoError(t, err)
	require.NoError(t, errors.Join(x.add(46), x.add(47)))
	return x
}

func requireFault(t *testing.T, path string, err error) {
	t.Helper()
	require.ErrorIs(t, err, index.ErrFault)
	var fault *index.FaultError
	require.ErrorAs(t, err, &fault)
	require.Equal(t, path, fault.File)
}

func TestFaultWhileOpening(t *testing.T) {
	both(t, func(t *testing.T, path string, open opener) {
		mappedtest.InChild(t, func(t *testing.T) {
			for _, fault := range mappedtest.Faults {
				losing := mappedtest.MapFS{FS: vfs.OS, Mapped: func(m []byte) { require.NoError(t, fault.Lose(path, m)) }}
				require.NoError(t, withTwoEntries(t, open).Close())
				x, err := open(readOnly, losing)
				require.NoError(t, err, "nothing is read yet")
				requireFault(t, path, x.Check())
				require.EqualValues(t, base, x.lookup(47), fault.Name)
				require.NoError(t, x.Close())

				require.NoError(t, withTwoEntries(t, open).Close())
				_, err = open(existing, losing)
				requireFault(t, path, err)
			}
		})
	})
}

func TestIndexIsSoundAgainOnceRebuilt(t *testing.T) {
	both(t, func(t *testing.T, path string, open opener) {
		mappedtest.InChild(t, func(t *testing.T) {
			x := withTwoEntries(t, open)
			require.NoError(t, os.Truncate(path, 0))
			requireFault(t, path, x.Reserve())
			require.NoError(t, x.Close())
			x = withTwoEntries(t, open)
			require.False(t, x.Faulted())
			require.EqualValues(t, 47, x.lookup(50))
			require.NoError(t, x.Close())
		})
	})
}
