package scrub

import (
	"io/fs"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

// openCost is what the opening of a file counts against the rate, so that many small files are not
// read in a burst.
const openCost = 16 << 10

// pacedFS limits the rate of reads, and keeps what it reads out of the page cache.
type pacedFS struct {
	vfs.FS
	take func(bytes int) error
	read *atomic.Int64
}

func (p pacedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	_ = p.take(openCost) // the first read fails too
	f, err := p.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return pacedFile{f, p}, nil
}

type pacedFile struct {
	vfs.File
	fs pacedFS
}

func (f pacedFile) ReadAt(b []byte, off int64) (int, error) {
	if err := f.fs.take(len(b)); err != nil {
		return 0, err
	}
	n, err := vfs.ReadUncached(f.File, b, off)
	f.fs.read.Add(int64(n))
	return n, err
}
