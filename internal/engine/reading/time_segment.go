package reading

import (
	"errors"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// timeSearch is one look-up by time in local segments. Its methods ignore the records below their argument `start`,
// which is the log start offset.
type timeSearch struct {
	*lookup.Reader
	log     *Reader
	markers bool // transaction markers count as records
	whole   bool // the caller wants the record in Found, and not only its offset and timestamp
}

// first finds the first record with a timestamp >= the given timestamp. Kafka searches only the first
// segment whose largest timestamp is high enough. This method also searches later segments if the matching
// records of that segment are below the log start offset.
func (r timeSearch) first(set *segmentset.Set, start, timestamp int64) (segment.TimestampOffset, bool, error) {
	for s := range set.From(max(start, segmentset.FirstReaching(set, timestamp))) {
		if newest, checked := s.Hooks().CheckedNewest(); checked && newest < timestamp {
			continue
		}
		at, found, err := r.firstInSegment(s, timestamp, start, r.log.boundOf(set, s))
		if err != nil || found {
			return at, found, err
		}
	}
	return segment.TimestampOffset{}, false, nil
}

func (r timeSearch) firstInSegment(s *segment.Segment, timestamp, start int64, b segment.Bound) (segment.TimestampOffset, bool, error) {
	var none segment.TimestampOffset
	if err := r.log.Log.Acquire(s, true); err != nil {
		return none, false, err
	}
	defer s.Release()
	largest, err := s.LargestTimestamp(&r.Scan)
	if err != nil {
		return none, false, err
	}
	if largest.Timestamp < timestamp {
		return none, false, s.Hooks().CheckNewest(&r.Scan, start, b)
	}
	at, found := none, false
	unknown := int64(-1) // an offset in the interval that the cache lacks
	cached := s.Hooks().Offered()
	if cached {
		at, found, unknown = s.Hooks().TimeAt(&r.Records, timestamp, start)
	}
	cacheable := !cached || unknown >= 0
	if t := r.Scan.Trace; t != nil {
		t.Segment(s.Name(), s.Base(), largest.Timestamp)
		s.Hooks().TraceCache(t, found, cacheable)
	}
	if found {
		return at, true, nil
	}
	at, found, err = r.firstFrom(s.SeekTime(&r.Scan, timestamp, start, b), timestamp, start)
	if found && cacheable {
		r.remember(s, unknown, at.Offset, b)
	}
	return at, found, err
}

// remember offers an index interval to the position cache, if the scanner's batch is worth caching. It is the interval of
// the offset that the cache has lacked. If that is -1, it is the one of the offset that was found.
func (r timeSearch) remember(s *segment.Segment, offset, found int64, b segment.Bound) {
	if offset < 0 {
		offset = found
	}
	if batch, err := r.Scan.Checked(); err == nil {
		s.Hooks().Offer(batch, offset, b, r.log.Log.MaxDecompressed())
	}
}

// firstFrom searches the rest of the scanner's segment. err is the result of the seek that has positioned
// the scanner.
func (r timeSearch) firstFrom(err error, timestamp, start int64) (none segment.TimestampOffset, _ bool, _ error) {
	for err == nil {
		var at segment.TimestampOffset
		var found bool
		if at, found, err = r.firstInBatch(timestamp, start); found || err != nil {
			return at, found, err
		}
		r.Scan.Advance()
		err = r.Scan.SkipOlder(timestamp)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return none, false, err
}

// firstInBatch searches the scanner's current batch.
func (r timeSearch) firstInBatch(timestamp, start int64) (segment.TimestampOffset, bool, error) {
	b, err := r.Scan.Checked()
	if err != nil || b.IsControl() && !r.markers {
		return segment.TimestampOffset{}, false, err
	}
	if err := r.Records.Reset(b); err != nil {
		return segment.TimestampOffset{}, false, r.Damaged(b, err)
	}
	for r.Records.Next() {
		if rec := r.Records.Record(); rec.Timestamp >= timestamp && rec.Offset >= start {
			if r.whole {
				r.Found, r.FoundInTransaction = rec.Clone(), b.IsTransactional()
			}
			return segment.TimestampOffset{Timestamp: rec.Timestamp, Offset: rec.Offset}, true, nil
		}
	}
	if err := r.Records.Err(); err != nil {
		return segment.TimestampOffset{}, false, r.Damaged(b, err)
	}
	return segment.TimestampOffset{}, false, nil
}

// newest finds the first record with the largest timestamp.
func (r timeSearch) newest(set *segmentset.Set, start int64) (segment.TimestampOffset, bool, error) {
	var newest *segment.Segment
	largest := int64(-1)
	// Start with the newest segment, because the older segments then usually need not be scanned.
	for _, s := range slices.Backward(slices.Collect(set.From(start))) {
		at, err := r.largestFrom(s, start, largest, r.log.boundOf(set, s))
		if err != nil {
			return segment.TimestampOffset{}, false, err
		}
		if at >= max(0, largest) {
			newest, largest = s, at
		}
	}
	if newest == nil {
		return segment.TimestampOffset{}, false, nil
	}
	return r.firstInSegment(newest, largest, start, r.log.boundOf(set, newest))
}

// largestFrom returns the largest timestamp among the records of s with offset >= start. If that
// timestamp is < `least`, it may instead return any value < `least`.
func (r timeSearch) largestFrom(s *segment.Segment, start, least int64, bound segment.Bound) (int64, error) {
	if err := r.log.Log.Acquire(s, true); err != nil {
		return -1, err
	}
	defer s.Release()
	at, err := s.LargestTimestamp(&r.Scan)
	if err == nil {
		err = s.Hooks().CheckNewest(&r.Scan, start, bound)
	}
	if err != nil || at.Timestamp < max(0, least) || at.Offset >= start && s.Base() >= start && !r.skips(s, at.Offset, bound) {
		return at.Timestamp, err
	}
	return r.largestInRest(s.SeekBelow(&r.Scan, start, bound), start)
}

// largestInRest returns the largest timestamp in the rest of the scanner's segment, or -1. err is the result
// of the seek that has positioned the scanner.
func (r timeSearch) largestInRest(err error, start int64) (int64, error) {
	largest := int64(-1)
	for ; err == nil; r.Scan.Advance() {
		var b record.Batch
		if b, err = r.Scan.Checked(); err != nil {
			break
		}
		if b.MaxTimestamp() <= largest || b.IsControl() && !r.markers {
			continue
		}
		if err = r.Records.Reset(b); err != nil {
			return -1, r.Damaged(b, err)
		}
		for ok := r.Records.SkipTo(start); ok; ok = r.Records.Next() {
			largest = max(largest, r.Records.Record().Timestamp)
		}
		if err = r.Records.Err(); err != nil {
			return -1, r.Damaged(b, err)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return largest, err
}

// skips reports whether the search must ignore the batch at offset: a transaction marker, or a batch that
// compaction has emptied, whose header still has the timestamp of a deleted record.
// It ignores damage, because the subsequent search reports it.
func (r timeSearch) skips(s *segment.Segment, offset int64, bound segment.Bound) bool {
	if s.SeekBelow(&r.Scan, offset, bound) != nil {
		return false
	}
	b, err := r.Scan.Checked()
	return err == nil && (b.IsControl() && !r.markers || b.Count() == 0)
}
