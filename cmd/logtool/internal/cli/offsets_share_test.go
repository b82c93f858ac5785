package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// placesWithWorkers returns the URL of a server and a closed directory. Both have the share group workers
// at offset 40, and the classic group billing.
func placesWithWorkers(t *testing.T) []string {
	from, dir := withWorkers(t), t.TempDir()
	from.commit("billing", 20)
	succeeds(t, "copy", from.url, dir)
	return []string{from.url, dir}
}

func TestOffsetsCreatesAShareGroup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "offsets.csv")
	require.NoError(t, os.WriteFile(file, []byte("orders,0,10\n"), 0o600))
	for _, place := range placesWithWorkers(t) {
		for group, args := range map[string][]string{
			"a": {"offsets", "reset", place, "--group", "a", "--topic", "orders", "--to-earliest", "--yes"},
			"b": {"offsets", "set", place, "b", "orders", "0", "--offset", "start"},
			"c": {"offsets", "import", place, file, "--group", "c", "--yes"},
			"d": {"offsets", "reset", place, "--group", "d", "--from-file", file, "--yes"},
		} {
			require.Regexp(t, "is new.*--share", run(t, append(args, "--dry-run")...).stderr)
			require.Equal(t, app.StatusOK, run(t, append(args, "--share", "--dry-run")...).status)
			require.Equal(t, app.StatusNotFound, run(t, "offsets", "list", place, "--group", group).status)
			got := run(t, append(args, "--share")...)
			require.Equal(t, app.StatusOK, got.status, got.stderr)
			require.Regexp(t, `orders +0 +10 +100 +90 .*share group`, succeeds(t, "offsets", "list", place, "--group", group))
		}
		require.Contains(t, succeeds(t, "offsets", "set", place, "workers", "orders", "0", "--offset", "50"), "40 -> 50")
		require.Equal(t, app.StatusUsage, run(t, "offsets", "set", place, "workers", "orders", "0", "--offset", "50", "--metadata", "x").status)
		got := run(t, "offsets", "reset", place, "--group", "billing", "--share", "--to-earliest", "--yes")
		require.Equal(t, app.StatusFailed, got.status)
		require.Contains(t, got.stderr, "belongs to a Classic group")
	}
}

func TestOffsetsExportsAShareGroup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "offsets.csv")
	for _, place := range placesWithWorkers(t) {
		got := run(t, "offsets", "export", place, "--group", "workers")
		require.Equal(t, "orders,0,40\n", got.stdout)
		require.Equal(t, got.stdout, run(t, "offsets", "export", place, "--share").stdout)
		require.NoError(t, os.WriteFile(file, []byte(got.stdout), 0o600))
		succeeds(t, "offsets", "reset", place, "--group", "workers", "--to-latest", "--yes")
		require.Regexp(t, `workers +orders +0 +100 +40`, succeeds(t, "offsets", "import", place, file, "--group", "workers", "--yes"))

		got = run(t, "offsets", "export", place)
		require.Equal(t, "orders,0,20\n", got.stdout)
		require.Regexp(t, `share group "workers".*--share`, got.stderr)
	}
}

func TestAResetOfAllGroupsNamesTheShareGroupsThatItSkips(t *testing.T) {
	for _, place := range placesWithWorkers(t) {
		export := func() string { return run(t, "offsets", "export", place, "--share").stdout }
		before := export()
		got := run(t, "offsets", "reset", place, "--all-groups", "--to-latest", "--yes")
		require.Contains(t, got.stderr, `skipped the share group "workers"`)
		require.Equal(t, before, export())
		require.Contains(t, run(t, "offsets", "describe", place, "--group", "workers").stdout, "orders")
	}
}

func TestOffsetsGroupsCountsStartOffsets(t *testing.T) {
	for _, place := range placesWithWorkers(t) {
		require.Regexp(t, `workers +Share +Empty +0 +1\n`, succeeds(t, "offsets", "groups", place))
	}
}

func TestRefusalsOfAShareGroupNameTheCause(t *testing.T) {
	s := withWorkers(t)
	got := run(t, "cat", s.url+"/orders", "--group", "workers")
	require.Equal(t, app.StatusNotFound, got.status)
	require.Empty(t, got.stdout)
	require.Contains(t, got.stderr, "it is a share group")

	s.joinShare("workers")
	for _, args := range [][]string{
		{"delete", s.url, "workers", "--yes"}, {"delete", s.url, "workers", "orders", "--yes"}, {"delete", s.url, "workers", "--dry-run"},
		{"reset", s.url, "--group", "workers", "--to-earliest"}, {"set", s.url, "workers", "orders", "0", "--offset", "10"},
	} {
		got := run(t, append([]string{"offsets"}, args...)...)
		require.Equal(t, app.StatusFailed, got.status, args)
		require.Regexp(t, "stop its consumers first.*session timeout", got.stderr, args)
	}
}
