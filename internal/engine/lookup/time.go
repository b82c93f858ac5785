package lookup

import (
	"errors"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log gives access to the segments of a log.
type Log interface {
	// Acquire is like Segment.Acquire, but respects the log's limit on open files.
	Acquire(*segment.Segment) error
	// Bound returns the upper bound on the offsets of a segment in the set.
	Bound(*segmentset.Set, *segment.Segment) segment.Bound
}

// TimeSearch is one look-up by time. Its methods ignore the records below their argument `start`,
// which is the log start offset.
type TimeSearch struct {
	*Reader
	Log     Log
	Markers bool // transaction markers count as records
}

// First finds the first record with a timestamp >= the given timestamp. Kafka searches only the first
// segment whose largest timestamp is high enough. First also searches later segments if the matching
// records of that segment are below the log start offset.
func (r TimeSearch) First(set *segmentset.Set, start, timestamp int64) (segment.TimestampOffset, bool, error) {
	for s := range set.From(max(start, segmentset.FirstReaching(set, timestamp))) {
		if newest, checked := s.CheckedNewest(); checked && newest < timestamp {
			continue
		}
		at, found, err := r.firstInSegment(s, timestamp, start, r.Log.Bound(set, s))
		if err != nil || found {
			return at, found, err
		}
	}
	return segment.TimestampOffset{}, false, nil
}

func (r TimeSearch) firstInSegment(s *segment.Segment, timestamp, start int64, b segment.Bound) (segment.TimestampOffset, bool, error) {
	var none segment.TimestampOffset
	if err := r.Log.Acquire(s); err != nil {
		return none, false, err
	}
	defer s.Release()
	largest, err := s.LargestTimestamp(&r.Scan)
	if err != nil {
		return none, false, err
	}
	if largest.Timestamp < timestamp {
		return none, false, s.CheckNewest(&r.Scan, start, b)
	}
	t := r.Scan.Trace
	if t != nil {
		t.Segment(s.Name(), s.Base(), largest.Timestamp)
	}
	if at, found := r.cachedAt(s, timestamp, start, b); found {
		return at, true, nil
	}
	if t != nil {
		t.Cache(trace.CacheUnusable)
	}
	return r.FirstFrom(s.SeekTime(&r.Scan, timestamp, start, b), timestamp, start)
}

// FirstFrom searches the rest of the scanner's segment. err is the result of the seek that has positioned
// the scanner.
func (r TimeSearch) FirstFrom(err error, timestamp, start int64) (none segment.TimestampOffset, _ bool, _ error) {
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

// cachedAt answers from the position cache. It ignores errors, because the caller falls back to
// searching the files, which reports them.
func (r TimeSearch) cachedAt(s *segment.Segment, timestamp, start int64, b segment.Bound) (at segment.TimestampOffset, found bool) {
	for last := int64(-1); ; {
		at, found, unknown := s.TimeAt(&r.Records, timestamp, start)
		if t := r.Scan.Trace; t != nil && last < 0 {
			if found {
				t.Cache(trace.CacheHit)
			} else if unknown >= 0 {
				t.Cache(trace.CacheMiss)
				t.TimeIndex(s.View().Time, timestamp, unknown)
			}
		}
		if found || unknown <= last { // unknown <= last means that Remember failed to cache that offset
			return at, found
		}
		s.Remember(&r.Scan, &r.Records, unknown, b)
		last = unknown
	}
}

// firstInBatch searches the scanner's current batch.
func (r TimeSearch) firstInBatch(timestamp, start int64) (segment.TimestampOffset, bool, error) {
	b, err := r.Scan.Checked()
	if err != nil || b.IsControl() && !r.Markers {
		return segment.TimestampOffset{}, false, err
	}
	if err := r.Records.Reset(b); err != nil {
		return segment.TimestampOffset{}, false, r.damaged(b, err)
	}
	for r.Records.Next() {
		if rec := r.Records.Record(); rec.Timestamp >= timestamp && rec.Offset >= start {
			return segment.TimestampOffset{Timestamp: rec.Timestamp, Offset: rec.Offset}, true, nil
		}
	}
	if err := r.Records.Err(); err != nil {
		return segment.TimestampOffset{}, false, r.damaged(b, err)
	}
	return segment.TimestampOffset{}, false, nil
}

// Newest finds the first record with the largest timestamp.
func (r TimeSearch) Newest(set *segmentset.Set, start int64) (segment.TimestampOffset, bool, error) {
	var newest *segment.Segment
	largest := int64(-1)
	// Start with the newest segment, because the older segments then usually need not be scanned.
	for _, s := range slices.Backward(slices.Collect(set.From(start))) {
		at, err := r.largestFrom(s, start, largest, r.Log.Bound(set, s))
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
	return r.firstInSegment(newest, largest, start, r.Log.Bound(set, newest))
}

// largestFrom returns the largest timestamp among the records of s with offset >= start. If that
// timestamp is < `least`, it may instead return any value < `least`.
func (r TimeSearch) largestFrom(s *segment.Segment, start, least int64, bound segment.Bound) (int64, error) {
	if err := r.Log.Acquire(s); err != nil {
		return -1, err
	}
	defer s.Release()
	at, err := s.LargestTimestamp(&r.Scan)
	if err == nil {
		err = s.CheckNewest(&r.Scan, start, bound)
	}
	if err != nil || at.Timestamp < max(0, least) || at.Offset >= start && s.Base() >= start && !r.skips(s, at.Offset, bound) {
		return at.Timestamp, err
	}
	return r.LargestFrom(s.SeekBelow(&r.Scan, start, bound), start)
}

// LargestFrom returns the largest timestamp in the rest of the scanner's segment, or -1. err is the result
// of the seek that has positioned the scanner.
func (r TimeSearch) LargestFrom(err error, start int64) (int64, error) {
	largest := int64(-1)
	for ; err == nil; r.Scan.Advance() {
		var b record.Batch
		if b, err = r.Scan.Checked(); err != nil {
			break
		}
		if b.MaxTimestamp() <= largest || b.IsControl() && !r.Markers {
			continue
		}
		if err = r.Records.Reset(b); err != nil {
			return -1, r.damaged(b, err)
		}
		for ok := r.Records.SkipTo(start); ok; ok = r.Records.Next() {
			largest = max(largest, r.Records.Record().Timestamp)
		}
		if err = r.Records.Err(); err != nil {
			return -1, r.damaged(b, err)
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
func (r TimeSearch) skips(s *segment.Segment, offset int64, bound segment.Bound) bool {
	if s.SeekBelow(&r.Scan, offset, bound) != nil {
		return false
	}
	b, err := r.Scan.Checked()
	return err == nil && (b.IsControl() && !r.Markers || b.Count() == 0)
}
