package serve

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
)

// slowDeletion holds up the deletion of a partition until something is written to it.
type slowDeletion struct {
	seglog.FS
	begin   func()
	written chan struct{}
	line    string
}

func (d *slowDeletion) Rename(from, to string) error {
	if strings.HasSuffix(to, "-delete") {
		d.begin()
		<-d.written
	}
	return d.FS.Rename(from, to)
}

func (d *slowDeletion) Write(line []byte) (int, error) {
	d.line = string(line)
	close(d.written)
	return len(line), nil
}

func TestAStopDuringALongDeletionIsClean(t *testing.T) {
	path, begun := t.TempDir(), make(chan struct{})
	disk := &slowDeletion{FS: vfs.OS, begin: sync.OnceFunc(func() { close(begun) }), written: make(chan struct{})}
	dir := testkit.OpenDir(t, path, seglog.DirOptions{FS: disk})
	srv, err := server.New(dir, server.Options{})
	require.NoError(t, err)
	defer srv.Shutdown(context.Background())
	require.NoError(t, srv.CreateTopic("orders", 3, nil))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go srv.Serve(l)
	client, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer client.Close()
	_, err = client.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.DeleteTopicsRequest{Version: 1, TopicNames: []string{"orders"}}, 1))
	require.NoError(t, err)
	<-begun

	require.NoError(t, shutDown(slog.New(slog.NewTextHandler(disk, nil)), srv, 0))
	require.Contains(t, disk.line, "disconnected the remaining clients")
	require.NotContains(t, dir.Topics(), "orders")
	require.NoError(t, dir.Close())
	require.FileExists(t, filepath.Join(path, ".kafka_cleanshutdown"))
}
