package reading

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/seglog/seglog/internal/base/fastpath"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// request is one look-up of a record by its offset.
type request struct {
	*lookup.Reader
	offset int64
	fastpath.Request[record.Record]
}

// lookUp is the look-up by offset. It reports whether it has found the record. It leaves all other outcomes to search:
// a gap, an offloaded segment, a wrong index entry, damage, and errors.
func (l *Reader) lookUp(q *request, v *View) bool {
	// 1. The skip list gives the segment: the last one that begins at or below the offset.
	s, next := v.Set.FloorAndNext(q.offset)
	if q.offset < v.LocalStart() || l.Log.Acquire(s, true) != nil {
		return false
	}
	defer s.Release()
	files, bound := s.View(), l.boundBefore(next)
	if files.Index == nil {
		return false
	}
	found := s.Hooks().FromCache(&q.Request, &q.Records, q.offset) // only for large or compressed batches that were read before
	if t := q.Scan.Trace; t != nil {
		t.Segment(s.Name(), s.Base(), record.NoTimestamp)
		s.Hooks().TraceCache(t, found, q.Cacheable)
	}
	if found {
		return true
	}

	// 2. A binary search of the segment's mapped, sparse index gives the last entry at or below the offset.
	// The file has offsets relative to the segment's base, and Lookup converts them.
	entry := files.Index.Lookup(q.offset)
	if t := q.Scan.Trace; t != nil {
		t.OffsetIndex(files.Index, q.offset, entry)
		t.Scan(entry.Position)
	}

	// 3. A short scan steps over the batch headers in the mapped log, from that entry to the batch of the offset.
	q.Scan.Reset(s, entry.Position, files.Size)
	q.Scan.Bound(bound)
	if q.Scan.SkipTo(q.offset) != nil {
		return false
	}

	// 4. A copy of that batch is checked against its CRC, and the record is taken from it.
	q.MaxDecompressed = l.Log.MaxDecompressed()
	return s.Hooks().Take(&q.Request, &q.Scan, &q.Records, q.offset)
}

// Get implements seglog.Log.GetBuffer, and without `committed` seglog.Log.GetUncommitted.
func (l *Reader) Get(offset int64, buf []byte, committed bool) (record.Record, []byte, error) {
	q := request{Reader: lookup.Get(), offset: offset}
	q.Buffer = buf
	defer q.Put()
	for a := l.newAttempt(); ; {
		v := l.View.Load()
		err := l.get(&q, v)
		if err == nil && q.Transactional && committed {
			err = l.outcome(context.Background(), l.versionOf(v), offset, math.MaxInt64)
		}
		if err == nil {
			return q.Record, q.Buffer, nil
		}
		if a, err = l.Log.Retry(a, err); err != nil {
			return record.Record{}, q.Buffer, fmt.Errorf("get offset %d: %w", offset, l.Log.Damaged(err))
		}
	}
}

// get is one attempt to find a record, whether or not it is committed.
func (l *Reader) get(q *request, v *View) error {
	if err := l.Log.Closed(); err != nil {
		return err
	}
	end := l.End.Load()
	if q.offset < v.Start || q.offset >= end {
		return &fault.OffsetError{Offset: q.offset, Start: min(v.Start, end), End: end}
	}
	if l.lookUp(q, v) {
		return l.overtaken(q.offset)
	}
	if t := q.Scan.Trace; t != nil {
		t.Restart()
	}
	return l.search(q, end)
}

// search finds the record that lookUp has not found, or the reason why there is none. end is the log end offset.
func (l *Reader) search(q *request, end int64) error {
	// Keep the decompression memory budget until the record has been copied. Release the budget
	// before waiting for another segment.
	q.Records.SetOptions(l.decodeOptions(true))
	for from := q.offset; ; {
		err := l.seekBy((*segment.Segment).SeekBelow, &q.Scan, from, tier.Access{})
		if errors.Is(err, io.EOF) {
			return l.gap(q.offset, end)
		}
		if err != nil {
			return err
		}
		s := q.Scan.Segment()
		rec, next, err := q.RecordFrom(q.offset)
		if err == nil {
			next = rec.Offset
		}
		if err == nil && next == q.offset {
			q.Record, q.Buffer = q.Records.Take(q.Buffer)
			h, _ := q.Scan.Header() // of the batch that was just checked
			q.Transactional = h.Transactional
		}
		q.Records.Release()
		s.Release()
		switch {
		case err == nil && next == q.offset:
			return l.overtaken(q.offset)
		case err == nil:
			return l.gap(q.offset, min(next, end))
		case !errors.Is(err, io.EOF):
			return err
		}
		// This segment has no more records, even if a damaged header in it claims higher offsets.
		v := l.View.Load()
		following := v.Set.After(s.Base())
		switch f := tier.FileOf(s); {
		case f != nil:
			from = max(next, f.Next)
		case v.IsOffloaded(next), v.Set.Replaced(s):
			from = next // after a compaction the following records may be in the same segment
		case following == nil:
			return l.gap(q.offset, end)
		default:
			from = max(next, following.Base())
		}
	}
}

// gap returns the error for an offset that has no record. The argument `next` is the offset of the
// next record.
func (l *Reader) gap(offset, next int64) error {
	if err := l.overtaken(offset); err != nil {
		return err
	}
	return &fault.GapError{Offset: offset, Next: next}
}
