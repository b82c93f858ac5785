package monitor

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
)

// disk fails every fsync once it is broken.
type disk struct {
	seglog.FS
	broken atomic.Bool
}

type file struct {
	seglog.File
	disk *disk
}

func (d *disk) OpenFile(name string, flag int, perm fs.FileMode) (seglog.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return file{f, d}, nil
}

func (f file) Sync() error {
	if f.disk.broken.Load() {
		return errors.New("the disk is broken")
	}
	return f.File.Sync()
}

func TestHealthAndMetricsFollowTheServer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	config := server.Config{Server: server.Options{Logger: slog.New(slog.DiscardHandler)}}
	m := Start(l, &config, nil)
	defer m.Close()
	get := func(path string, status int) string {
		resp, err := http.Get("http://" + l.Addr().String() + path)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, status, resp.StatusCode, "%s", body)
		return string(body)
	}
	require.Contains(t, get("/healthz", 503), "starting")
	get("/livez", 200)

	d := &disk{FS: config.Dir.FS}
	dir, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{FS: d})
	require.NoError(t, err)
	defer dir.Close()
	srv, err := server.New(dir, config.Server)
	require.NoError(t, err)
	defer srv.Shutdown(context.Background())
	m.Serving(OfServer(srv, nil))
	get("/healthz", 200)

	log, err := dir.CreatePartition("orders", 0, nil)
	require.NoError(t, err)
	_, err = log.Append(make([]seglog.Record, 10), nil)
	require.NoError(t, err)
	for group, label := range map[string]string{
		"größe \"1\"\n": `größe \"1\"\n`, "\xff": `\"\\xff\"`, `"\xff"`: `\"\\\"\\\\xff\\\"\"`, "=1+2": `\"=1+2\"`, "a\r\x1b": `\"a\\r\\x1b\"`,
	} {
		commit := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "orders"}, Offset: 3}
		require.NoError(t, srv.Groups().Commit(t.Context(), offsetslog.CommitRequest{Group: group, Offsets: []offsetslog.Commit{commit}}))
		require.Contains(t, get("/metrics", 200), `seglog_group_lag{group="`+label+`",topic="orders"} 7`+"\n")
		require.NoError(t, srv.Groups().DeleteGroup(t.Context(), group))
	}
	require.NotContains(t, get("/metrics", 200), "seglog_group_lag")

	d.broken.Store(true)
	_, err = log.Append(make([]seglog.Record, 1), nil)
	require.Error(t, errors.Join(err, log.Sync()))
	require.Regexp(t, "orders-0: .*the disk is broken", get("/healthz", 503))
	require.Regexp(t, `\nseglog_failed_partitions [1-9]`, get("/metrics", 200))
	m.Stopping()
	require.Contains(t, get("/healthz", 503), "stopping")
}

func TestCountingAllocatesNothing(t *testing.T) {
	traffic := newTraffic()
	require.Zero(t, testing.AllocsPerRun(100, func() {
		traffic.Request(kmsg.Produce, 100)
		traffic.Response(kmsg.Produce, 50, time.Millisecond)
	}))
}
