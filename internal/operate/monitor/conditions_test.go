package monitor

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/remote"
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
	m.Serving(OfServer(srv, nil))
	m.stop = func() { require.NoError(t, errors.Join(srv.Shutdown(context.Background()), m.dir.Close())) }
	return m
}

func (m *monitored) expect(status int, pattern string) {
	m.t.Helper()
	w := httptest.NewRecorder()
	m.ServeHealth(w, httptest.NewRequest("GET", "/", nil))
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

func TestAMissingSegmentIsReportedUntilItIsRepaired(t *testing.T) {
	effort.Slow(t)
	for name, end := range map[string]func(*seglog.Dir) error{
		"repair": func(d *seglog.Dir) error {
			_, err := d.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
			return err
		},
		"delete": func(d *seglog.Dir) error { return d.DeletePartition("orders", 0) },
	} {
		t.Run(name, func(t *testing.T) {
			path := threeSegments(t)
			require.NoError(t, os.Remove(testkit.SegmentFile(filepath.Join(path, "orders-0"), 0, ".log")))
			m := serveDir(t, path, seglog.DirOptions{})
			defer m.stop()
			_, err := m.dir.Partition("orders", 0)
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			m.expect(503, `offsets 0.*1 are missing.*logtool repair .*orders-0'? --yes`)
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

// offloadTwo makes a closed directory in which orders-0 has three records. Two are only in the store at home.
func offloadTwo(t *testing.T, path, home string) seglog.DirOptions {
	store, err := remote.NewDirectory(home, nil)
	require.NoError(t, err)
	opts := seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store}, Topics: map[string]seglog.Options{"orders": {Tiered: true, LocalRetentionBytes: 1}}}
	m := serveDir(t, path, opts)
	log := testkit.Create(t, m.dir, "orders", 0)
	for range 3 {
		testkit.Roll(t, log)
		_, err := log.Append([]seglog.Record{{Value: []byte("v")}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, log.Offload(t.Context()))
	require.EqualValues(t, 2, log.Tiers().LocalStart)
	m.expect(200, "^ok")
	m.stop()
	return opts
}

func TestLostObjectsAreReported(t *testing.T) {
	path, home := t.TempDir(), t.TempDir()
	opts := offloadTwo(t, path, home)
	require.NoError(t, filepath.WalkDir(home, func(name string, _ fs.DirEntry, err error) error {
		if strings.HasPrefix(filepath.Base(name), "00000000000000000000-") && filepath.Ext(name) == ".log" {
			return os.Remove(name)
		}
		return err
	}))
	m := serveDir(t, path, opts)
	defer m.stop()
	require.NoError(t, m.dir.Ship(t.Context()))
	m.expect(503, "lost objects of offloaded segments")
}

func TestWhatClientsDoWrongIsNotReported(t *testing.T) {
	m := serveDir(t, t.TempDir(), seglog.DirOptions{})
	defer m.stop()
	testkit.Create(t, m.dir, "orders", 0)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go m.watched.Load().srv.Serve(listener)
	frame := func(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 0) }
	produce := frame(&kmsg.ProduceRequest{Version: 7, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: bytes.Repeat([]byte{2}, 100)}, {Partition: 9}}},
	}})
	fetch := func(offset int64) []byte {
		return frame(&kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: 50, MinBytes: 1, Topics: []kmsg.FetchRequestTopic{
			{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: 100}}},
		}})
	}
	for _, sent := range [][]byte{
		nil, []byte("GET / HTTP/1.1\r\n\r\n"), produce, produce[:20], fetch(0), fetch(99),
		frame(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}),
		frame(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00nobody\x00wrong")}),
		frame(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "no/name", NumPartitions: 1, ReplicationFactor: 1}}}),
		frame(&kmsg.HeartbeatRequest{Group: "billing", MemberID: "unknown"}),
		frame(&kmsg.EndTxnRequest{TransactionalID: "unknown"}),
	} {
		conn, err := net.Dial("tcp", listener.Addr().String())
		require.NoError(t, err)
		_, err = conn.Write(sent)
		require.NoError(t, errors.Join(err, conn.(*net.TCPConn).CloseWrite()))
		_, _ = io.Copy(io.Discard, conn) // the server may reset the connection
		require.NoError(t, conn.Close())
		m.expect(200, "^ok")
	}
}

func TestTheAdviceForADamagedListOfTiersWorks(t *testing.T) {
	path := t.TempDir()
	opts := offloadTwo(t, path, t.TempDir())
	require.NoError(t, os.WriteFile(filepath.Join(path, "orders-0", "seglog.tiers"), []byte("damaged"), 0o644))
	m := serveDir(t, path, seglog.DirOptions{})
	_, err := m.dir.Partition("orders", 0)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	m.expect(503, `^orders-0: .*seglog.tiers.*; restart the server with --remote URL, [^;]*\n$`)
	m.stop()

	m = serveDir(t, path, opts)
	defer m.stop()
	require.Len(t, testkit.ReadAll(t, testkit.Partition(t, m.dir, "orders", 0), 0), 3)
	m.expect(200, "^ok")
}

func TestHealthNamesTheRepairOnce(t *testing.T) {
	path := threeSegments(t)
	require.NoError(t, os.Truncate(testkit.SegmentFile(filepath.Join(path, "orders-0"), 4, ".log"), 0))
	m := serveDir(t, path, seglog.DirOptions{})
	defer m.stop()
	_, err := m.dir.Partition("orders", 0)
	require.Error(t, err)
	m.expect(503, `accept the loss with a repair; run: logtool repair .*orders-0'? --yes\n$`)
}
