package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/server/access"
)

func TestUsers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users.json")
	users := func(status int, stdin, line string) string {
		t.Helper()
		env, words := app.System(), strings.Fields(line)
		env.Stdin, env.Stdout, env.Stderr = strings.NewReader(stdin), nil, nil
		got := runIn(t, env, append([]string{"users", words[0], path}, words[1:]...)...)
		require.EqualValues(t, status, got.status, got.stderr)
		return got.stdout
	}
	users(2, "\n", "add shop")
	users(2, "x", "add ANONYMOUS")
	require.NoFileExists(t, path)
	users(0, "first", "add shop --admin")
	users(1, "again", "add shop")
	users(4, "x", "passwd nobody")
	users(0, "\ufeff sésame \r\n", "passwd shop")
	file, err := access.Open(path)
	require.NoError(t, err)
	require.True(t, file.Policy().Users["shop"].Credentials[access.ScramSHA256].Matches(access.ScramSHA256, " sésame "))

	users(0, "", "grant User:shop --write orders* --read stock --group shop")
	users(2, "", "grant shop --read a,b")
	users(2, "", "grant shop")
	users(4, "", "revoke shop --group shop --write orders")
	users(0, "", "revoke shop --admin --read stock")
	users(0, "", "quota * --fetch 1KiB")
	require.Regexp(t, `shop +set +- +1(.0)? KiB/s +write topic orders\*, create topic orders\*, read group shop\n`, users(0, "", "list"))
	require.NotContains(t, users(0, "", "list -o json"), "salt")
	users(0, "", "quota * --fetch 0")
	users(0, "", "remove shop")
	require.Empty(t, users(0, "", "list -o json"))
}

func TestServeChoosesItsSecurity(t *testing.T) {
	ca, users := pki.New(t), filepath.Join(t.TempDir(), "users.json")
	require.NoError(t, os.WriteFile(users, []byte(`{"version": 1}`), 0o600))
	paths := strings.NewReplacer("USERS", users, "CERT", ca.Issue("server", time.Hour), "CA", ca.Path)
	for flags, want := range map[string]string{
		"--users USERS":                                    "with SASL_PLAINTEXT\n",
		"--users USERS --tls-cert CERT":                    "with SASL_SSL\n",
		"--users USERS --tls-cert CERT --tls-client-ca CA": "with SSL\n",
		"--users=":                              "--users is empty",
		"--users USERS.typo":                    "does not exist",
		"--tls-client-ca CA":                    "needs the server's certificate",
		"--tls-cert USERS":                      "is not PEM",
		"--tls-cert CA --tls-key CERT":          "does not match",
		"--listen SASL_PLAINTEXT://127.0.0.1:0": "SASL needs users",
		"--listen TLS://127.0.0.1:0":            "want PLAINTEXT, SSL",
	} {
		args := []string{t.TempDir(), "--listen", "127.0.0.1:0"}
		for _, word := range strings.Fields(flags) {
			args = append(args, paths.Replace(word))
		}
		got := serveOnce(t, args...)
		require.Contains(t, got.stdout+got.stderr, want, flags)
		require.Equal(t, strings.HasPrefix(want, "with "), got.status == 0, flags)
	}
}
