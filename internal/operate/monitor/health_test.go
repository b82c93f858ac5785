package monitor

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

// smallDisk has no free space while it is full.
type smallDisk struct {
	seglog.FS
	full atomic.Bool
}

func (d *smallDisk) FreeSpace(dir string) (int64, error) {
	if d.full.Load() {
		return 0, nil
	}
	return d.FS.FreeSpace(dir)
}

func TestEachCauseOfA503HasItsMetric(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	config := server.Config{Server: server.Options{Logger: slog.New(slog.DiscardHandler)}}
	m := Start(l, &config, nil)
	defer m.Close()
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		m.http.Handler.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return w
	}
	expect := func(reason string, want ...string) {
		t.Helper()
		var raised []string
		for _, match := range regexp.MustCompile(`seglog_unhealthy{cause="(\w+)"} 1`).FindAllStringSubmatch(get("/metrics").Body.String(), -1) {
			raised = append(raised, match[1])
		}
		require.Equal(t, want, raised)
		health := get("/healthz")
		require.Equal(t, want != nil, health.Code == 503)
		require.Regexp(t, reason, health.Body.String())
	}
	expect("starting", "not_serving")

	path, disk := t.TempDir(), &smallDisk{FS: vfs.OS}
	serve := func() (*seglog.Dir, *server.Server, func()) {
		dir := testkit.OpenDir(t, path, seglog.DirOptions{FS: disk, ManualMaintenance: true})
		srv, err := server.New(dir, server.Options{Transactions: txn.Options{Partitions: 1}})
		require.NoError(t, err)
		m.Serving(OfServer(srv, nil))
		return dir, srv, func() { require.NoError(t, errors.Join(srv.Shutdown(context.Background()), dir.Close())) }
	}
	damage := func(partition string) {
		f, err := os.OpenFile(testkit.SegmentFile(filepath.Join(path, partition), 0, ".log"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte{0xff}, 68)
		require.NoError(t, errors.Join(err, f.Close()))
	}
	dir, srv, stop := serve()
	expect("^ok")
	disk.full.Store(true)
	expect("0 bytes are free", "disk_full")
	disk.full.Store(false)
	expect("^ok")

	testkit.Dirty(t, testkit.Create(t, dir, "orders", 0), 2)
	damage("orders-0")
	require.NoError(t, dir.Scrub(t.Context()))
	expect(`^orders-0 is damaged: 0+.log: position 0, offset 0: .*; run: logtool repair .*orders-0'? --yes\n$`, "damaged_segment")
	require.Regexp(t, `(?s)\nseglog_damaged_segments 1\n.*\nseglog_scrub_finished_timestamp_seconds 1.*\nseglog_scrub_read_bytes_total [1-9]`, get("/metrics").Body.String())
	require.NoError(t, dir.DeletePartition("orders", 0))
	require.NoError(t, dir.Scrub(t.Context()))
	expect("^ok")

	_, err = srv.Transactions().Init(t.Context(), "teller", time.Minute)
	require.NoError(t, err)
	testkit.Roll(t, testkit.Partition(t, dir, txn.Topic, 0))
	stop()
	damage(txn.Topic + "-0")
	_, _, stop = serve()
	defer stop()
	expect(`(?s)run: logtool repair .*__transaction_state-0.*only at a restart`, "damaged_segment", "transaction_state")
}

func TestTheManualNamesEachCause(t *testing.T) {
	manual := string(testkit.ReadFile(t, "../../../docs/server/monitoring.md"))
	for _, c := range causes {
		require.Contains(t, manual, "| `"+c.name+"` |")
	}
}
