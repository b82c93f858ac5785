package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit/pki"
)

// startOnce returns the error of a start that is refused, or "".
func startOnce(t *testing.T, args ...string) string {
	r := serveOnce(t, append([]string{"--listen", "127.0.0.1:0", "--disk-reserve", "0"}, args...)...)
	if r.status == 0 {
		return ""
	}
	require.Equal(t, app.StatusUsage, r.status, r.stderr)
	return r.stderr
}

func TestServeRefusesToEndTheBackupUnasked(t *testing.T) {
	data, url, restored := t.TempDir(), urlOfStore(t, t.TempDir()), t.TempDir()
	for range 2 { // a directory that ships again is protected again
		require.Zero(t, startServing(t, data, "--remote", url).stop())
		require.Contains(t, startOnce(t, data), "has shipped to "+url)
		require.Contains(t, startOnce(t, data, "--remote", url, "--without-remote"), "cannot be combined")
		require.Empty(t, startOnce(t, data, "--without-remote"))
		require.Empty(t, startOnce(t, data))
	}
	require.Zero(t, run(t, "restore", url, restored).status)
	require.Empty(t, startOnce(t, restored))

	require.Zero(t, run(t, "backup", restored, urlOfStore(t, t.TempDir())).status)
	require.Empty(t, startOnce(t, restored), "a single backup is not continuous")

	next := urlOfStore(t, t.TempDir())
	require.Zero(t, startServing(t, data, "--remote", url).stop())
	refused := startServing(t, data, "--remote", next)
	require.Equal(t, app.StatusUsage, refused.stop())
	require.Contains(t, refused.text(), "first run logtool init")
	require.Contains(t, startOnce(t, data), "has shipped to "+url, "the refusal changes nothing")
	succeeds(t, "init", next)
	require.Zero(t, startServing(t, data, "--remote", next).stop())
	require.Empty(t, startOnce(t, data, "--remote", next))
	require.Contains(t, startOnce(t, data), "has shipped to "+next)
}

// newStore returns the URL of a store that logtool init has prepared.
func newStore(t *testing.T, path string) string {
	url := urlOfStore(t, path)
	succeeds(t, "init", url)
	return url
}

func TestServeRefusesToFillADirectoryFromAnUnusedStore(t *testing.T) {
	for _, flags := range [][]string{{"--restore"}, {"--standby", "--sync", "remote"}} {
		data, url := filepath.Join(t.TempDir(), "data"), urlOfStore(t, t.TempDir())
		args := append(flags, data, "--remote", url)
		for range 2 {
			refused := launch(t, args...)
			<-refused.done
			require.Equal(t, app.StatusUsage, refused.status)
			require.Contains(t, refused.text(), "try: logtool init ")
			require.NoDirExists(t, data)
		}
		require.Contains(t, succeeds(t, "init", url), "initialized "+url)
		for _, value := range []string{"one", "two"} {
			require.NoError(t, os.RemoveAll(data))
			s := startServing(t, args...)
			require.Zero(t, s.produce(value))
			require.Zero(t, s.stop())
		}
		require.Equal(t, "one\ntwo\n", succeeds(t, "cat", filepath.Join(data, "t-0")))
		again := run(t, "init", url)
		require.Equal(t, app.StatusFailed, again.status)
		require.Contains(t, again.stderr, "the store is in use")
	}
}

func TestABackupBesideAServerStoresTheHealthyPartitions(t *testing.T) {
	data, url := t.TempDir(), urlOfStore(t, t.TempDir())
	succeeds(t, "topics", "create", data, "lost", "--partitions", "2")
	appendToErase(t, filepath.Join(data, "lost-1"))
	require.NoError(t, os.Remove(filepath.Join(data, "lost-1", "00000000000000000000.log")))
	s := startServing(t, data)
	require.Zero(t, s.produce("one"))
	if staysLocked(t) {
		require.Zero(t, s.stop())
	}
	got := run(t, "backup", data, url)
	require.Equal(t, app.StatusDamage, got.status, got.stderr)
	require.Contains(t, got.stderr, "lost-1")

	restored := t.TempDir()
	require.Equal(t, app.StatusDamage, run(t, "restore", url, restored).status)
	require.Equal(t, "one\n", succeeds(t, "cat", filepath.Join(restored, "t-0")))
	require.Equal(t, app.StatusDamage, run(t, "verify", restored).status, "the topic must not look whole with one partition less")
}

func TestTheRestoreOfAFirstBackupKnowsOfALostPartition(t *testing.T) {
	data, url, restored := t.TempDir(), urlOfStore(t, t.TempDir()), t.TempDir()
	succeeds(t, "topics", "create", data, "t", "--partitions", "2")
	succeeds(t, "topics", "create", data, "other")
	require.NoError(t, os.RemoveAll(filepath.Join(data, "t-1")))
	for _, args := range [][]string{{"backup", data, url}, {"restore", url, restored}, {"verify", restored}} {
		got := run(t, args...)
		require.Equal(t, app.StatusDamage, got.status, args)
		require.Contains(t, got.stdout+got.stderr, "t-1", args)
	}
	succeeds(t, "repair", filepath.Join(restored, "t-1"), "--yes")
	succeeds(t, "verify", restored)

	other := t.TempDir()
	succeeds(t, "restore", url, other, "--topic", "other")
	succeeds(t, "verify", other)
}

