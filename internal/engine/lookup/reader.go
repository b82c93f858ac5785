// Package lookup finds records in the batches of a segment, and validates the fields that no
// checksum covers.
package lookup

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Reader holds the reusable buffers of one look-up.
type Reader struct {
	Scan    segment.Scanner
	Records record.Iterator
	Found   record.Record // the result of a look-up by time

	FoundInTransaction bool // Found may belong to a transaction
}

var readers = sync.Pool{New: func() any { return new(Reader) }}

// Get returns a pooled Reader, so that look-ups do not allocate.
func Get() *Reader { return readers.Get().(*Reader) }

// Put returns the Reader to the pool.
func (r *Reader) Put() { readers.Put(r) }

// RecordFrom returns the first data record at or above offset, from the current batch on. If
// the segment has none, it returns io.EOF and the offset to continue at.
func (r *Reader) RecordFrom(offset int64) (rec *record.Record, next int64, err error) {
	for next = offset; ; {
		b, err := r.Scan.Checked()
		if err == nil {
			rec, err = r.RecordIn(b, offset)
			if r.Scan.Trace != nil {
				r.traceBatch(b, rec, offset)
			}
		}
		switch {
		case errors.Is(err, segment.ErrCorrupt):
			// The header of the damaged batch may claim offsets that belong to other batches.
			if err := r.Scan.Segment().SeekBehind(&r.Scan, next, err); err != nil {
				return nil, next, err
			}
			continue
		case rec != nil || err != nil:
			return rec, next, err
		}
		next = b.LastOffset() + 1
		r.Scan.Advance()
	}
}

// traceBatch adds the current batch to the trace. It also traces the result of the lookup, which is
// rec if rec is not nil, or a control record at offset if the batch has one.
func (r *Reader) traceBatch(b record.Batch, rec *record.Record, offset int64) {
	t := r.Scan.Trace
	t.Batch(r.Scan.Position(), b.Summary()) // the fast path of Checked does not trace
	if rec != nil {
		t.Found(rec.Offset, rec.Timestamp, nil)
	}
	if !b.IsControl() {
		return
	}
	for control, err := range b.Records(nil) {
		if err == nil && control.Offset == offset {
			kind, _, _ := record.ParseControl(control.Key)
			t.Found(offset, control.Timestamp, &kind)
		}
	}
}

// RecordIn is like RecordFrom, but searches only b. It returns nil if b has no matching record.
func (r *Reader) RecordIn(b record.Batch, offset int64) (*record.Record, error) {
	if b.IsControl() || b.Count() == 0 {
		return nil, nil
	}
	err := r.Records.Reset(b)
	if err == nil {
		err = Above(b, &r.Records, r.Scan.Before())
	}
	if err != nil {
		return nil, r.Damaged(b, err)
	}
	if r.Records.SkipTo(offset) {
		rec := r.Records.Record()
		if err := InOrder(b, rec.Offset, offset); err != nil {
			return nil, r.Damaged(b, err)
		}
		return rec, nil
	}
	if err := r.Records.Err(); err != nil {
		return nil, r.Damaged(b, err)
	}
	return nil, nil
}

// Damaged calls the function Damaged with the scanner's current segment and position.
func (r *Reader) Damaged(b record.Batch, err error) error {
	return Damaged(r.Scan.Segment(), r.Scan.Position(), b, err)
}

// Damaged wraps a batch's decoding error with its file, position and offsets.
func Damaged(s *segment.Segment, pos int64, b record.Batch, err error) error {
	return &segment.CorruptionError{
		File: s.Name(), BaseOffset: s.Base(), Position: pos, Length: int64(b.Size()),
		FirstOffset: b.BaseOffset(), LastOffset: b.LastOffset(), Err: err,
	}
}

// InOrder checks that a record's offset is >= `want` and does not exceed the last offset of its
// batch. The second check is skipped for a legacy wrapper message, whose last offset may be wrong.
func InOrder(b record.Batch, offset, want int64) error {
	if offset >= want && (offset <= b.LastOffset() || b.Magic() < record.MagicV2) {
		return nil
	}
	return fmt.Errorf("record at offset %d, want %d to %d: %w", offset, want, b.LastOffset(), record.ErrInvalid)
}

// Above checks that a legacy wrapper's records begin after the previous batch. The check is needed
// because a wrapper stores only its last offset, and no checksum covers that offset.
func Above(b record.Batch, it *record.Iterator, before int64) error {
	if b.Magic() == record.MagicV2 {
		return nil
	}
	return legacyAbove(it, before)
}

// legacyAbove is separate so that Above is inlined.
func legacyAbove(it *record.Iterator, before int64) error {
	if first, ok := it.Peek(); ok && first <= before {
		return fmt.Errorf("record at offset %d, want one above %d: %w", first, before, record.ErrInvalid)
	}
	return nil
}

// Extent describes a sequence of consecutive whole batches.
type Extent struct {
	Bytes         int
	Next          int64 // the offset after the last batch; valid only if Bytes > 0
	Transactional bool  // at least one of the batches is transactional
	Needed        int   // the size of the first batch, if it exceeded a hard limit
	Filled        int   // the number of batches that are not empty
	AdjacentEmpty bool  // an empty batch follows another one
}

// Measure returns the extent of the batches, starting at the current batch, that end below the offset
// `limit` and total at most maxBytes. The first batch may exceed maxBytes unless the argument `hard`
// is set. With `verify`, the extent ends before the first batch with a wrong checksum.
func (r *Reader) Measure(maxBytes int, limit int64, hard, verify bool) (e Extent, err error) {
	afterEmpty := false
	for {
		h, err := r.Scan.Header()
		fits := int64(e.Bytes)+int64(h.Size) <= int64(maxBytes) || (e.Bytes == 0 && !hard)
		// A first batch beyond the limit is verified too, or a damaged last offset would look like the log end.
		if err == nil && verify && fits && (h.LastOffset < limit || e.Bytes == 0) {
			_, err = r.Scan.Checked()
		}
		if err == nil {
			err = r.Scan.CheckOverlap()
		}
		switch {
		case err != nil && e.Bytes == 0 && !errors.Is(err, io.EOF):
			return e, err
		case err != nil, h.LastOffset >= limit: // the next read reports the error
			return e, nil
		case !fits:
			if e.Bytes == 0 {
				e.Needed = h.Size
			}
			return e, nil
		}
		e.Bytes, e.Next, e.Transactional = e.Bytes+h.Size, h.LastOffset+1, e.Transactional || h.Transactional
		e.AdjacentEmpty = e.AdjacentEmpty || (afterEmpty && IsEmpty(h))
		afterEmpty = IsEmpty(h)
		if !afterEmpty {
			e.Filled++
		}
		if verify {
			r.Scan.Advance()
		} else {
			r.Scan.Skip()
		}
	}
}
