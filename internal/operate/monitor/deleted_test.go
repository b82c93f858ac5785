package monitor

import (
	"context"
	"net/http/httptest"
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/server"
)

func TestAServerWithDeletedFilesIsNotHealthy(t *testing.T) {
	for _, deleted := range []string{".", "orders-0"} {
		fsys := logtest.NewDisk(logtest.DiskOptions{}).FS()
		dir, err := seglog.OpenDir("/data", seglog.DirOptions{FS: fsys, Log: seglog.Options{SegmentIndexBytes: 1 << 10}})
		require.NoError(t, err)
		defer dir.Close()
		srv, err := server.New(dir, server.Options{})
		require.NoError(t, err)
		defer srv.Shutdown(context.Background())
		require.NoError(t, srv.CreateTopic("orders", 1, nil))
		var m Monitor
		m.Serving(OfServer(srv, nil))

		require.NoError(t, vfs.RemoveTree(fsys, path.Join("/data", deleted)))
		answer := httptest.NewRecorder()
		m.ServeHealth(answer, httptest.NewRequest("GET", "/", nil))
		require.Equal(t, 503, answer.Code)
		require.Regexp(t, "orders-0: .*0.log was deleted", answer.Body.String())
	}
}
