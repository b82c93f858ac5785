package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
)

func TestANegativeCommitIsListedAndNotExported(t *testing.T) {
	path := t.TempDir()
	dir := testkit.OpenDir(t, path, offsetslog.Configure(seglog.DirOptions{ManualMaintenance: true}))
	store, err := offsetslog.Open(dir, offsetslog.Options{RetentionCheckInterval: -1})
	require.NoError(t, err)
	for n, offset := range []int64{-2, 0} {
		testkit.Create(t, dir, "orders", int32(n))
		commit := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "orders", Partition: int32(n)}, Offset: offset, LeaderEpoch: -1}
		require.NoError(t, store.Commit(t.Context(), offsetslog.CommitRequest{Group: "billing", Offsets: []offsetslog.Commit{commit}}))
	}
	require.NoError(t, store.Close())
	require.NoError(t, dir.Close())

	require.Regexp(t, `billing +orders +0 +-2 +0 +- .* no position\n`, run(t, "offsets", "list", path).stdout)
	exported := run(t, "offsets", "export", path)
	require.Equal(t, "orders,1,0\n", exported.stdout)
	require.Contains(t, exported.stderr, "orders-0")
	imported := runIn(t, app.Env{Stdin: strings.NewReader(exported.stdout)}, "offsets", "import", path, "-", "--group", "copy", "--yes")
	require.Zero(t, imported.status, imported.stderr)
}
