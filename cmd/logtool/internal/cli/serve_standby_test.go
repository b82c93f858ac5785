package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// standbyArgs has a timeout with which only a stop causes a takeover.
func standbyArgs(dir, url string, flags ...string) []string {
	return append([]string{dir, "--remote", url, "--sync", "remote", "--standby", "--standby-timeout", "1h", "--disk-reserve", "0"}, flags...)
}

func (s *served) prints(text string) *served {
	s.t.Helper()
	eventually(s.t, text, func() bool { return strings.Contains(s.text(), text) })
	return s
}

func TestAStandbyTakesOverWithTheLastGoodConfiguration(t *testing.T) {
	url, a, b := newStore(t, t.TempDir()), t.TempDir(), t.TempDir()
	args := func(dir string) []string {
		return standbyArgs(dir, url, "--config", filepath.Join(dir, "server.properties"), "--users", filepath.Join(dir, "users.json"))
	}
	put := func(name, text string) {
		path := filepath.Join(a, name)
		require.NoError(t, os.WriteFile(path+".tmp", []byte(text), 0o600))
		require.NoError(t, os.Rename(path+".tmp", path))
	}
	put("server.properties", "log.retention.ms=60000\n")
	succeeds(t, "users", "grant", filepath.Join(a, "users.json"), "shop", "--write", "t")
	writer := startServing(t, args(a)...)
	standby := launch(t, args(b)...).prints("ready to take over")

	const raised = "log.retention.ms=123456789\nsuper.users=User:ANONYMOUS\n"
	put("server.properties", raised)
	eventually(t, "the standby has the file", func() bool {
		text, _ := os.ReadFile(filepath.Join(b, "server.properties"))
		return string(text) == raised
	})
	put("server.properties", "log.retention.ms=soon\n")
	put("users.json", "\x00\x00\x00")
	require.Zero(t, writer.stop(), writer.text())
	require.Contains(t, writer.text(), "a damaged file is not shipped")

	standby.awaitServing()
	require.NotEmpty(t, standby.addr, standby.text())
	require.Zero(t, standby.produce("allowed now"))
	defaults, err := os.ReadFile(filepath.Join(b, "seglog.server"))
	require.NoError(t, err)
	require.Contains(t, string(defaults), "123456789")
}

func TestCommandsWaitForTheServersStore(t *testing.T) {
	if staysLocked(t) {
		return
	}
	url, dir := newStore(t, t.TempDir()), t.TempDir()
	s := startServing(t, standbyArgs(dir, url, "--remote-interval", "1h")...)
	require.Equal(t, []int16{0, 0}, []int16{s.produce("a"), s.produce("b")})
	restored := func(name string) string {
		to := t.TempDir()
		succeeds(t, "restore", url, to)
		return filepath.Join(to, name)
	}
	succeeds(t, "trim", filepath.Join(dir, "t-0"), "--before", "1", "--yes")
	require.Equal(t, "b\n", succeeds(t, "cat", restored("t-0")))
	succeeds(t, "users", "grant", filepath.Join(dir, "users.json"), "shop", "--write", "t")
	require.Contains(t, succeeds(t, "users", "list", restored("users.json")), "shop")
}

func TestACopyIsOnlyReadUntilItIsPromoted(t *testing.T) {
	store, a, b := t.TempDir(), t.TempDir(), t.TempDir()
	url := newStore(t, store)
	writer := startServing(t, standbyArgs(a, url)...)
	require.Zero(t, writer.produce("kept"))
	standby := launch(t, standbyArgs(b, url)...).prints("ready to take over")
	on := func(command string) result {
		args := strings.Fields(command)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "DIR", b)
		}
		return run(t, args...)
	}
	for _, command := range []string{
		"append DIR/t-0", "append DIR/new-0 --create", "trim DIR/t-0 --before 1 --yes", "compact DIR --yes", "pack DIR/t",
		"erase DIR/t --offset 0 --yes",
		"reindex DIR/t-0", "repair DIR --yes", "replay DIR", "handover DIR --yes", "topics create DIR new",
		"topics alter DIR t --partitions 2", "topics delete DIR t --yes", "offsets set DIR g t 0 --offset 0",
		"offsets delete DIR g --yes", "transactions abort DIR id --yes", "users grant DIR/users.json shop --write t",
	} {
		got := on(command)
		require.NotZero(t, got.status, command)
		require.Contains(t, got.stderr, "standby's copy, which can only be read", command)
	}
	require.Contains(t, on("promote DIR").stderr, "stop the standby first")
	require.Equal(t, []int{0, 0}, []int{standby.stop(), writer.stop()})
	require.Contains(t, run(t, "topics", "create", a, "late").stderr, "if a standby has taken over")
	old := filepath.Join(t.TempDir(), "old")
	require.NoError(t, os.Rename(store, old))
	require.NoError(t, os.Remove(filepath.Join(old, "entries", "00000000000000000002")))
	require.NoError(t, os.Mkdir(store, 0o755))

	for _, flag := range []string{"--restore", "--standby"} {
		refused := startServing(t, b, "--remote", url, "--sync", "remote", flag)
		require.Equal(t, app.StatusUsage, refused.stop())
		require.Contains(t, refused.text(), "logtool promote "+b)
	}
	for _, command := range []string{
		"cat DIR/t", "ls DIR", "stat DIR", "top DIR", "dump DIR/t-0", "verify DIR", "producers DIR/t-0", "transactions DIR",
		"topics list DIR", "topics describe DIR t", "offsets groups DIR", "offsets dump DIR", "promote DIR --dry-run",
	} {
		got := on(command)
		require.Zero(t, got.status, "%s: %s%s", command, got.stdout, got.stderr)
	}
	require.Contains(t, succeeds(t, "promote", b), "promoted")
	require.Contains(t, succeeds(t, "promote", b), "already promoted")
	damaged := startServing(t, b, "--remote", urlOfStore(t, old), "--restore")
	require.NotZero(t, damaged.stop())
	require.Contains(t, damaged.text(), "an empty store as --remote")
	promoted := startServing(t, standbyArgs(b, url)...)
	require.Zero(t, promoted.produce("new"))
	require.Equal(t, "kept\nnew\n", on("cat DIR/t").stdout)
}
