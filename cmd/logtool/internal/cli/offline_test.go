package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// withOrders returns a closed directory with two partitions of a topic that has the given id.
func withOrders(t *testing.T, opts seglog.DirOptions, id byte) string {
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, opts)
	for n := range int32(2) {
		l, err := d.CreatePartition("orders", n, &seglog.CreateOptions{TopicID: [16]byte{id}})
		require.NoError(t, err)
		testkit.AppendEach(t, l, testkit.Recent(1)...)
	}
	require.NoError(t, d.Close())
	return dir
}

func TestVerifyReportsWhatTheServerKeepsOffline(t *testing.T) {
	otherTopic := func(t *testing.T, _ seglog.DirOptions, path, _ string) {
		require.NoError(t, os.Rename(filepath.Join(withOrders(t, seglog.DirOptions{}, 2), "orders-1"), path))
	}
	for name, c := range map[string]struct {
		ships  bool
		change func(t *testing.T, opts seglog.DirOptions, path, moved string)
		says   string
	}{
		"another topic":           {true, otherTopic, "belongs to another topic"},
		"another topic, no store": {false, otherTopic, "belongs to another topic"},
		"absent":                  {true, func(*testing.T, seglog.DirOptions, string, string) {}, "the partition is missing"},
		"absent, no store":        {false, func(*testing.T, seglog.DirOptions, string, string) {}, "the partition is missing"},
		"empty":                   {true, func(t *testing.T, _ seglog.DirOptions, path, _ string) { require.NoError(t, os.Mkdir(path, 0o755)) }, "absent or empty"},
		"discarded": {true, func(t *testing.T, opts seglog.DirOptions, path, moved string) {
			d := testkit.OpenDir(t, filepath.Dir(path), opts)
			require.NoError(t, d.DeletePartition("orders", 1))
			require.NoError(t, d.Close())
			require.NoError(t, os.Rename(moved, path))
		}, "deleted while its directory was absent"},
	} {
		t.Run(name, func(t *testing.T) {
			var opts seglog.DirOptions
			if c.ships {
				opts.Remote.Store = storeAt(t, t.TempDir())
			}
			dir := withOrders(t, opts, 1)
			path, moved := filepath.Join(dir, "orders-1"), filepath.Join(t.TempDir(), "orders-1")
			require.Zero(t, run(t, "verify", dir).status)
			require.NoError(t, os.Rename(path, moved))
			c.change(t, opts, path, moved)
			requireReported := func() {
				for _, args := range [][]string{{"verify", dir}, {"verify", dir, "--topic", "orders"}} {
					got := run(t, args...)
					require.Equal(t, 3, got.status, "%v", got)
					require.Contains(t, got.stdout, c.says)
					require.NotContains(t, got.stdout, "no records are missing")
				}
				require.NotZero(t, run(t, "verify", path).status)
				require.Zero(t, run(t, "verify", filepath.Join(dir, "orders-0")).status)
			}
			before := testkit.Traces(t, dir)
			requireReported()
			testkit.RequireUntouched(t, dir, before)

			_, err := testkit.OpenDir(t, dir, opts).Partition("orders", 1)
			require.Error(t, err)
			requireReported()
		})
	}
}

func TestBackupThroughAServerNamesAnAbsentPartition(t *testing.T) {
	if staysLocked(t) {
		return
	}
	for _, ships := range []bool{false, true} {
		var opts seglog.DirOptions
		var flags []string
		if ships {
			opts.Remote.Store = storeAt(t, t.TempDir())
			flags = []string{"--remote", opts.Remote.Store.String()}
		}
		dir, url := withOrders(t, opts, 1), urlOfStore(t, t.TempDir())
		require.Zero(t, run(t, "backup", dir, url).status)
		require.NoError(t, os.RemoveAll(filepath.Join(dir, "orders-1")))
		for range 2 {
			s := startServing(t, append(flags, dir)...)
			got := run(t, "backup", dir, url, "-o", "json")
			s.stop()
			require.Contains(t, got.stderr, "orders-1")
			if !ships {
				require.Equal(t, 3, got.status, "%v", got)
				require.Contains(t, got.stdout, `"absent":["orders-1"]`)
			}
			require.NotEmpty(t, catJSON(t, url+"/orders-1"))
		}
	}
}
