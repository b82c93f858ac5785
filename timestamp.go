package seglog

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// TimestampOffset is a record's timestamp, in milliseconds since the epoch,
// and its offset.
type TimestampOffset = segment.TimestampOffset

// Special timestamps for OffsetForTime, as in Kafka's ListOffsets request.
const (
	// LatestTimestamp asks for the log end offset.
	LatestTimestamp int64 = -1
	// EarliestTimestamp asks for the log start offset.
	EarliestTimestamp int64 = -2
	// MaxTimestamp asks for the first record with the largest timestamp.
	MaxTimestamp int64 = -3
)

// OffsetForTime returns the first record, by offset, whose timestamp is at or
// above timestamp (milliseconds since the epoch). found is false when there is
// none, which is not an error. Records without a timestamp are never found;
// timestamps need not be in order. As on a broker, the answer may be a transaction marker:
// Records can start there, but Get has no record. RecordForTime skips markers.
//
// The special timestamps ask for the bounds of the log (found is true, the
// Timestamp returned is -1) and for the record with the largest timestamp.
//
// The first segment that can hold the answer is found by its largest timestamp,
// the place in it by its time index; from there the cost is that of an index
// interval and one batch, or, where timestamps rise and places are remembered (see
// Options.LookupBytes), of a bisection.
func (l *Log) OffsetForTime(timestamp int64) (at TimestampOffset, found bool, err error) {
	return l.searchTime(timestamp, true)
}

// RecordForTime returns the first record whose timestamp is at or above timestamp, or with
// MaxTimestamp the first that has the largest. It skips transaction markers. The caller owns
// the record.
func (l *Log) RecordForTime(timestamp int64) (rec Record, found bool, err error) {
	if timestamp < 0 && timestamp != MaxTimestamp {
		return rec, false, fmt.Errorf("record for time: %w", &OptionError{
			Field: "timestamp", Value: fmt.Sprint(timestamp), Want: "0 or above, or MaxTimestamp"})
	}
	for tried := NoOffset; ; {
		at, found, err := l.searchTime(timestamp, false)
		if err != nil || !found {
			return Record{}, false, err
		}
		rec, err = l.Get(at.Offset)
		removed := errors.Is(err, ErrNoRecord) || errors.Is(err, ErrOffsetOutOfRange)
		if !removed || at.Offset == tried {
			return rec, err == nil, err
		}
		tried = at.Offset
	}
}

// timeSearch is one look-up by time.
type timeSearch struct {
	*reader
	markers bool // count as records
}

func (l *Log) searchTime(timestamp int64, markers bool) (at TimestampOffset, found bool, err error) {
	if l.closed() {
		return at, false, fmt.Errorf("offset for time: %w", ErrClosed)
	}
	r := timeSearch{readers.Get().(*reader), markers}
	defer readers.Put(r.reader)
	r.it.SetOptions(l.decodeOptions(false))
	defer r.it.Release()
	switch {
	case timestamp == LatestTimestamp:
		return TimestampOffset{Timestamp: -1, Offset: l.end.Load()}, true, nil
	case timestamp == EarliestTimestamp:
		return TimestampOffset{Timestamp: -1, Offset: l.logStart()}, true, nil
	case timestamp < 0 && timestamp != MaxTimestamp:
		return at, false, fmt.Errorf("offset for time: %w", &OptionError{
			Field: "timestamp", Value: fmt.Sprint(timestamp), Want: "0 or above, or -1, -2 or -3"})
	}
	err = l.retrying(func() (err error) {
		at, found, err = l.publishedAt(r, timestamp)
		return err
	})
	if err != nil {
		return TimestampOffset{}, false, fmt.Errorf("offset for time %d: %w", timestamp, l.tellDamaged(err))
	}
	return at, found, nil
}

// publishedAt looks a timestamp up and sees to it that the answer lies below
// the log end. One beyond it was written a moment ago and is about to be
// published, or was just truncated; both are done under the append lock.
func (l *Log) publishedAt(r timeSearch, timestamp int64) (at TimestampOffset, found bool, err error) {
	for {
		generation := l.generation()
		if timestamp == MaxTimestamp {
			at, found, err = l.maxTimestamp(r)
		} else {
			at, found, err = l.firstAt(r, timestamp)
		}
		if err != nil || !found || at.Offset < l.end.Load() {
			return at, found, err
		}
		l.append.Lock()
		end := l.end.Load()
		l.append.Unlock()
		if at.Offset < end {
			return at, true, nil
		}
		if l.generation() == generation {
			return TimestampOffset{}, false, nil // the files claim more than the log
		}
	}
}

// firstAt asks the segments in order. Kafka asks only the first whose largest
// timestamp reaches the target; we go on when that one holds its newest record
// below the log start.
func (l *Log) firstAt(r timeSearch, timestamp int64) (TimestampOffset, bool, error) {
	start := l.logStart()
	set := l.set()
	for s := range set.From(start) {
		if newest, known := s.KnownNewest(); known && newest.Timestamp < timestamp {
			continue
		}
		at, found, err := l.firstInSegment(r, s, timestamp, start, l.boundOf(set, s))
		if err != nil || found {
			return at, found, err
		}
	}
	return TimestampOffset{}, false, nil
}

