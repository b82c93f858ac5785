package reading

import (
	"errors"
	"fmt"
	"io"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Get implements seglog.Log.GetBuffer.
func (l *Reader) Get(offset int64, buf []byte) (record.Record, []byte, error) {
	r := lookup.Get()
	defer r.Put()
	for a := l.newAttempt(); ; {
		rec, used, err := l.get(r, offset, buf)
		if err == nil {
			return rec, used, nil
		}
		buf = used
		if a, err = l.Log.Retry(a, err); err != nil {
			return record.Record{}, buf, fmt.Errorf("get offset %d: %w", offset, l.Log.Damaged(err))
		}
	}
}

func (l *Reader) get(r *lookup.Reader, offset int64, buf []byte) (record.Record, []byte, error) {
	if err := l.Check(offset); err != nil {
		return record.Record{}, buf, err
	}
	at := l.Offsets()
	if offset == at.End {
		return record.Record{}, buf, &fault.OffsetError{Offset: offset, Start: at.Start, End: at.End}
	}
	if rec, buf, ok := l.getCached(r, offset, buf); ok {
		return rec, buf, nil
	}
	if t := r.Scan.Trace; t != nil {
		t.Cache(trace.CacheUnusable)
	}
	// Keep the decompression memory budget until the record has been copied. Release the budget
	// before waiting for another segment.
	r.Records.SetOptions(l.decodeOptions(true))
	for from := offset; ; {
		err := l.seekBy((*segment.Segment).SeekBatch, &r.Scan, from, tier.Access{})
		if errors.Is(err, io.EOF) {
			return record.Record{}, buf, l.gap(offset, at.End)
		}
		if err != nil {
			return record.Record{}, buf, err
		}
		s := r.Scan.Segment()
		rec, next, err := r.RecordFrom(offset)
		var own record.Record
		if err == nil {
			own.Offset = rec.Offset
			if own.Offset == offset {
				own, buf = r.Records.Take(buf)
			}
		}
		r.Records.Release()
		s.Release()
		switch {
		case err == nil && own.Offset == offset:
			return own, buf, l.overtaken(offset)
		case err == nil:
			return record.Record{}, buf, l.gap(offset, min(own.Offset, at.End))
		case !errors.Is(err, io.EOF):
			return record.Record{}, buf, err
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
			return record.Record{}, buf, l.gap(offset, at.End)
		default:
			from = max(next, following.Base())
		}
	}
}

// getCached is the fast path of get. It uses the position cache, and fills it on a miss. On any
// problem it reports not found, and get's slow path determines the error.
func (l *Reader) getCached(r *lookup.Reader, offset int64, buf []byte) (rec record.Record, _ []byte, found bool) {
	v := l.View.Load()
	return l.getCachedIn(v, v.Set.Floor(offset), r, offset, buf)
}

// getCachedIn is getCached for the segment s of v that has offset.
func (l *Reader) getCachedIn(v *View, s *segment.Segment, r *lookup.Reader, offset int64, buf []byte) (rec record.Record, _ []byte, found bool) {
	if s == nil || offset < v.Local || l.Log.Acquire(s, true) != nil {
		return rec, buf, false
	}
	defer s.Release()
	rec, buf, found, unknown := s.RecordAt(&r.Records, offset, buf)
	if t := r.Scan.Trace; t != nil {
		t.Segment(s.Name(), s.Base(), record.NoTimestamp)
		if found {
			t.Cache(trace.CacheHit)
		} else if unknown {
			t.Cache(trace.CacheMiss)
		}
	}
	if unknown {
		r.Records.SetOptions(l.decodeOptions(false))
		return s.RememberRecord(&r.Scan, &r.Records, offset, l.boundOf(v.Set, s), buf)
	}
	return rec, buf, found
}

// gap returns the error for an offset that has no record. The argument `next` is the offset of the
// next record.
func (l *Reader) gap(offset, next int64) error {
	if err := l.overtaken(offset); err != nil {
		return err
	}
	return &fault.GapError{Offset: offset, Next: next}
}
