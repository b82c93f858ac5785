package reading

import (
	"context"
	"errors"

	"github.com/seglog/seglog/internal/base/fastpath"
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

	// 2. The segment searches its two indexes, and scans a few batches.
	in := fastpath.Request[record.Record]{MaxDecompressed: l.Log.MaxDecompressed(), OffsetOnly: !q.whole}
	found := s.Hooks().LookUpTime(&in, &q.Scan, &q.Records, q.timestamp, v.Start, l.boundBefore(next))
	q.Found, q.FoundInTransaction = in.Record, in.Transactional
	return found && q.Found.Offset < l.End.Load()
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