func (l *Log) firstInSegment(r timeSearch, s *segment.Segment, timestamp, start int64, b segment.Bound) (TimestampOffset, bool, error) {
	var none TimestampOffset
	if err := l.acquire(s); err != nil {
		return none, false, err
	}
	defer s.Release()
	largest, err := s.LargestTimestamp(&r.scan)
	if err != nil || largest.Timestamp < timestamp {
		return none, false, err
	}
	if at, found := r.placedAt(s, timestamp, start, b); found {
		return at, true, nil
	}
	err = s.SeekTime(&r.scan, timestamp, start, b)
	for err == nil {
		var at TimestampOffset
		var found bool
		if at, found, err = r.firstInBatch(timestamp, start); found || err != nil {
			return at, found, err
		}
		r.scan.Advance()
		err = r.scan.SkipOlder(timestamp)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return none, false, err
}

// placedAt is the answer if it is among records whose places are known, or can be found
// out now. Whatever stands in the way, the search in the files says what is wrong.
func (r timeSearch) placedAt(s *segment.Segment, timestamp, start int64, b segment.Bound) (at TimestampOffset, found bool) {
	for last := int64(-1); ; {
		at, found, unknown := s.TimeAt(&r.it, timestamp, start)
		if found || unknown <= last { // it was to be remembered, and is not
			return at, found
		}
		s.Remember(&r.scan, &r.it, unknown, b)
		last = unknown
	}
}

// firstInBatch looks in the present batch.
func (r timeSearch) firstInBatch(timestamp, start int64) (TimestampOffset, bool, error) {
	b, err := r.scan.Checked()
	if err != nil || b.IsControl() && !r.markers {
		return TimestampOffset{}, false, err
	}
	if err := r.it.Reset(b); err != nil {
		return TimestampOffset{}, false, r.damaged(b, err)
	}
	for r.it.Next() {
		if rec := r.it.Record(); rec.Timestamp >= timestamp && rec.Offset >= start {
			return TimestampOffset{Timestamp: rec.Timestamp, Offset: rec.Offset}, true, nil
		}
	}
	if err := r.it.Err(); err != nil {
		return TimestampOffset{}, false, r.damaged(b, err)
	}
	return TimestampOffset{}, false, nil
}

// maxTimestamp finds the segment with the largest timestamp, the first among
// equals, and in it the first record that carries it. What lies below the log
// start does not count, so the segment that holds the log start is asked again if
// its newest record is not to be had.
func (l *Log) maxTimestamp(r timeSearch) (TimestampOffset, bool, error) {
	v := l.view.Load()
	set, start := v.set, v.start
	var newest *segment.Segment
	largest := int64(-1)
	// Newest first: as a rule the older segments then need no closer look.
	for _, s := range slices.Backward(slices.Collect(set.From(start))) {
		at, err := l.largestFrom(r, s, start, largest, l.boundOf(set, s))
		if err != nil {
			return TimestampOffset{}, false, err
		}
		if at >= max(0, largest) {
			newest, largest = s, at
		}
	}
	if newest == nil {
		return TimestampOffset{}, false, nil
	}
	return l.firstInSegment(r, newest, largest, start, l.boundOf(set, newest))
}

// largestFrom is the largest timestamp of the records of s at or above start. If that is
// below least, it may return any value below least.
func (l *Log) largestFrom(r timeSearch, s *segment.Segment, start, least int64, behind segment.Bound) (int64, error) {
	if err := l.acquire(s); err != nil {
		return -1, err
	}
	defer s.Release()
	at, err := s.LargestTimestamp(&r.scan)
	if err != nil || at.Timestamp < max(0, least) || at.Offset >= start && s.Base() >= start && !r.skips(s, at.Offset, behind) {
		return at.Timestamp, err
	}
	largest := int64(-1)
	for err = s.SeekBelow(&r.scan, start, behind); err == nil; r.scan.Advance() {
		var b record.Batch
		if b, err = r.scan.Checked(); err != nil {
			break
		}
		if b.MaxTimestamp() <= largest || b.IsControl() && !r.markers {
			continue
		}
		if err = r.it.Reset(b); err != nil {
			return -1, r.damaged(b, err)
		}
		for ok := r.it.SkipTo(start); ok; ok = r.it.Next() {
			largest = max(largest, r.it.Record().Timestamp)
		}
		if err = r.it.Err(); err != nil {
			return -1, r.damaged(b, err)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return largest, err
}

// skips reports whether the batch at offset is a marker that does not count. The search
// that follows reports any damage.
func (r timeSearch) skips(s *segment.Segment, offset int64, behind segment.Bound) bool {
	if r.markers || s.SeekBelow(&r.scan, offset, behind) != nil {
		return false
	}
	b, err := r.scan.Checked()
	return err == nil && b.IsControl()
}
