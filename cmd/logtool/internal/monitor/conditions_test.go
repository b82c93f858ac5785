package monitor

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/server"
)

// monitored is a server without a logger, and its health check.
type monitored struct {
	Monitor
	t    *testing.T
	dir  *seglog.Dir
	stop func()
}

func serveDir(t *testing.T, path string, opts seglog.DirOptions) *monitored {
	opts.ManualMaintenance = true
	m := &monitored{t: t, dir: testkit.OpenDir(t, path, opts)}
	srv, err := server.New(m.dir, server.Options{})
	require.NoError(t, err)
	m.Serving(m.dir, srv)
	m.stop = func() { require.NoError(t, errors.Join(srv.Shutdown(context.Background()), m.dir.Close())) }
	return m
}

func (m *monitored) expect(status int, pattern string) {
	m.t.Helper()
	w := httptest.NewRecorder()
	m.health(w, nil)
	require.Regexp(m.t, pattern, w.Body.String())
	require.Equal(m.t, status, w.Code)
}

// threeSegments returns a closed directory in which orders-0 and orders-1 have segments at 0, 2 and 4.
func threeSegments(t *testing.T) string {
	path := t.TempDir()
	m := serveDir(t, path, seglog.DirOptions{})
	for n := range int32(2) {
		log := testkit.Create(t, m.dir, "orders", n)
		for range 3 {
			testkit.Roll(t, log)
			for range 2 {
				_, err := log.Append([]seglog.Record{{Value: []byte("v")}}, nil)
				require.NoError(t, err)
			}
		}
	}
	m.stop()
	return path
}

func TestAMissingSegmentIsReportedUntilItIsRepairedOrExpired(t *testing.T) {
	for name, end := range map[string]func(*seglog.Dir) error{
		"repair": func(d *seglog.Dir) error {
			_, err := d.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
			return err
		},
		"expiry": func(d *seglog.Dir) error {
			return testkit.Partition(t, d, "orders", 0).DeleteBefore(4)
		},
		"delete": func(d *seglog.Dir) error { return d.DeletePartition("orders", 0) },
	} {
		t.Run(name, func(t *testing.T) {
			path := threeSegments(t)
			require.NoError(t, os.Remove(testkit.SegmentFile(filepath.Join(path, "orders-0"), 2, ".log")))
			m := serveDir(t, path, seglog.DirOptions{})
			defer m.stop()
			testkit.Partition(t, m.dir, "orders", 0)
			m.expect(503, `^a segment is missing \(log=.*orders-0, lost=offsets 2.*3\); run: logtool repair .*orders-0'? --yes\n$`)
			require.NoError(t, end(m.dir))
			m.expect(200, "^ok")
		})
	}
}

func TestAMissingPartitionIsReportedUntilItIsBack(t *testing.T) {
	for _, name := range []string{"orders-0", "orders-1"} {
		path, away := threeSegments(t), filepath.Join(t.TempDir(), name)
		require.NoError(t, os.Rename(filepath.Join(path, name), away))
		m := serveDir(t, path, seglog.DirOptions{})
		m.expect(503, `the directory of a partition is missing.*topic=orders, partition=`+name[len("orders-"):])
		m.stop()

		require.NoError(t, os.Rename(away, filepath.Join(path, name)))
		m = serveDir(t, path, seglog.DirOptions{})
		m.expect(200, "^ok")
		m.stop()
	}
}
