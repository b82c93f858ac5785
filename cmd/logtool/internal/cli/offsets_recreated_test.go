package cli

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
)

func TestOffsetsOfAnEarlierTopicAreNotListed(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, path))
	require.Contains(t, run(t, "offsets", "list", path).stdout, "events")
	dir := testkit.OpenDir(t, path, seglog.DirOptions{ManualMaintenance: true})
	require.NoError(t, dir.DeletePartition("events", 0))
	testkit.Create(t, dir, "events", 0)
	require.NoError(t, dir.Close())
	after := run(t, "offsets", "list", path).stdout
	require.Contains(t, after, "billing")
	require.NotContains(t, after, "events")
}
