package keyindex

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"

	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// This file reads the blocks of sealed runs.

type blockBuffer [blockEntries * entrySize]byte

var blockBuffers = sync.Pool{New: func() any { return new(blockBuffer) }}

// mappedFile is the mapping of a run's file. The first read creates it, and it needs no file descriptor.
type mappedFile struct {
	once    sync.Once
	mapping vfs.Mapping // nil if the file is read with pread
}

// readBlock copies block i into buf and verifies it. A block is not searched in the mapping, because a writer in
// another process may rewrite the file after the check.
func (x *Index) readBlock(r *run, i int, buf *blockBuffer) (_ sortedEntries, err error) {
	b := buf[:entrySize*min(blockEntries, int(r.Entries)-i*blockEntries)]
	at := r.entriesAt() + i*len(buf)
	if r.image != nil {
		copy(b, r.image[at:])
	} else if mapping := x.mappingOf(r); mapping != nil {
		err = copyMapped(b, mapping.Bytes()[at:])
	} else {
		err = x.pread(r, b, int64(at))
	}
	if err == nil && checksum(b) != r.blocks[i].CRC {
		err = errDamaged
	}
	return b, err
}

func (x *Index) openRun(r *run) (vfs.File, error) {
	return x.fs.OpenFile(filepath.Join(x.dir, r.name()), os.O_RDONLY, 0)
}

func (x *Index) pread(r *run, b []byte, at int64) error {
	f, err := x.openRun(r)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = vfs.ReadFull(f, b, at)
	return err
}

// copyMapped returns errDamaged for a memory fault, which means that the file was truncated or cannot be read.
func copyMapped(dst, memory []byte) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); mapped.IsFault(p) {
			err = errDamaged
		} else if p != nil {
			panic(p)
		}
	}()
	copy(dst, memory)
	return nil
}

// mappingOf returns the mapping of a run's file, or nil if it has none.
func (x *Index) mappingOf(r *run) vfs.Mapping {
	r.file.once.Do(func() {
		if x.closed || !x.places.ReserveMapping() {
			return
		}
		r.file.mapping = x.mapRun(r)
		if r.file.mapping == nil {
			x.places.ReleaseMapping()
		}
	})
	return r.file.mapping
}

// mapRun returns nil after any error. If the file cannot be read at all, pread reports that.
func (x *Index) mapRun(r *run) vfs.Mapping {
	f, err := x.openRun(r)
	if err != nil {
		return nil
	}
	defer f.Close()
	size := r.entriesAt() + entrySize*int(r.Entries)
	if info, err := f.Stat(); err != nil || !vfs.ShouldMap(info) || info.Size() < int64(size) {
		return nil
	}
	mapping, err := f.Map(size, false)
	if err != nil {
		return nil
	}
	vfs.AdviseRandom(mapping)
	return mapping
}

// unmap releases the mapping of a run. The caller holds x.mu exclusively.
func (x *Index) unmap(r *run) {
	if r.file.mapping != nil {
		_ = r.file.mapping.Unmap() // nothing was written through it
		x.places.ReleaseMapping()
	}
	r.file = mappedFile{}
}
