package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// afterTwoPasses returns a copy of a directory, whose topic t was deleted between the copy's two passes. Its
// partition 1 had the record "old".
func afterTwoPasses(t *testing.T, afterDeletion func(data string)) string {
	if runtime.GOOS == "windows" {
		t.Skip("the advice is quoted for a POSIX shell")
	}
	data, moved := t.TempDir(), filepath.Join(t.TempDir(), "it's my data")
	pass := func() { require.NoError(t, exec.Command("cp", "-Rp", data+"/.", moved).Run()) }
	succeeds(t, "topics", "create", data, "t", "--partitions", "2")
	appends(t, "old", filepath.Join(data, "t-1"))
	pass()
	succeeds(t, "topics", "delete", data, "t", "--yes")
	afterDeletion(data)
	pass()
	return moved
}

func requireRefusedFolder(t *testing.T, data string) {
	folder := filepath.Join(data, "t-1")
	for _, args := range [][]string{
		{"cat", data}, {"cat", filepath.Join(data, "t")}, {"cat", filepath.Join(data, "t-*")}, {"cat", folder}, {"dump", folder}, {"append", folder},
		{"ls", data}, {"stat", folder}, {"verify", data}, {"verify", folder}, {"repair", data, "--yes"}, {"repair", folder, "--yes"},
		{"repair", folder, "--force", "t"}, {"copy", data, t.TempDir(), "--topic", "t"},
	} {
		got := run(t, args...)
		require.Equal(t, app.StatusDamage, got.status, "%q: %s", args, got.stderr)
		require.Contains(t, got.stderr, "this partition was deleted", args)
		require.NotRegexp(t, `\bold\b`, got.stdout, args)
	}
	require.Contains(t, serveOnce(t, data, "--listen", "127.0.0.1:0").stderr, "the folder of a deleted partition is back")
}

func TestADeletedPartitionDoesNotJoinANewTopic(t *testing.T) {
	data := afterTwoPasses(t, func(data string) {
		succeeds(t, "topics", "create", data, "t")
		appends(t, "new", filepath.Join(data, "t-0"))
	})
	requireRefusedFolder(t, data)
	got := run(t, "cat", filepath.Join(data, "t"))
	require.Equal(t, "new\n", got.stdout)
	require.NotContains(t, got.stderr, "--force")
	require.Equal(t, app.StatusDamage, run(t, "repair", filepath.Join(data, "t-1"), "--force", "t", "--yes").status)
	require.Contains(t, run(t, "topics", "alter", data, "t", "--partitions", "2").stderr, "this partition was deleted")

	move := advised(t, got.stderr, `mv ARG ARG`)
	require.NoError(t, exec.Command("mv", move...).Run())
	succeeds(t, "verify", data)
	require.Equal(t, "old\n", succeeds(t, "cat", filepath.Join(move[1], "t-1")))
}

func TestADeletedTopicIsBackOnlyOnPurpose(t *testing.T) {
	data := afterTwoPasses(t, func(string) {})
	requireRefusedFolder(t, data)
	require.Contains(t, run(t, "topics", "create", data, "t").stderr, "this partition was deleted")
	for _, name := range []string{"t-0", "t-1"} {
		succeeds(t, advised(t, run(t, "cat", filepath.Join(data, name)).stderr, `logtool repair ARG --force ARG --yes`)...)
	}
	s := startServing(t, data)
	require.Equal(t, "old\n", succeeds(t, "cat", "kafka://"+s.addr+"/t"))
	require.Zero(t, s.stop())
	succeeds(t, "verify", data)
}

func TestAGlobReadsNoDeletedPartition(t *testing.T) {
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t")
	appends(t, "old", filepath.Join(data, "t-0"))
	succeeds(t, "topics", "delete", data, "t", "--yes")
	require.Equal(t, app.StatusNotFound, run(t, "cat", filepath.Join(data, "t-*")).status)
	require.Equal(t, "old\n", succeeds(t, "cat", filepath.Join(data, "t-*-delete")))
}

func TestATopicThatWasDeletedWhileItWasAwayIsTakenBack(t *testing.T) {
	for _, ships := range []bool{false, true} {
		data, away := t.TempDir(), filepath.Join(t.TempDir(), "t-0")
		args, folder := []string{data}, filepath.Join(data, "t-0")
		if ships {
			args = append(args, "--remote", newStore(t, t.TempDir()))
		}
		s := startServing(t, args...)
		require.Equal(t, []int{0, 0}, []int{int(s.produce("old")), s.stop()})
		require.NoError(t, os.Rename(folder, away))
		s = startServing(t, args...)
		succeeds(t, "topics", "delete", "kafka://"+s.addr+"/t", "--yes")
		require.Zero(t, s.stop())
		require.NoError(t, os.Rename(away, folder))

		require.Contains(t, run(t, "cat", data).stderr, "this partition was deleted")
		succeeds(t, "repair", folder, "--force", "t", "--yes")
		s = startServing(t, args...)
		require.Equal(t, []int{0, 0}, []int{int(s.produce("new")), s.stop()})
		if ships {
			data = t.TempDir()
			succeeds(t, "restore", args[2], data)
		}
		require.Equal(t, "old\nnew\n", succeeds(t, "cat", filepath.Join(data, "t")))
	}
}
