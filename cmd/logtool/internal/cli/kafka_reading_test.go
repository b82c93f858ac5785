package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/server/servertest"
)

func TestCommandsThatOnlyReadCreateNoPartition(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("orders", 1))
	url := "kafka://" + b.Addr()
	require.Zero(t, run(t, "offsets", "set", url, "billing", "orders", "0", "--offset", "0").status)
	before := b.Dir().Partitions()
	for _, command := range []string{
		"ls URL", "ls URL/__consumer_offsets", "topics list URL", "topics describe URL __consumer_offsets", "offsets list URL",
		"cat URL/__consumer_offsets", "cat URL/__consumer_offsets --from @2026-01-01", "transactions list URL",
		"transactions find-hanging URL", "copy URL " + filepath.Join(t.TempDir(), "copy"),
	} {
		got := run(t, strings.Fields(strings.ReplaceAll(command, "URL", url))...)
		require.Zero(t, got.status, "%s: %s", command, got.stderr)
		require.Len(t, b.Dir().Partitions(), len(before), command)
	}
}
