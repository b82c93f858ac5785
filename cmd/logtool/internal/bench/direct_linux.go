package bench

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
)

// withoutPageCache returns a file system that reads the .log files in dir with O_DIRECT. Such reads go to the
// disk, and neither fill the page cache nor evict the pages that a running writer or its readers use.
func withoutPageCache(fsys seglog.FS, dir string) (seglog.FS, error) {
	if name, inMemory := fileSystem(dir); inMemory {
		return nil, notPossible("the log is on " + name + ", not on a disk")
	}
	return directFS{fsys}, nil
}

const errNoDirect = notPossible("the file system does not support O_DIRECT")

type directFS struct{ seglog.FS }

func (d directFS) OpenFile(name string, flag int, perm fs.FileMode) (seglog.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || filepath.Ext(name) != ".log" {
		return f, err
	}
	direct, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) {
		err = errNoDirect
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return directFile{f, direct}, nil
}

type directFile struct {
	seglog.File
	direct *os.File
}

func (f directFile) Close() error { return errors.Join(f.direct.Close(), f.File.Close()) }

// blockBytes is the alignment that O_DIRECT needs for the position, the length and the memory of a read.
const blockBytes = 4096

var directBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (f directFile) ReadAt(p []byte, position int64) (int, error) {
	skip := int(position % blockBytes)
	length := (skip + len(p) + blockBytes - 1) / blockBytes * blockBytes
	buf := directBuffers.Get().(*[]byte)
	defer directBuffers.Put(buf)
	if len(*buf) < length+blockBytes {
		*buf = make([]byte, length+blockBytes)
	}
	padding := -uintptr(unsafe.Pointer(&(*buf)[0])) % blockBytes
	blocks := (*buf)[padding:][:length]

	got, err := f.direct.ReadAt(blocks, position-int64(skip))
	n := copy(p, blocks[min(skip, got):got])
	switch {
	case n == len(p):
		return n, nil
	case got%blockBytes != 0: // the read after the last, partial block may fail with EINVAL
		return n, io.EOF
	case errors.Is(err, unix.EINVAL):
		return n, errNoDirect
	}
	return n, err
}
