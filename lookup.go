package seglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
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
// a run of equal timestamps of any length. Where the position cache covers the segment (see
// Options.LookupBytes), it does a binary search instead. The time index has no entries for records that
// are older than an earlier one, so the search may scan all of those.
func (l *Log) OffsetForTime(timestamp int64) (at TimestampOffset, found bool, err error) {
	return l.searchTime(context.Background(), timestamp, true)
}

// OffsetForTimeContext is like OffsetForTime, but stops waiting for the remote store when ctx ends.
func (l *Log) OffsetForTimeContext(ctx context.Context, timestamp int64) (at TimestampOffset, found bool, err error) {
	return l.searchTime(ctx, timestamp, true)
}

// OffsetAtOrAfter is like OffsetForTime, but accepts any time and has no special timestamps. As in
// Kafka, the indexes hold no time before 1970, so for such a time it scans the log from the start.
func (l *Log) OffsetAtOrAfter(t time.Time) (at TimestampOffset, found bool, err error) {
	timestamp := t.UnixMilli()
	if timestamp >= 0 {
		return l.OffsetForTime(timestamp)
	}
	for r, err := range l.Records(context.Background(), l.logStart(), &IterOptions{Isolation: ReadLogEnd}) {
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
// it returns the first record that has the largest timestamp. It skips transaction markers. The
// caller owns the record.
func (l *Log) RecordForTime(timestamp int64) (rec Record, found bool, err error) {
	if timestamp < 0 && timestamp != MaxTimestamp {
		return rec, false, fmt.Errorf("record for time: %w", &OptionError{
			Field: "timestamp", Value: fmt.Sprint(timestamp), Want: "0 or above, or MaxTimestamp"})
	}
	for tried := NoOffset; ; {
		at, found, err := l.searchTime(context.Background(), timestamp, false)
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

func (l *Log) searchTime(ctx context.Context, timestamp int64, markers bool) (at TimestampOffset, found bool, err error) {
	if l.closed() {
		return at, false, fmt.Errorf("offset for time: %w", l.errClosed())
	}
	r := lookup.TimeSearch{Reader: lookup.Get(), Log: readSegments{l}, Markers: markers}
	defer r.Put()
	r.Records.SetOptions(l.decodeOptions(false))
	defer r.Records.Release()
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
	err = l.retrying(func() (err error) {
		at, found, err = l.publishedAt(ctx, r, timestamp)
		return err
	})
	if err != nil {
		return TimestampOffset{}, false, fmt.Errorf("offset for time %d: %w", timestamp, l.notifyDamaged(err))
	}
	return at, found, nil
}

// publishedAt looks up a timestamp and ensures that the resulting offset is below the log end. An
// offset at or past the end was either just written and is about to be published, or was just
// truncated. Appends and truncations hold the append lock, so publishedAt takes that lock to wait for
// them.
func (l *Log) publishedAt(ctx context.Context, r lookup.TimeSearch, timestamp int64) (at TimestampOffset, found bool, err error) {
	for {
		v := l.view.Load()
		at, found, err = l.searchTiers(ctx, r, v, timestamp)
		if err != nil || !found || at.Offset < l.writes.End() {
			return at, found, err
		}
		l.append.Lock()
		end := l.writes.End()
		l.append.Unlock()
		if at.Offset < end {
			return at, true, nil
		}
		if l.generation() == v.generation {
			return TimestampOffset{}, false, nil // the files contain offsets beyond the log end
		}
	}
}

func (l *Log) searchTiers(ctx context.Context, r lookup.TimeSearch, v *view, timestamp int64) (at TimestampOffset, found bool, err error) {
	if timestamp != MaxTimestamp {
		if v.offloads() {
			at, found, err = l.firstOffloaded(ctx, r, v, timestamp)
		}
		if found || err != nil {
			return at, found, err
		}
		return r.First(v.set, v.localStart(), timestamp)
	}
	if at, found, err = r.Newest(v.set, v.localStart()); err != nil || !v.offloads() {
		return at, found, err
	}
	if older, ok, err := l.newestOffloaded(ctx, r, v, at.Timestamp); ok || err != nil {
		return older, ok, err
	}
	return at, found, nil
}

// tierOffset answers the special timestamps of tiered storage.
func (l *Log) tierOffset(timestamp int64) (at TimestampOffset, found bool) {
	v := l.view.Load()
	at.Timestamp = -1
	switch {
	case timestamp == EarliestLocalTimestamp:
		at.Offset = min(v.localStart(), l.writes.End())
	case timestamp == LatestTieredTimestamp && v.remote != nil:
		at.Offset = v.remote.End() - 1
	case timestamp == EarliestPendingUploadTimestamp && (v.remote != nil || l.settings().Tiered):
		at.Offset = max(v.remote.End(), v.start)
	default:
		return TimestampOffset{}, false
	}
	return at, true
}

// readSegments implements lookup.Log.
type readSegments struct{ *Log }

func (l readSegments) Acquire(s *segment.Segment) error { return l.acquire(s) }

func (l readSegments) Bound(set *segmentset.Set, s *segment.Segment) segment.Bound {
	return l.boundOf(set, s)
}
