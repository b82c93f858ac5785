package cli

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/vfs"
)

const noCompletions = ":4\n"

// stalledFS is a file system whose directories cannot be listed until `resumed` is closed.
type stalledFS struct {
	vfs.FS
	resumed chan struct{}
}

func (s stalledFS) ReadDir(string) ([]fs.DirEntry, error) {
	<-s.resumed
	return nil, fs.ErrNotExist
}

func TestCompletionGivesUpOnAStalledDisk(t *testing.T) {
	t.Parallel()
	disk := stalledFS{vfs.OS, make(chan struct{})}
	defer close(disk.resumed)
	require.Contains(t, run(t, "__complete", "ls", kafkaRoot, "--topic", "").stdout, "compacted\n")
	require.Equal(t, noCompletions, runIn(t, app.Env{FS: disk}, "__complete", "ls", kafkaRoot, "--topic", "").stdout)
}

func TestCompletionConnectsToNothing(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	url := "kafka://" + listener.Addr().String()
	properties := filepath.Join(t.TempDir(), "server.properties")
	require.NoError(t, os.WriteFile(properties, []byte("log.dirs="+url+"\n"), 0o644))
	for _, path := range []string{url, "absent," + url, properties} {
		for _, flag := range []string{"--topic", "--group"} {
			require.Equal(t, noCompletions, run(t, "__complete", "cat", path, flag, "").stdout)
		}
	}
	// Connections are accepted in order, so this one is the first only if completion has made none.
	own, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer own.Close()
	first, err := listener.Accept()
	require.NoError(t, err)
	defer first.Close()
	require.Equal(t, own.LocalAddr().String(), first.RemoteAddr().String())
}
