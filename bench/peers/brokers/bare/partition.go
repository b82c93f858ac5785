//go:build linux

package main

import (
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/seglog/seglog/record"
)

// partition is a file of batches, with one reader.
type partition struct {
	file *os.File

	mu                 sync.Mutex
	offsets, positions []int64 // of each batch, and of the end
	written            atomic.Int64

	syncing sync.Mutex
	synced  int64
}

func newPartition(dir string) *partition {
	return &partition{file: must(os.CreateTemp(dir, "")), offsets: []int64{0}, positions: []int64{0}}
}

var iterators = sync.Pool{New: func() any { return new(record.Iterator) }}

func (p *partition) append(b []byte, durable bool) (base int64) {
	batch, it := must(record.Parse(b)), iterators.Get().(*record.Iterator)
	check(batch.Check())
	check(it.Reset(batch)) // decompresses
	iterators.Put(it)

	p.mu.Lock()
	base = p.offsets[len(p.offsets)-1]
	batch.SetBaseOffset(base)
	end := p.written.Add(int64(must(p.file.WriteAt(b, p.written.Load()))))
	p.offsets, p.positions = append(p.offsets, batch.LastOffset()+1), append(p.positions, end)
	p.mu.Unlock()
	if durable {
		p.sync(end)
	}
	return base
}

// sync lets the writers of a partition share their syncs.
func (p *partition) sync(end int64) {
	p.syncing.Lock()
	defer p.syncing.Unlock()
	if written := p.written.Load(); p.synced < end {
		check(syscall.Fdatasync(int(p.file.Fd())))
		p.synced = written
	}
}

// read returns whole batches, and at least one unless offset is the end.
func (p *partition) read(offset, maxBytes int64) io.LimitedReader {
	p.mu.Lock()
	defer p.mu.Unlock()
	first, _ := slices.BinarySearch(p.offsets, offset)
	from := must(p.file.Seek(p.positions[first], io.SeekStart))
	beyond, _ := slices.BinarySearch(p.positions, from+maxBytes+1)
	return io.LimitedReader{R: p.file, N: p.positions[min(max(beyond-1, first+1), len(p.positions)-1)] - from}
}
