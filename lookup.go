package seglog

import (
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog/record"
)

// This file has look-ups by time.

// Special timestamps for OffsetForTime, as in Kafka's ListOffsets request.
const (
	// LatestTimestamp asks for the log end offset.
	LatestTimestamp int64 = -1
	// EarliestTimestamp asks for the log start offset.
	EarliestTimestamp int64 = -2
	// MaxTimestamp asks for the first record with the largest timestamp.
	MaxTimestamp int64 = -3
	// EarliestLocalTimestamp asks for the lowest offset that is read from the local disk.
	EarliestLocalTimestamp int64 = -4
	// LatestTieredTimestamp asks for the last offset that has a remote copy.
	LatestTieredTimestamp int64 = -5
	// EarliestPendingUploadTimestamp asks for the first offset of a tiered log that has no remote copy.
	EarliestPendingUploadTimestamp int64 = -6
)

// OffsetForTime returns the lowest offset whose record has a timestamp >= the given timestamp, in
// milliseconds since the Unix epoch. If there is no such record, found is false and err is nil.
// Timestamps need not be in order. Records without a timestamp or from before 1970 are never found
// (see OffsetAtOrAfter). As on a broker, the result may be the offset of a transaction marker.
// Log.Records can start at such an offset, but Get returns no record for it. RecordForTime skips
// markers.
//
// With EarliestTimestamp or LatestTimestamp the result is the log start or the log end; found is
// true, and the returned Timestamp is -1. With MaxTimestamp the result is the record with the largest
// timestamp. The other special timestamps give an offset of [Log.Tiers], and the Timestamp -1.
//
// The search picks the segment by its largest timestamp, and uses the time index to find a position
// in the segment. If timestamps never decrease, it then scans one or two index intervals, or three after
// a run of equal timestamps of any length. In a batch that the position cache has (see
// Options.LookupBytes), it does a binary search instead. The time index has no entries for records that
// are older than an earlier one, so the search may scan all of those.
func (l *Log) OffsetForTime(timestamp int64) (at TimestampOffset, found bool, err error) {
	return l.searchTime(context.Background(), timestamp)
}

// OffsetForTimeContext is like OffsetForTime, but stops waiting for the remote store when ctx ends.
func (l *Log) OffsetForTimeContext(ctx context.Context, timestamp int64) (at TimestampOffset, found bool, err error) {
	return l.searchTime(ctx, timestamp)
}

// OffsetAtOrAfter is like OffsetForTime, but accepts any time and has no special timestamps. As in
// Kafka, the indexes hold no time before 1970, so for such a time it scans the log from the start.
func (l *Log) OffsetAtOrAfter(t time.Time) (at TimestampOffset, found bool, err error) {
	timestamp := t.UnixMilli()
	if timestamp >= 0 {
		return l.OffsetForTime(timestamp)
	}
	for r, err := range l.Records(context.Background(), FromStart, &IterOptions{Isolation: ReadLogEnd}) {
		if err != nil {
			return at, false, fmt.Errorf("offset for time %d: %w", timestamp, err)
		}
		if r.Timestamp >= timestamp && r.Timestamp != record.NoTimestamp {
			return TimestampOffset{Timestamp: r.Timestamp, Offset: r.Offset}, true, nil
		}
	}
	return at, false, nil
}

// RecordForTime returns the first record whose timestamp is >= the given timestamp. With MaxTimestamp
// it returns the first record that has the largest timestamp. It skips transaction markers. Like
// Get, it ignores the high watermark. The caller owns the record.
func (l *Log) RecordForTime(timestamp int64) (rec Record, found bool, err error) {
	if timestamp < 0 && timestamp != MaxTimestamp {
		return rec, false, fmt.Errorf("record for time: %w", &OptionError{
			Field: "timestamp", Value: fmt.Sprint(timestamp), Want: "0 or above, or MaxTimestamp"})
	}
	if l.closed() {
		return rec, false, fmt.Errorf("offset for time: %w", l.errClosed())
	}
	return l.reader.RecordForTime(timestamp)
}

func (l *Log) searchTime(ctx context.Context, timestamp int64) (at TimestampOffset, found bool, err error) {
	if l.closed() {
		return at, false, fmt.Errorf("offset for time: %w", l.errClosed())
	}
	switch {
	case timestamp == LatestTimestamp:
		return TimestampOffset{Timestamp: -1, Offset: l.writes.End()}, true, nil
	case timestamp == EarliestTimestamp:
		return TimestampOffset{Timestamp: -1, Offset: l.logStart()}, true, nil
	case timestamp <= EarliestLocalTimestamp && timestamp >= EarliestPendingUploadTimestamp:
		at, found = l.tierOffset(timestamp)
		return at, found, nil
	case timestamp < 0 && timestamp != MaxTimestamp:
		return at, false, fmt.Errorf("offset for time: %w", &OptionError{
			Field: "timestamp", Value: fmt.Sprint(timestamp), Want: "0 or above, or -1 to -6"})
	}
	return l.reader.OffsetForTime(ctx, timestamp, true)
}

// tierOffset answers the special timestamps of tiered storage.
func (l *Log) tierOffset(timestamp int64) (at TimestampOffset, found bool) {
	v := l.view.Load()
	at.Timestamp = -1
	switch {
	case timestamp == EarliestLocalTimestamp:
		at.Offset = min(v.LocalStart(), l.writes.End())
	case timestamp == LatestTieredTimestamp && v.Remote != nil:
		at.Offset = v.Remote.End() - 1
	case timestamp == EarliestPendingUploadTimestamp && (v.Remote != nil || l.settings().Tiered):
		at.Offset = max(v.Remote.End(), v.Start)
	default:
		return TimestampOffset{}, false
	}
	return at, true
}