func TestServeAcceptsItsStoreUnderAnotherName(t *testing.T) {
	data, parent := t.TempDir(), t.TempDir()
	before, after := filepath.Join(parent, "before"), filepath.Join(parent, "after")
	require.NoError(t, os.Mkdir(before, 0o700))
	require.Zero(t, startServing(t, data, "--remote", urlOfStore(t, before)).stop())
	require.NoError(t, os.Rename(before, after))
	require.Zero(t, startServing(t, data, "--remote", urlOfStore(t, after)).stop())
}

func emptyUsers(t *testing.T) []string {
	path := filepath.Join(t.TempDir(), "users.json")
	require.NoError(t, os.WriteFile(path, []byte(`{"version": 1}`), 0o600))
	return []string{"--users", path}
}

func TestServeRefusesToEndTheAccessControlUnasked(t *testing.T) {
	data, ca := t.TempDir(), pki.New(t)
	users, certificates := emptyUsers(t), []string{"--tls-cert", ca.Issue("server", time.Hour), "--tls-client-ca", ca.Path}
	for i, step := range []struct {
		flags   []string
		refusal string
	}{
		{nil, ""},
		{certificates, ""},
		{certificates[:2], "was served with --tls-client-ca"},
		{users, ""},
		{nil, "was served with --users"},
		{[]string{"--test"}, "was served with --users"},
		{certificates, "was served with --users"},
		{append(users, "--without-users"), "cannot be combined"},
		{users, ""},
		{[]string{"--without-users"}, ""},
		{nil, ""},
	} {
		got := startOnce(t, append(step.flags[:len(step.flags):len(step.flags)], data)...)
		require.Contains(t, got, step.refusal, i)
		require.Equal(t, step.refusal == "", got == "", "step %d: %s", i, got)
	}
}

func TestACopyNeedsTheUsersOfItsOriginal(t *testing.T) {
	url, users, restored := urlOfStore(t, t.TempDir()), emptyUsers(t), t.TempDir()
	require.Zero(t, startServing(t, append(users, t.TempDir(), "--remote", url)...).stop())
	for _, flags := range [][]string{{"--restore"}, {"--standby", "--sync", "remote"}} {
		empty := filepath.Join(t.TempDir(), "data")
		refused := startServing(t, append(flags, empty, "--remote", url)...)
		require.Equal(t, app.StatusUsage, refused.stop())
		require.Contains(t, refused.text(), "was served with --users")
		require.NoDirExists(t, empty, "the refusal comes before the takeover")
	}
	require.Zero(t, run(t, "restore", url, restored).status)
	require.Contains(t, startOnce(t, restored), "was served with --users")
	require.Empty(t, startOnce(t, append(users, restored)...))
}

func TestNoAccidentEndsTheAccessControl(t *testing.T) {
	users := emptyUsers(t)
	served := func(flags ...string) (data, file string) {
		data = filepath.Join(t.TempDir(), "data")
		succeeds(t, "topics", "create", data, "orders")
		require.Empty(t, startOnce(t, slices.Concat(users, flags, []string{data})...))
		return data, filepath.Join(data, "seglog.server")
	}
	t.Run("repair", func(t *testing.T) {
		data, file := served()
		require.NoError(t, os.Remove(file))
		succeeds(t, "repair", data, "--yes")
		require.Contains(t, startOnce(t, data), "may have been served with --users")
		require.Empty(t, startOnce(t, data, "--without-users"))
		require.Empty(t, startOnce(t, data))
	})
	t.Run("fetch", func(t *testing.T) {
		url := urlOfStore(t, t.TempDir())
		data, file := served("--remote", url)
		require.NoError(t, os.Remove(file))
		require.Contains(t, startOnce(t, data, "--remote", url), "was served with --users")
		require.Empty(t, startOnce(t, append(users, data, "--remote", url)...))
	})
	t.Run("damage", func(t *testing.T) {
		data, file := served()
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		text[bytes.Index(text, []byte("access"))] ^= 2
		require.NoError(t, os.WriteFile(file, text, 0o600))
		got := serveOnce(t, data, "--listen", "127.0.0.1:0", "--disk-reserve", "0")
		require.Equal(t, 3, got.status)
		require.Contains(t, got.stderr, "checksum is wrong")
		require.Equal(t, 3, run(t, "verify", data).status)
	})
	t.Run("handover", func(t *testing.T) {
		data, _ := served()
		handover := []string{"handover", data, "--listen", "127.0.0.1:9092", "--yes"}
		got := run(t, handover...)
		require.Equal(t, 2, got.status)
		require.Contains(t, got.stderr, "was served with --users")
		require.Contains(t, succeeds(t, append(handover, users...)...), "SASL_PLAINTEXT")
		succeeds(t, append(handover, "--without-users")...)
	})
}
