package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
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
