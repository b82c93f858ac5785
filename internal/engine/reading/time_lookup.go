package reading

import (
	"context"
	"errors"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// timeRequest is one look-up of the first record at or after a time.
type timeRequest struct {
	timeSearch
	timestamp int64
}

// lookUpTime is the look-up by time. It reports whether it has found the record. It leaves all other outcomes to
// searchTiers: no such record, offloaded segments, a log that is not mapped, a long scan, damage, and errors.
func (l *Reader) lookUpTime(q *timeRequest, v *View) bool {
	if q.timestamp < 0 || v.Offloads() {
		return false
	}

	// 1. A table of each segment's largest timestamp gives the first segment that is new enough.
	s, next := v.Set.FloorAndNext(max(v.Start, segmentset.FirstReaching(v.Set, q.timestamp)))
	if l.Log.Acquire(s, true) != nil {
		return false
	}
	defer s.Release()
	files, bound := s.View(), l.boundBefore(next)
	if files.Index == nil || files.Time == nil {
		return false
	}
	found, cacheable, uncached := l.timeFromCache(q, s, v.Start) // only for large or compressed batches that were read before
	if found {
		return q.Found.Offset < l.End.Load()
	}

	// 2. A binary search of the mapped time index gives the last entry that is older. So are all records up to its offset.
	older := files.Time.Lookup(q.timestamp - 1)

	// 3. A binary search of the mapped offset index gives a position at or before the batch of that offset.
	entry := files.Index.Lookup(older.Offset)

	// 4. A short scan steps over the batch headers in the mapped log, to the first batch that has a newer record.
	q.Scan.Reset(s, entry.Position, files.Size)
	q.Scan.Bound(bound)
	if !q.Scan.SkipToTime(older, q.timestamp) {
		return false
	}

	// 5. A copy of that batch is checked against its CRC, and the record is taken from it.
	batch, err := q.Scan.Checked()
	if err != nil || !l.takeByTime(q, batch) || q.Found.Offset < v.Start || q.Found.Offset >= l.End.Load() {
		return false
	}
	q.FoundInTransaction = batch.IsTransactional()
	if cacheable {
		q.remember(s, uncached, q.Found.Offset, bound)
	}
	return true
}

// takeByTime copies the first record that is new enough out of a batch, and reports whether the batch has one.
func (l *Reader) takeByTime(q *timeRequest, batch record.Batch) bool {
	it := &q.Records
	it.SetOptions(l.decodeOptions(true)) // keeps the budget for decompression until the record is copied
	defer it.Release()
	if batch.IsControl() || it.Reset(batch) != nil {
		return false
	}
	for it.Next() {
		rec := it.Record()
		if rec.Timestamp < q.timestamp {
			continue
		}
		q.Found.Offset, q.Found.Timestamp = rec.Offset, rec.Timestamp
		if q.whole {
			q.Found, _ = it.Take(nil)
		}
		return lookup.InOrder(batch, q.Found.Offset, batch.BaseOffset()) == nil
	}
	return false
}

// timeFromCache is fromCache for a look-up by time. After a miss, uncached is the argument for timeSearch.remember.
func (l *Reader) timeFromCache(q *timeRequest, s *segment.Segment, start int64) (found, cacheable bool, uncached int64) {
	if !l.cache.used.Load() {
		return false, true, -1
	}
	at, found, uncached := s.Hooks().TimeAt(&q.Records, q.timestamp, start)
	q.Found.Offset, q.Found.Timestamp = at.Offset, at.Timestamp
	if found && q.whole {
		q.Found, _, found, _ = s.Hooks().RecordAt(&q.Records, at.Offset, nil)
		q.FoundInTransaction = s.Hooks().CachesTransactions()
	}
	return found, uncached >= 0, uncached
}

// OffsetForTime finds the first record at or after a timestamp >= 0, or the first one with the largest timestamp.
// With `markers`, transaction markers count as records.
func (l *Reader) OffsetForTime(ctx context.Context, timestamp int64, markers bool) (at segment.TimestampOffset, found bool, err error) {
	q := timeRequest{timeSearch: timeSearch{Reader: lookup.Get(), log: l, markers: markers}, timestamp: timestamp}
	defer q.Put()
	if l.lookUpTime(&q, l.View.Load()) {
		return segment.TimestampOffset{Timestamp: q.Found.Timestamp, Offset: q.Found.Offset}, true, nil
	}
	return l.searchTime(ctx, q.timeSearch, timestamp)
}

// storedForTime is like RecordForTime, but also finds records that are not committed. Only one with `transactional` may be such.
func (l *Reader) storedForTime(timestamp int64) (_ record.Record, found, transactional bool, _ error) {
	q := timeRequest{timeSearch: timeSearch{Reader: lookup.Get(), log: l, whole: true}, timestamp: timestamp}
	defer func() {
		q.Found = record.Record{} // the caller owns it
		q.Put()
	}()
	if l.lookUpTime(&q, l.View.Load()) {
		return q.Found, true, q.FoundInTransaction, nil
	}
	for tried := int64(-1); ; {
		generation := l.generation()
		q.Found.Offset = -1
		at, found, err := l.searchTime(context.Background(), q.timeSearch, timestamp)
		if err != nil || !found {
			return record.Record{}, false, false, err
		}
		if q.Found.Offset == at.Offset && l.generation() == generation {
			return q.Found, true, q.FoundInTransaction, nil
		}
		rec, _, err := l.Get(at.Offset, nil, false) // the position cache has answered, or the log was truncated
		removed := errors.Is(err, fault.ErrNoRecord) || errors.Is(err, fault.ErrOffsetOutOfRange)
		if !removed || at.Offset == tried {
			return rec, err == nil, true, err
		}
		tried = at.Offset
	}
}
