package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// withoutOrders returns a directory whose partition orders-0 was moved away, after a group had read its two records.
func withoutOrders(t *testing.T) (data, partition, away string) {
	data = filepath.Join(t.TempDir(), "data")
	partition = filepath.Join(data, "orders-0")
	away = filepath.Join(t.TempDir(), "orders-0")
	succeeds(t, "topics", "create", data, "orders")
	require.Zero(t, runWithInput(t, "a\nb\n", "append", partition).status)
	succeeds(t, "offsets", "reset", data, "--group", "g", "--topic", "orders", "--to-latest", "--yes")
	require.NoError(t, os.Rename(partition, away))
	return data, partition, away
}

func TestATopicWithOnlyMissingPartitionsCanBeDeleted(t *testing.T) {
	for _, withServer := range []bool{false, true} {
		data, partition, away := withoutOrders(t)
		where := data
		stop := func() int { return 0 }
		if withServer {
			s := startServing(t, data)
			where = "kafka://" + s.addr
			stop = s.stop
		}
		require.Contains(t, run(t, "repair", partition).stderr, "the partition's directory is missing")
		require.Contains(t, succeeds(t, "topics", "delete", where, "orders", "--yes"), "deleted topic orders")
		require.Equal(t, 4, run(t, "topics", "delete", where, "orders", "--yes").status)
		require.Zero(t, stop())
		succeeds(t, "verify", data)
		require.NoError(t, os.Rename(away, partition))
		require.NotContains(t, run(t, "offsets", "list", data).stdout, "orders")
	}
}

func TestARepairGivesUpAMissingPartition(t *testing.T) {
	data, partition, _ := withoutOrders(t)
	require.Zero(t, startServing(t, data).stop())
	require.NoError(t, os.Mkdir(partition, 0o755))
	require.Equal(t, 3, run(t, "append", partition, "--create").status)
	succeeds(t, "repair", partition, "--yes")
	for range 2 {
		s := startServing(t, data)
		succeeds(t, "cat", "kafka://"+s.addr+"/orders")
		require.Zero(t, s.stop())
		require.NotContains(t, s.text(), "another program")
		succeeds(t, "verify", data)
	}
}

func TestTheOriginalOfARecreatedTopicIsNotRepaired(t *testing.T) {
	data, partition, away := withoutOrders(t)
	require.Equal(t, 3, run(t, "topics", "create", data, "orders").status)
	succeeds(t, "topics", "delete", data, "orders", "--yes")
	succeeds(t, "topics", "create", data, "orders")
	s := startServing(t, data)
	require.Zero(t, runWithInput(t, "1\n2\n3\n", "append", "kafka://"+s.addr+"/orders/0").status)
	require.Zero(t, s.stop())
	require.NoError(t, os.RemoveAll(partition))
	require.NoError(t, os.Rename(away, partition))
	before := testkit.Traces(t, partition)
	for _, path := range []string{data, partition} {
		got := run(t, "verify", path)
		require.Equal(t, 3, got.status)
		require.Contains(t, got.stdout, "to keep this directory")
		require.NotContains(t, got.stdout+got.stderr, "try:")
		require.Equal(t, 3, run(t, "repair", path, "--yes").status)
	}
	testkit.RequireUntouched(t, partition, before)

	require.NoError(t, os.Rename(partition, away))
	succeeds(t, "topics", "delete", data, "orders", "--yes")
	require.NoError(t, os.Rename(away, partition))
	succeeds(t, "repair", partition, "--force", "orders", "--yes")
	succeeds(t, "verify", data)
	require.Equal(t, 2, countRecords(t, data, "orders"))
}

func TestAdviceNamesTheStoreOfADirectoryThatShips(t *testing.T) {
	var opts seglog.DirOptions
	opts.Remote.Store = storeAt(t, t.TempDir())
	data := withOrders(t, opts, 1)
	d := testkit.OpenDir(t, data, opts)
	require.NoError(t, d.StoreTopicSettings("orders", map[string]string{"retention.ms": "-1"}))
	require.NoError(t, d.Close())

	settings := filepath.Join(data, "seglog.topics")
	require.NoError(t, os.Remove(settings))
	require.Contains(t, run(t, "repair", data, "--yes").stderr, "the store was not asked for its copy of seglog.topics")
	require.NoError(t, os.Remove(settings))
	require.Contains(t, succeeds(t, "repair", data, "--yes", "--remote", opts.Remote.Store.String()), "fetched")

	partition := filepath.Join(data, "orders-0")
	require.NoError(t, os.Truncate(testkit.SegmentFile(partition, 0, ".log"), 0))
	for _, path := range []string{data, partition} {
		got := run(t, "verify", path)
		require.Regexp(t, `try: logtool repair .* --yes --remote '?file:`, got.stdout+got.stderr)
	}
}
