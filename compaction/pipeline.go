package compaction

import (
	"context"
	"sync"

	"github.com/seglog/seglog/internal/base/workers"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/segment"
)

// This file gives the decompression and the compression of a rewrite to workers.

// readAhead lets a scan use workers until `end` is called.
func readAhead(ctx context.Context, scan *segment.Scanner) (end func()) {
	scan.Ahead().Begin(ahead.Options{Share: workers.ShareOf(ctx)})
	return scan.Ahead().End
}

const (
	// chunkBytes is the input that one job of a pipeline takes at least.
	chunkBytes = 64 << 10
	// largestStep limits the input of a step, and so the memory of a pipeline.
	largestStep = 1 << 20
)

// pipeline has batches encoded by workers, and passes them on in order.
type pipeline struct {
	queue workers.Queue
	depth int    // 0 if there are no workers
	open  *chunk // is not in the queue yet
	busy  bool   // steps are waiting
}

// step is the rest of the work for some bytes.
type step struct {
	// encode, if not nil, replaces the bytes. It runs on any goroutine, and its result may belong to the joiner.
	encode func(*joiner, []byte) ([]byte, error)
	// write runs on the goroutine of the rewrite.
	write func([]byte, error) error

	end int // of its bytes in the chunk
	err error
}

// chunk is a job of adjacent steps.
type chunk struct {
	steps   []step
	in, out []byte
}

var (
	chunks  = sync.Pool{New: func() any { return new(chunk) }}
	joiners = sync.Pool{New: func() any { return new(joiner) }}
)

func newPipeline(ctx context.Context) *pipeline {
	share := workers.ShareOf(ctx)
	return &pipeline{queue: workers.Queue{Share: share}, depth: share.Depth()}
}

// takes reports whether a worker may encode so many bytes.
func (p *pipeline) takes(bytes int) bool { return p != nil && p.depth > 0 && bytes <= largestStep }

// add appends a step, with a copy of its bytes. It may write earlier ones, and returns their first error.
func (p *pipeline) add(bytes []byte, s step) error {
	if s.encode == nil && len(bytes) > largestStep {
		if err := p.flush(); err != nil {
			return err
		}
		return s.write(bytes, nil)
	}
	if p.open == nil {
		p.open = chunks.Get().(*chunk)
	}
	c := p.open
	c.in = append(c.in, bytes...)
	s.end = len(c.in)
	c.steps, p.busy = append(c.steps, s), true
	if len(c.in) < chunkBytes && len(c.steps) < chunkBytes/64 {
		return nil
	}
	if err := p.submit(); err != nil {
		return err
	}
	p.queue.Start()
	return nil
}

// submit puts the open chunk into the queue, after it has made room.
func (p *pipeline) submit() error {
	if p.queue.Len() >= p.depth {
		if err := p.queue.Take().(*chunk).write(); err != nil {
			return err
		}
	}
	p.queue.Add(p.open)
	p.open = nil
	return nil
}

// flush writes all steps.
func (p *pipeline) flush() error {
	if p.open != nil {
		if err := p.submit(); err != nil {
			return err
		}
	}
	for j := p.queue.Take(); j != nil; j = p.queue.Take() {
		if err := j.(*chunk).write(); err != nil {
			return err
		}
	}
	p.busy = false
	return nil
}

// stop drops the steps that are left, and waits for the workers.
func (p *pipeline) stop() { p.queue.Stop(func(workers.Job) {}) }

// Begin implements workers.Job.
func (*chunk) Begin() {}

// Run encodes the steps.
func (c *chunk) Run() {
	j := joiners.Get().(*joiner)
	defer joiners.Put(j)
	start := 0
	for i := range c.steps {
		s := &c.steps[i]
		bytes := c.in[start:s.end]
		if start = s.end; s.encode != nil {
			bytes, s.err = s.encode(j, bytes)
		}
		c.out = append(c.out, bytes...)
		s.end = len(c.out)
	}
}

// write ends the use of c.
func (c *chunk) write() error {
	start := 0
	for _, s := range c.steps {
		if err := s.write(c.out[start:s.end], s.err); err != nil {
			return err
		}
		start = s.end
	}
	clear(c.steps)
	c.steps, c.in, c.out = c.steps[:0], c.in[:0], c.out[:0]
	chunks.Put(c)
	return nil
}
