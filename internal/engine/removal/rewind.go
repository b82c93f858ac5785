package removal

import (
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
)

// This file describes a truncation to the coordinators.

// Readers is what groups and transactions may have seen of an open log that is being truncated.
type Readers struct {
	End int64
	// Segments yields those from the truncation's offset on. It is nil if the log has never had a producer.
	Segments iter.Seq[*segment.Segment]
	Acquire  func(*segment.Segment) error
	// EndsTransactions says that a transaction may lose records which are not in those segments.
	EndsTransactions bool
}

// AddRewind makes the plan store a rewind. The segments are read only if the log directory has a coordinator.
func (f Files) AddRewind(p *Plan, of Readers) {
	if of.EndsTransactions || strings.HasPrefix(filepath.Base(f.Path), brokermeta.TransactionsTopic+"-") {
		p.Flags |= manifest.EndsTransactions
	}
	count := f.Dir.Manifest().Truncations + 1
	p.rewind = sync.OnceValues(func() (rewound.Rewind, bool) {
		r := describe(p.NewEnd, count, of.Segments, of.Acquire)
		r.Opened = true
		// Groups may have committed offsets above the high watermark: it can be lowered, and is stored only at intervals.
		return r, r.End < of.End || r.Concerns(brokermeta.TransactionsTopic)
	})
}

// describe returns the rewind of the log's count-th truncation.
func describe(e manifest.NewEnd, count int64, segments iter.Seq[*segment.Segment], acquire func(*segment.Segment) error) rewound.Rewind {
	r := rewound.New(e.Offset)
	r.ID, r.Truncation, r.Truncated, r.Producers = e.ID, count, true, rewound.Producers{}
	readable := segments == nil || collect(r.Producers, e.Offset, segments, acquire) == nil
	if readable && len(r.Producers) == 0 && !e.Has(manifest.EndsTransactions) {
		r.Done = []string{brokermeta.TransactionsTopic}
	}
	return r
}

// collect adds the transactional producers that have batches from an offset on.
func collect(found rewound.Producers, offset int64, segments iter.Seq[*segment.Segment], acquire func(*segment.Segment) error) error {
	for s := range segments {
		if err := acquire(s); err != nil {
			return err
		}
		err := found.Collect(s, offset)
		s.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// describeFiles returns the rewind of the manifest's incomplete truncation. Its records are intact unless it was stored before.
func (f Files) describeFiles(m *manifest.Manifest) (rewound.Rewind, error) {
	entries, err := f.FS.ReadDir(f.Path)
	var bases []int64
	for _, e := range entries {
		if file, ok := layout.ParseFile(e.Name()); ok && file.Kind == layout.Log && file.State == layout.Live {
			bases = append(bases, file.Base)
		}
	}
	slices.Sort(bases)
	after, _ := slices.BinarySearch(bases, m.NewEnd.Offset+1)
	segments := func(yield func(*segment.Segment) bool) {
		for _, base := range bases[max(after-1, 0):] {
			s := segment.Open(f.Path, base, segment.Options{FS: f.FS, ReadOnly: true})
			more := yield(s)
			_ = s.Retire() // it was only read
			if !more {
				return
			}
		}
	}
	return describe(m.NewEnd, m.Truncations, segments, func(s *segment.Segment) error {
		if _, err := s.Hooks().BoundTail(0); err != nil { // preallocated space may follow the batches
			return err
		}
		return s.Acquire()
	}), err
}
