package append_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// On a shared file system, a writer on another host may not see the lock.
func TestAnAppendDoesNotOverwriteTheBatchOfAnotherWriter(t *testing.T) {
	dir := t.TempDir()
	l, err := seglog.Open(dir, seglog.Options{})
	require.NoError(t, err)
	_, err = l.Append(testkit.Recent(1), nil)
	require.NoError(t, err)

	path := filepath.Join(dir, "00000000000000000000.log")
	first, err := os.ReadFile(path)
	require.NoError(t, err)
	both := append(first, first...)
	both[len(first)+7] = 1 // the base offset
	require.NoError(t, os.WriteFile(path, both, 0o644))

	_, err = l.Append(testkit.Recent(2), nil)
	require.ErrorContains(t, err, "another process has written past the end of the log")
	require.ErrorIs(t, l.Close(), seglog.ErrFailed)
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, both, after)
}
