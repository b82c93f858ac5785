package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/trace"
)

// This file has the lookups without the position cache.

// Search is the mean work of one lookup. It does not depend on the machine.
type Search struct {
	Probes  float64 // the index entries that the searches read
	Scanned int64   // the size of the batches whose headers were read, including the batch found
}

func (s *Search) String() string {
	return fmt.Sprintf("%.1f index probes and %s scanned per lookup", s.Probes, sizeText(s.Scanned))
}

// access is a way to reach records without the position cache.
type access int

const (
	sparseIndex access = iota
	noIndex
	fromDisk // the sparse index, and reads that bypass the page cache
)

// A lookup finds a target in one way.
type lookup struct {
	byTime bool
	do     func(t *target, l *seglog.Log, buf []byte) ([]byte, error)
	steps  func(t *target, l *seglog.Log) ([]trace.Step, error)
}

var (
	offsetLookup = lookup{
		do:    (*target).get,
		steps: func(t *target, l *seglog.Log) ([]trace.Step, error) { return trace.Get(l, t.offset) },
	}
	timeLookup = lookup{
		byTime: true,
		do:     func(t *target, l *seglog.Log, buf []byte) ([]byte, error) { return buf, t.find(l) },
		steps:  func(t *target, l *seglog.Log) ([]trace.Step, error) { return trace.OffsetForTime(l, t.timestamp) },
	}
)

const (
	// tracedTargets is the number of lookups that a Search is the mean of.
	tracedTargets = 256
	// maxUnindexedBytes limits the log for lookups by time without an index, which first read all of it.
	maxUnindexedBytes = 1 << 30
)

// uncached measures a lookup in the log, opened again without the position cache.
func uncached(look lookup, via access) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) (err error) {
		if look.byTime {
			if b, err = b.timed(); err != nil {
				return err
			}
			if size, _ := b.log.Size(); via == noIndex && size > maxUnindexedBytes {
				return notPossible("it would read the whole log, which has more than 1 GiB")
			}
		}
		l, err := b.reopen(via)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, l.Close()) }()
		if via == sparseIndex && !b.inPageCache {
			if err := b.each(ctx, func(t *target) error { _, err := look.do(t, l, nil); return err }); err != nil {
				return err
			}
		}
		r.Search, err = b.traceSearch(ctx, l, look, via)
		if err != nil {
			return err
		}
		return b.measure(ctx, r, 0, func(worker int) op {
			next := b.chosen(worker, random)
			var buf []byte
			return func() (_, bytes int64, err error) {
				t := next()
				buf, err = look.do(t, l, buf)
				if !look.byTime {
					bytes = int64(t.size)
				}
				return 1, bytes, err
			}
		})
	}
}

func (b *bench) reopen(via access) (_ *seglog.Log, err error) {
	opts := b.opts.Open
	opts.ReadOnly = true
	opts.LookupBytes = -1
	if via == sparseIndex {
		opts.LookupBytes = 1 // mapped, and too small to cache anything
	}
	opts.FS = cmp.Or(opts.FS, seglog.OSFS())
	switch via {
	case noIndex:
		opts.FS = withoutIndexes{opts.FS}
	case fromDisk:
		opts.FS, err = withoutPageCache(opts.FS, b.log.Dir())
		if err != nil {
			return nil, err
		}
	}
	return seglog.Open(b.log.Dir(), opts)
}

// traceSearch counts the work of the first lookups. Without an index it stops after a second.
func (b *bench) traceSearch(ctx context.Context, l *seglog.Log, look lookup, via access) (*Search, error) {
	var lookups, probes, scanned int64
	began := time.Now()
	for i := range min(len(b.targets), tracedTargets) {
		_, err := look.do(&b.targets[i], l, nil) // opens the segment, which later lookups need not do
		steps, failed := look.steps(&b.targets[i], l)
		if err := cmp.Or(err, failed, context.Cause(ctx)); err != nil {
			return nil, err
		}
		lookups++
		for _, s := range steps {
			probes += int64(len(s.Probes))
			scanned += s.Bytes
		}
		if via == noIndex && time.Since(began) > time.Second {
			break
		}
	}
	return &Search{Probes: float64(probes) / float64(lookups), Scanned: scanned / lookups}, nil
}

// withoutIndexes is a file system in which no index can be opened. A read-only log then scans its segments.
type withoutIndexes struct{ seglog.FS }

func (f withoutIndexes) OpenFile(name string, flag int, perm fs.FileMode) (seglog.File, error) {
	if ext := filepath.Ext(name); ext == ".index" || ext == ".timeindex" {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	return f.FS.OpenFile(name, flag, perm)
}
