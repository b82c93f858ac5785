package testbroker

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
)

// A kill has three steps: Disconnect, the usual stop, and MarkCrashed. Clients and the next start then see
// a process that was killed just before the last write of its stop. The process itself goes on, so it keeps
// the planned faults and the users in memory, and can still remove its directory.

// Disconnect closes the ports and all connections, so that no waiting request gets an answer.
func Disconnect(srv *server.Server, ports ...*Port) {
	for _, p := range ports {
		p.Close()
	}
	srv.CloseConnections()
}

// MarkCrashed makes the next open of a closed log directory recover it. fsys may be nil.
func MarkCrashed(fsys vfs.FS, dir string) error {
	err := cmp.Or(fsys, vfs.FS(vfs.OS)).Remove(filepath.Join(dir, layout.CleanShutdownName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
