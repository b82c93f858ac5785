package seglog

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file has the reads of an erasure. It implements erasure.Log.

// listFiles sets e.places, e.index and e.links. It also finds a key index that this open has not asked for.
func (e *erasing) listFiles() (err error) {
	deleted := erasure.ExamineDeleted
	if e.owner != nil { // see removeDeleted
		deleted = erasure.RemoveDeleted
	} else if e.opts.ReadOnly { // the writer may be a Dir
		deleted = erasure.NameDeleted
	}
	e.places, err = erasure.FindPlaces(e.opts.FS, e.located(), deleted)
	if err != nil {
		return err
	}
	entries, err := e.opts.FS.ReadDir(e.files.Path)
	indexed := e.opts.KeyIndex
	e.links = map[int64]string{}
	for _, entry := range entries {
		indexed = indexed || keyindex.IsFile(entry.Name())
		if f, _ := layout.ParseFile(entry.Name()); f.Kind == layout.Log && f.State == layout.Live && entry.Type()&fs.ModeSymlink != 0 {
			e.links[f.Base] = vfs.Resolve(e.opts.FS, filepath.Join(e.files.Path, f.Name))
		}
	}
	if indexed {
		e.index = e.keyIndex()
	}
	return err
}

func (e *erasing) Stored(r OffsetRange, visit func(record.Batch) error) error {
	return e.eachBatch(r.First, min(r.Next, e.writes.End()), ReadLogEnd, visit)
}

// Where returns whole segments. They include the records below the log start, which the index lacks.
func (e *erasing) Where(keys [][]byte) (ranges []OffsetRange, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	if e.index == nil {
		return []OffsetRange{{First: 0, Next: e.selection.End}}, nil
	}
	found := map[OffsetRange]bool{}
	var offsets []int64
	for _, key := range keys {
		for q := (keyindex.Query{Key: key, To: e.selection.End}); q.From < q.To; {
			offsets, err = e.index.Find(e.ctx, &q, offsets)
			if errors.Is(err, ErrOffsetOutOfRange) && e.writes.End() >= q.To { // retention has moved the log start
				continue
			} else if err != nil {
				return nil, err
			} else if len(offsets) == 0 {
				break
			}
			for _, offset := range offsets {
				found[e.segmentAround(offset)] = true
			}
		}
	}
	if v := e.view.Load(); v.Set.First().Base() < v.Start {
		ranges = append(ranges, OffsetRange{First: 0, Next: v.Start})
	}
	for r := range found {
		ranges = append(ranges, r)
	}
	return erasure.Merge(ranges), nil
}

// segmentAround returns the offsets of the segment that has an offset, up to the end of the selection.
func (e *erasing) segmentAround(offset int64) OffsetRange {
	v := e.view.Load()
	first, next := v.Set.Around(offset)
	for s := range v.Offloaded(offset) {
		first, next = s.BaseOffset, s.Next
		break
	}
	return OffsetRange{First: min(first, offset), Next: min(max(next, offset+1), e.selection.End)}
}

func (e *erasing) Records(r OffsetRange, visit func(*Record, bool) error) error {
	stable, err := e.LastStableOffset()
	if err != nil {
		return err
	}
	watermark := e.HighWatermark()
	it := record.NewIterator(record.DecodeOptions{MaxDecompressed: e.settings().MaxDecompressedBytes})
	defer it.Close()
	next, end := max(r.First, e.logStart()), r.Next
	read := func(from, to int64, isolation Isolation) error {
		return e.eachBatch(from, to, isolation, func(b record.Batch) error {
			if b.IsControl() {
				return nil
			}
			committed := isolation == ReadCommitted || !b.IsTransactional()
			for r, err := range b.Records(it) {
				if err == nil && r.Offset >= next && r.Offset < end {
					next = r.Offset + 1
					err = visit(r, committed && r.Offset < watermark)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := read(r.First, min(r.Next, stable), ReadCommitted); err != nil {
		return err
	}
	// The high watermark may divide a batch. The first read leaves that out, so the second begins with it.
	return read(max(r.First, stable), min(max(r.Next, stable+1), e.writes.End()), ReadLogEnd)
}

// eachBatch visits the batches with offsets in [from, to), except those that retention removes first.
func (e *erasing) eachBatch(from, to int64, isolation Isolation, visit func(record.Batch) error) error {
	from = max(from, e.logStart())
	if from >= to {
		return nil
	}
	for b, err := range e.Batches(e.ctx, from, &IterOptions{To: Before(to), Isolation: isolation}) {
		if errors.Is(err, ErrOffsetOutOfRange) && e.logStart() > from {
			return e.eachBatch(from, to, isolation, visit)
		}
		if err == nil {
			err = visit(b)
		}
		if err != nil {
			return err
		}
		from = b.NextOffset()
	}
	return nil
}
