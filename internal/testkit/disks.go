package testkit

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/stretchr/testify/require"
)

// Known reports whether err matches one of the error categories that programs can test for. The list
// is broad because background work changes the order of calls between runs, so a fault that was meant
// for a write sometimes hits a read.
func Known(err error) bool {
	for _, category := range []error{syscall.EIO, syscall.ENOSPC, syscall.EDQUOT, syscall.EINTR, syscall.ENOMEM,
		seglog.ErrNoSpace, seglog.ErrFailed, seglog.ErrCorrupt, seglog.ErrOffsetOutOfRange} {
		if errors.Is(err, category) {
			return true
		}
	}
	return false
}

// SnapshotHook is a file system that calls Hook before a producer snapshot file is created. At that
// point the log holds no lock that an append needs.
type SnapshotHook struct {
	vfs.FS
	Hook func()
}

func (h *SnapshotHook) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 && strings.HasSuffix(name, ".snapshot.tmp") {
		h.Hook()
	}
	return h.FS.OpenFile(name, flag, perm)
}

// StuckFlush returns options for a log whose producer snapshot writes block until the channel `stuck`
// is closed. Until then, no flush can finish.
func StuckFlush(stuck chan struct{}) seglog.Options {
	opts := Quick
	opts.FS = &SnapshotHook{FS: vfs.OS, Hook: func() { <-stuck }}
	return opts
}

// RollOften creates one segment for each offset in [from, to). Each segment holds one record, and each
// record has a different producer ID.
func RollOften(t *testing.T, l *seglog.Log, from, to int64) {
	t.Helper()
	for i := from; i < to; i++ {
		_, err := l.Append(Many(1, 2), &seglog.AppendOptions{Producer: &seglog.Producer{ID: i}})
		require.NoError(t, err)
		_, err = l.Roll()
		require.NoError(t, err)
	}
}

// Gate is a file system that blocks calls of one kind on matching files until Open is called. The
// channel Reached is closed when the first such call arrives.
type Gate struct {
	vfs.FS
	kind    logtest.Kind // Rename, Remove, Read or Sync
	name    string       // a path.Match pattern for the file's base name
	Reached chan struct{}
	once    sync.Once
	opened  chan struct{}
	Open    func() // unblocks all current and future calls
}

func NewGate(fsys vfs.FS, kind logtest.Kind, name string) *Gate {
	g := &Gate{FS: fsys, kind: kind, name: name, Reached: make(chan struct{}), opened: make(chan struct{})}
	g.Open = sync.OnceFunc(func() { close(g.opened) })
	return g
}

func (g *Gate) wait(kind logtest.Kind, name string) {
	if is, _ := path.Match(g.name, filepath.Base(name)); !is || kind != g.kind {
		return
	}
	g.once.Do(func() { close(g.Reached) })
	<-g.opened
}

func (g *Gate) Rename(from, to string) error {
	g.wait(logtest.Rename, from)
	return g.FS.Rename(from, to)
}

func (g *Gate) Remove(name string) error {
	g.wait(logtest.Remove, name)
	return g.FS.Remove(name)
}

func (g *Gate) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := g.FS.OpenFile(name, flag, perm)
	if err != nil || g.kind != logtest.Read && g.kind != logtest.Sync {
		return f, err
	}
	return GatedFile{f, g}, nil
}

type GatedFile struct {
	vfs.File
	gate *Gate
}

func (f GatedFile) ReadAt(p []byte, position int64) (int, error) {
	f.gate.wait(logtest.Read, f.Name())
	return f.File.ReadAt(p, position)
}

func (f GatedFile) Sync() error {
	f.gate.wait(logtest.Sync, f.Name())
	return f.File.Sync()
}
