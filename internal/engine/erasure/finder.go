package erasure

import (
	"context"
	"errors"
	"iter"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
)

// Source is the open log in which a Finder reads.
type Source interface {
	View() *reading.View
	End() int64
	HighWatermark() int64
	LastStableOffset() (int64, error)
	LocalSize() (int64, error)
	MaxDecompressed() int64
	// StoredBatches yields the batches with offsets in [from, to), either all or only the committed ones.
	StoredBatches(ctx context.Context, from, to int64, committedOnly bool) iter.Seq2[record.Batch, error]
	// RemoteFile returns a remote segment for a scan.
	RemoteFile(context.Context, *tier.List, *tier.Segment) *tier.File
}

// The values of the argument committedOnly.
const toLogEnd, onlyCommitted = false, true

// Finder finds and reads the parts of a log that may have the records of a selection.
type Finder struct {
	Ctx       context.Context
	Log       Source
	Index     *keyindex.Index // nil if the log has none
	Selection *Selection
}

// Stored visits the batches of a range, whether or not they are committed.
func (f *Finder) Stored(r Range, visit func(record.Batch) error) error {
	return f.eachBatch(r.First, min(r.Next, f.Log.End()), toLogEnd, visit)
}

// Where returns whole segments. They include the records below the log start, which the index lacks.
func (f *Finder) Where(keys [][]byte) (ranges []Range, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	if f.Index == nil || f.Selection.Jobs || f.scanIsCheaper(len(keys)) {
		return []Range{{First: 0, Next: f.Selection.End}}, nil
	}
	found := map[Range]bool{}
	var offsets []int64
	for _, key := range keys {
		for q := (keyindex.Query{Key: key, To: f.Selection.End}); q.From < q.To; {
			offsets, err = f.Index.Find(f.Ctx, &q, offsets)
			if errors.Is(err, fault.ErrOffsetOutOfRange) && f.Log.End() >= q.To { // retention has moved the log start
				continue
			} else if err != nil {
				return nil, err
			} else if len(offsets) == 0 {
				break
			}
			for _, offset := range offsets {
				found[f.segmentAround(offset)] = true
			}
		}
	}
	if v := f.Log.View(); v.Set.First().Base() < v.Start {
		ranges = append(ranges, Range{First: 0, Next: v.Start})
	}
	for r := range found {
		ranges = append(ranges, r)
	}
	return Merge(ranges), nil
}

// scanIsCheaper reports whether reading the whole log costs less than looking up so many keys.
func (f *Finder) scanIsCheaper(keys int) bool {
	const bytesPerLookup = 64 // far less than a scan reads in the time of one look-up
	size, err := f.Log.LocalSize()
	return err == nil && f.Log.View().LocalStart() <= f.Log.View().Start && size/bytesPerLookup < int64(keys)
}

// segmentAround returns the offsets of the segment that has an offset, up to the end of the selection.
func (f *Finder) segmentAround(offset int64) Range {
	v := f.Log.View()
	first, next := v.Set.Around(offset)
	for s := range v.Offloaded(offset) {
		first, next = s.BaseOffset, s.Next
		break
	}
	return Range{First: min(first, offset), Next: min(max(next, offset+1), f.Selection.End)}
}

// Records visits the records of a range, and says of each whether it is committed and below the high watermark.
func (f *Finder) Records(r Range, visit func(*record.Record, bool) error) error {
	stable, err := f.Log.LastStableOffset()
	if err != nil {
		return err
	}
	watermark := f.Log.HighWatermark()
	it := record.NewIterator(record.DecodeOptions{MaxDecompressed: f.Log.MaxDecompressed()})
	defer it.Close()
	next, end := max(r.First, f.Log.View().Start), r.Next
	read := func(from, to int64, committedOnly bool) error {
		return f.eachBatch(from, to, committedOnly, func(b record.Batch) error {
			if b.IsControl() {
				return nil
			}
			committed := committedOnly || !b.IsTransactional()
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
	if err := read(r.First, min(r.Next, stable), onlyCommitted); err != nil {
		return err
	}
	// The high watermark may divide a batch. The first read leaves that out, so the second begins with it.
	return read(max(r.First, stable), min(max(r.Next, stable+1), f.Log.End()), toLogEnd)
}

// eachBatch visits the batches with offsets in [from, to), except those that retention removes first.
func (f *Finder) eachBatch(from, to int64, committedOnly bool, visit func(record.Batch) error) error {
	from = max(from, f.Log.View().Start)
	if from >= to {
		return nil
	}
	for b, err := range f.Log.StoredBatches(f.Ctx, from, to, committedOnly) {
		if errors.Is(err, fault.ErrOffsetOutOfRange) && f.Log.View().Start > from {
			return f.eachBatch(from, to, committedOnly, visit)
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
