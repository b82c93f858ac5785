package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheConsoleAndACopyKnowTheGroupsThatHoldATopic(t *testing.T) {
	t.Parallel()
	server := startConsole(t, "serve", t.TempDir())
	succeeds(t, "topics", "create", server.broker(), "jobs", "--set", "seglog.retention.groups=workers")
	appendLines(t, server.broker()+"/jobs", "x")
	copied := filepath.Join(t.TempDir(), "copy")
	succeeds(t, "copy", server.broker(), copied)
	for _, b := range []*browser{server, startConsole(t, "console", copied)} {
		require.Regexp(t, `The group workers holds 69.?B, from offset 0`, b.get("/storage"))
	}
	target := startConsole(t, "serve", t.TempDir())
	require.Contains(t, run(t, "copy", copied, target.broker()).stderr, "Kafka has no such setting")
}

func TestDeletingOffsetsOnAServerSaysThatTheGroupStillHolds(t *testing.T) {
	t.Parallel()
	server := startConsole(t, "serve", t.TempDir())
	succeeds(t, "topics", "create", server.broker(), "jobs", "--set", "seglog.retention.groups=workers")
	for group, holds := range map[string]bool{"workers": true, "other": false} {
		require.Zero(t, run(t, "offsets", "set", server.broker(), group, "jobs", "0", "--offset", "0").status)
		require.Equal(t, holds, strings.Contains(server.get("/groups/"+group+"?delete=on"), "still holds jobs"))
		got := run(t, "offsets", "delete", server.broker(), group, "--yes")
		require.Zero(t, got.status, got.stderr)
		require.Equal(t, holds, strings.Contains(got.stderr, "still holds jobs"))
	}
}

func TestHealthPrintsWarningsAndSucceeds(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "ok")
		if r.URL.Query().Has("verbose") {
			fmt.Fprintln(w, "warning: overtaken")
		}
	}))
	defer server.Close()
	require.Contains(t, succeeds(t, "health", server.URL, "-o", "json"), `"warnings":["overtaken"]`)
}

func TestANameThatIsNoKnownGroupIsWarnedOf(t *testing.T) {
	t.Parallel()
	for _, where := range []string{filepath.Join(t.TempDir(), "data"), startConsole(t, "serve", t.TempDir()).broker()} {
		created := run(t, "topics", "create", where, "jobs", "--set", "seglog.retention.groups=billing")
		require.Zero(t, created.status, created.stderr)
		require.Contains(t, created.stderr, `"billing" is no known group`)
		for _, group := range []string{"billing", "a;b"} {
			require.Zero(t, run(t, "offsets", "set", where, group, "jobs", "0", "--offset", "0").status)
		}
		for groups, warning := range map[string]string{
			"billing,a;b":    "",
			"billing,biling": `"biling" is no known group`,
			"billing;audit":  `"billing;audit" is taken as one name`,
			"bill*":          "not as a pattern",
		} {
			got := run(t, "topics", "alter", where, "jobs", "--set", "seglog.retention.groups="+groups)
			require.Zero(t, got.status, got.stderr)
			require.Contains(t, got.stderr, warning, groups)
			require.Equal(t, min(len(warning), 1), strings.Count(got.stderr, "\n"), got.stderr)
		}
	}
}
