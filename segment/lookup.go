package segment

import (
	"sync"

	"github.com/seglog/seglog/internal/base/fastpath"
	"github.com/seglog/seglog/record"
)

// This file has the steps of a look-up that File and Log share. They handle a healthy segment that has the record, and
// report false for all other outcomes, which the caller then finds out. The segment must be acquired.

// request is a look-up and its result.
type request = fastpath.Request[record.Record]

// cursor holds the reusable buffers of one read.
type cursor struct {
	scan    Scanner
	records record.Iterator
}

var cursors = sync.Pool{New: func() any { return new(cursor) }}

// newCursor returns a pooled cursor.
func newCursor(maxDecompressed int64) *cursor {
	c := cursors.Get().(*cursor)
	c.records.SetOptions(record.DecodeOptions{MaxDecompressed: maxDecompressed})
	return c
}

// FromCache answers a look-up of offset from the position cache, if it can. That has only large or compressed batches
// that were read before.
func (s segmentHooks) FromCache(q *request, it *record.Iterator, offset int64) (found bool) {
	q.Cacheable = true
	if s.Offered() {
		q.Record, q.Buffer, found, q.Cacheable = s.RecordAt(it, offset, q.Buffer)
		q.Transactional = s.memory.transactional.Load()
	}
	return found
}

// Take checks the CRC of the scanner's batch, and copies the record at offset out of it. FromCache must have missed.
func (s segmentHooks) Take(q *request, c *Scanner, it *record.Iterator, offset int64) (found bool) {
	batch, err := c.Checked()
	if err != nil || batch.IsControl() || batch.Count() == 0 {
		return false
	}
	q.Transactional = batch.IsTransactional()
	if q.Cacheable && s.admits(batch) {
		filler := newCursor(q.MaxDecompressed) // other buffers, so that the batch stays valid
		q.Record, q.Buffer, found = s.rememberRecord(&filler.scan, &filler.records, offset, c.bound, q.Buffer)
		if cursors.Put(filler); found {
			return true
		}
	}
	if found = begin(q, c, it, batch) && it.SkipTo(offset) && it.Record().Offset == offset; found {
		q.Record, q.Buffer = it.Take(q.Buffer)
	}
	it.Release()
	return found
}

// begin resets `it` to the scanner's batch. The iterator keeps the budget for decompression until its Release.
func begin(q *request, c *Scanner, it *record.Iterator, batch record.Batch) bool {
	it.SetOptions(record.DecodeOptions{MaxDecompressed: q.MaxDecompressed, KeepBudget: true})
	if it.Reset(batch) != nil {
		return false
	}
	if batch.Magic() == record.MagicV2 {
		return true
	}
	first, ok := it.Peek() // a legacy wrapper stores only its last offset, and no checksum covers that
	return !ok || first > c.Before()
}

// LookUpTime finds the first record at or after a timestamp >= 0, unless that record is below the offset `start`. b is
// the upper bound of the segment's offsets. It also reports false if the log is not mapped, and for a long scan.
func (s segmentHooks) LookUpTime(q *request, c *Scanner, it *record.Iterator, timestamp, start int64, b Bound) bool {
	if s.open.index == nil || s.open.time == nil {
		return false
	}
	found, uncached := s.timeFromCache(q, it, timestamp, start)
	if found {
		return true
	}

	// 1. A binary search of the mapped time index gives the last entry that is older. So are all records up to its offset.
	older := s.open.time.Lookup(timestamp - 1)

	// 2. A binary search of the mapped offset index gives a position at or before the batch of that offset.
	entry := s.open.index.Lookup(older.Offset)

	// 3. A short scan steps over the batch headers in the mapped log, to the first batch that has a newer record.
	c.Reset(s.Segment, entry.Position, s.size.Load())
	c.Bound(b)
	if !c.SkipToTime(older, timestamp) {
		return false
	}

	// 4. A copy of that batch is checked against its CRC, and the record is taken from it.
	batch, err := c.Checked()
	if err != nil || !takeByTime(q, c, it, batch, timestamp) || q.Record.Offset < start {
		return false
	}
	q.Transactional = batch.IsTransactional()
	if q.Cacheable {
		if uncached < 0 {
			uncached = q.Record.Offset
		}
		s.Offer(batch, uncached, b, q.MaxDecompressed)
	}
	return true
}

// timeFromCache is FromCache for a look-up by time. For the result `uncached`, see TimeAt.
func (s segmentHooks) timeFromCache(q *request, it *record.Iterator, timestamp, start int64) (found bool, uncached int64) {
	q.Cacheable = true
	if !s.Offered() {
		return false, -1
	}
	at, found, uncached := s.TimeAt(it, timestamp, start)
	q.Record.Offset, q.Record.Timestamp = at.Offset, at.Timestamp
	found = found && (q.OffsetOnly || s.FromCache(q, it, at.Offset))
	q.Cacheable = uncached >= 0
	return found, uncached
}

// takeByTime copies the first record that is new enough out of a batch, and reports whether the batch has one.
func takeByTime(q *request, c *Scanner, it *record.Iterator, batch record.Batch, timestamp int64) bool {
	defer it.Release()
	if batch.IsControl() || !begin(q, c, it, batch) {
		return false
	}
	for it.Next() {
		rec := it.Record()
		if rec.Timestamp < timestamp {
			continue
		}
		q.Record.Offset, q.Record.Timestamp = rec.Offset, rec.Timestamp
		if !q.OffsetOnly {
			q.Record, q.Buffer = it.Take(q.Buffer)
		}
		return batch.BaseOffset() <= q.Record.Offset && q.Record.Offset <= batch.LastOffset()
	}
	return false
}
