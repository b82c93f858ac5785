package read_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/segment"
)

func TestThePreallocatedSpaceOfAFileIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	f, err := segment.CreateFile(dir, 0, nil)
	require.NoError(t, err)
	for range 20_000 {
		_, err := f.Append(testkit.One(1, "value"))
		require.NoError(t, err)
	}
	require.NoError(t, f.Sync())
	require.NoError(t, verifyOnce(t, dir, nil), "beside the writer")
	require.NoError(t, verifyOnce(t, f.Path(), nil), "the file alone")
	killed := testkit.CopyDir(t, dir, t.TempDir())
	require.NoError(t, verifyOnce(t, killed, nil))

	require.NoError(t, f.Close())
	require.NoError(t, os.Truncate(f.Path(), f.Size()+4096))
	require.ErrorIs(t, verifyOnce(t, dir, nil), seglog.ErrCorrupt, "a closed file has no preallocated space")
}
