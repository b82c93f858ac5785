package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAHalfCreatedPartitionIsNotDamaged(t *testing.T) {
	data := programsDirectory(t)
	require.NoError(t, os.Mkdir(filepath.Join(data, "new-0"), 0o755))
	for _, command := range []string{"ls", "stat"} {
		got := run(t, command, data)
		require.Zero(t, got.status, got.stderr)
		require.Contains(t, got.stderr, "unfinished")
	}

	emptied := filepath.Join(data, "history-0")
	require.NoError(t, os.RemoveAll(emptied))
	require.NoError(t, os.Mkdir(emptied, 0o755))
	require.NotZero(t, run(t, "ls", data).status)
}
