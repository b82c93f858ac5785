package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/server/servertest"
)

func TestOffsetsAreListedWhileTheLastOffsetsPartitionIsMissing(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("orders", 1))
	data := b.Dir().Path()
	require.Zero(t, run(t, "offsets", "set", "kafka://"+b.Addr(), "billing", "orders", "0", "--offset", "0").status)
	b.Shutdown()
	require.NoError(t, os.RemoveAll(filepath.Join(data, "__consumer_offsets-49")))
	got := run(t, "offsets", "list", data)
	require.Equal(t, 3, got.status, got.stderr)
	require.Contains(t, got.stdout, "billing")
	require.Contains(t, got.stderr, "lacks partitions of its topics: __consumer_offsets-49")
}
