package keyindex

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/vfs"
)

// This file reads the blocks of sealed runs.

type blockBuffer [blockEntries * entrySize]byte

var blockBuffers = sync.Pool{New: func() any { return new(blockBuffer) }}

// mappedFile is the mapping of a run's file. The first search creates it, and it needs no file descriptor.
type mappedFile struct {
	once    sync.Once
	mapping vfs.Mapping // nil if the file is read with pread
	lease   *vfs.Lease
	// pieces is like run.blocks, for every pieceSize bytes. Verifying a whole block would be a third of a look-up.
	pieces []block
}

const pieceSize = 64 * entrySize

// readBlock reads block i into buf and verifies it.
func (x *Index) readBlock(r *run, i int, buf *blockBuffer) (_ sortedEntries, err error) {
	b := buf[:entrySize*min(blockEntries, int(r.Entries)-i*blockEntries)]
	at := r.entriesAt() + i*len(buf)
	switch {
	case r.image != nil:
		copy(b, r.image[at:])
	case r.file.mapping != nil:
		err = copyMapped(b, r.file.mapping.Bytes()[at:])
	default:
		err = x.pread(r, b, int64(at))
	}
	if err == nil && checksum(b) != r.blocks[i].CRC {
		err = errDamaged
	}
	return b, err
}

// readPiece is like readBlock for a piece. A piece is not searched in the mapping, because a writer in another
// process may rewrite the file after the check.
func readPiece(r *run, i int, buf *blockBuffer) (sortedEntries, error) {
	memory := r.file.mapping.Bytes()[r.entriesAt()+i*pieceSize:]
	b := buf[:min(pieceSize, len(memory))]
	if copyMapped(b, memory) != nil || checksum(b) != r.file.pieces[i].CRC {
		return nil, errDamaged
	}
	return b, nil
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
		if recover() != nil { // copy panics for no other reason
			err = errDamaged
		}
	}()
	copy(dst, memory)
	return nil
}

// mapOnce maps a run's file at the first call, and reports whether the run has pieces.
func (x *Index) mapOnce(r *run) bool {
	r.file.once.Do(func() {
		if x.closed || !x.places.ReserveMapping() {
			return
		}
		size := r.entriesAt() + entrySize*int(r.Entries)
		r.file.lease = vfs.Reserve(x, vfs.MapBudget{Bytes: int64(size), Count: 1}, func(x *Index, evenIfUsed bool) {
			x.evict(r, evenIfUsed)
		})
		if r.file.lease != nil {
			r.file.mapping = x.mapRun(r, size)
		}
		if r.file.mapping == nil {
			r.file.lease.Release()
			x.places.ReleaseMapping()
			return
		}
		r.file.pieces = x.piecesOf(r)
	})
	return r.file.pieces != nil
}

// piecesOf reads a whole run. It returns nil if a block is damaged, which a search in that block then finds.
func (x *Index) piecesOf(r *run) []block {
	pieces := make([]block, 0, (entrySize*int(r.Entries)+pieceSize-1)/pieceSize)
	buf := new(blockBuffer)
	for i := range r.blocks {
		entries, err := x.readBlock(r, i, buf)
		if err != nil {
			return nil
		}
		for piece := range slices.Chunk(entries, pieceSize) {
			pieces = append(pieces, block{piece.at(0).hash(), checksum(piece)})
		}
	}
	return pieces
}

// mapRun returns nil after any error. If the file cannot be read at all, pread reports that.
func (x *Index) mapRun(r *run, size int) vfs.Mapping {
	f, err := x.openRun(r)
	if err != nil {
		return nil
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !vfs.ShouldMap(info) || info.Size() < int64(size) {
		return nil
	}
	mapping, err := f.Map(size, false)
	if err != nil {
		return nil
	}
	return mapping
}

// unmap releases the mapping of a run. The caller holds x.mu exclusively.
func (x *Index) unmap(r *run) {
	if r.file.mapping != nil {
		_ = r.file.mapping.Unmap() // nothing was written through it
		r.file.lease.Release()
		x.places.ReleaseMapping()
	}
	r.file = mappedFile{}
}

// evict unmaps a run for the budget of the process, unless the index is in use. Mapping a run again reads all of it, so it
// yields only to a shortage.
func (x *Index) evict(r *run, evenIfUsed bool) {
	if evenIfUsed && x.mu.TryLock() {
		defer x.mu.Unlock()
		x.unmap(r)
	}
}
