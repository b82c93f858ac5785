//go:build unix

package monitor

import (
	"context"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/server"
)

func TestAServerWithDeletedFilesIsNotHealthy(t *testing.T) {
	for deleted, cause := range map[string]string{".": "data or its lock file was deleted", "orders-0": "orders-0: .*0.log was deleted"} {
		dir, err := seglog.OpenDir(filepath.Join(t.TempDir(), "data"), seglog.DirOptions{})
		require.NoError(t, err)
		defer dir.Close()
		srv, err := server.New(dir, server.Options{})
		require.NoError(t, err)
		defer srv.Shutdown(context.Background())
		require.NoError(t, srv.CreateTopic("orders", 1, nil))
		var m Monitor
		m.Serving(dir, srv)

		require.NoError(t, os.RemoveAll(filepath.Join(dir.Path(), deleted)))
		answer := httptest.NewRecorder()
		m.health(answer, nil)
		require.Equal(t, 503, answer.Code)
		require.Regexp(t, cause, answer.Body.String())
	}
}
