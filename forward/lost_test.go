package forward_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

func TestALostPartitionIsReportedAndTheOthersAreForwarded(t *testing.T) {
	central, path := newLink(t), t.TempDir()
	dir, log := open(t, path, nil)
	want := add(t, log, 0, 3)
	last, err := dir.EnsurePartition("orders", 1)
	require.NoError(t, err)
	add(t, last, 0, 3)
	require.NoError(t, dir.Close())
	require.NoError(t, os.RemoveAll(filepath.Join(path, "orders-1")))

	dir, _ = open(t, path, nil)
	f := start(t, dir, central.url, forward.Options{})
	await(t, func() bool {
		s := f.Stats()
		return len(s.Stopped) > 0 && s.Partitions[0].Next == 3
	})
	require.ErrorIs(t, flush(t, f), partitionlist.ErrLost)
	require.Equal(t, want, values(t, central.Dir()))
}
