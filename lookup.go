package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/record"
)

// This file has look-ups by time and by key.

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
// (see OffsetAtOrAfter). As on a broker, the result may be the offset of a transaction marker, or of a
// record that is not committed. Log.Records can start at such an offset, but Get returns no record for it.
// RecordForTime skips both.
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
	timestamp := bound.Timestamp(t)
	if timestamp >= 0 {
		return l.OffsetForTime(timestamp)
	}
	for r, err := range l.Hooks().UncheckedRecords(context.Background(), FromStart, &IterOptions{Isolation: ReadLogEnd}) {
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
// it returns the first record that has the largest timestamp. It considers only the records that Get returns, so it
// skips markers and the records of open and aborted transactions. For those, use OffsetForTime and
// GetUncommitted. The caller owns the record.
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

// KeyOptions are choices for RecordsByKey. nil means none.
type KeyOptions struct {
	// NewestFirst reverses the order.
	NewestFirst bool
	// From and To limit the search to the offsets [From, To). Default: the whole log. A To of 0 means no
	// limit, so pass a computed offset through [Before].
	From, To int64
}

// RecordsByKey yields the committed records that have the given key, oldest first,
// tombstones included. It covers what the log held when the iteration began, except
// what retention or compaction removes meanwhile. The caller owns the records. An error
// ends the iteration. It is ErrTombstoneExpired if the last record was a value, and a tombstone for it may have expired
// meanwhile.
//
// If the key has a record in an open transaction, the range ends before that record, so a later call can go on
// without missing it. If that transaction hangs, the error is a *HangingTransactionError.
// Transactions on other keys hide nothing.
//
// With Options.KeyIndex it reads only the batches that have the key. Without the
// index it reads the whole log.
func (l *Log) RecordsByKey(ctx context.Context, key []byte, opts *KeyOptions) iter.Seq2[Record, error] {
	if opts == nil {
		opts = &KeyOptions{}
	}
	return func(yield func(Record, error) bool) {
		stable, err := l.LastStableOffset()
		began, watermark := l.view.Load(), l.HighWatermark()
		q := keyindex.Query{Key: key, From: opts.From, To: min(watermark, bound.End(opts.To)), NewestFirst: opts.NewestFirst}
		if q.To < 0 {
			err = &OptionError{Field: "To", Value: fmt.Sprint(opts.To), Want: "0 or above"}
		}
		var hanging error
		if err == nil && q.NewestFirst && stable < q.To {
			unstable := keyindex.Query{Key: key, From: max(q.From, stable), To: q.To}
			err = l.reader.SearchCommitted(ctx, l.usedKeyIndex(), unstable, stable, watermark, func(r Record, open bool) bool {
				if open {
					q.To, hanging = r.Offset, l.explainOpen(r.Offset)
				}
				return !open
			})
			err = cmp.Or(err, hanging)
		}
		value := NoOffset // the last record, if the caller may take it for the key's value
		if err == nil {
			err = l.reader.SearchCommitted(ctx, l.usedKeyIndex(), q, stable, watermark, func(r Record, open bool) bool {
				if open {
					q.To, hanging = r.Offset, l.explainOpen(r.Offset)
					return false
				}
				more := yield(r, nil)
				if value = NoOffset; more && r.Value != nil && !q.NewestFirst {
					value = r.Offset
				}
				return more
			})
		}
		if err == nil && value != NoOffset {
			err = l.reader.CheckLastOfKey(ctx, began, value, q.To)
		}
		if err = cmp.Or(err, hanging); err != nil {
			yield(Record{}, fmt.Errorf("records by key: %w", err))
		}
	}
}

// lastOfKey returns the newest record of a key in [from, to).
func (l *Log) lastOfKey(ctx context.Context, key []byte, from, to int64, isolation Isolation) (last Record, found bool, err error) {
	q := keyindex.Query{Key: key, From: from, To: to, NewestFirst: true}
	err = l.reader.SearchKey(ctx, l.usedKeyIndex(), q, isolation == ReadCommitted, func(r Record) bool {
		last, found = r, true
		return false
	})
	return last, found, err
}

// usedKeyIndex returns the key index, or nil if the log's settings ask for none.
func (l *Log) usedKeyIndex() *keyindex.Index {
	if !l.followKeys() {
		return nil
	}
	return l.keyIndex()
}

// keys holds the key index of a log, which is created on first use. The index has its own lock, which
// is taken before any lock of the log.
type keys struct {
	once      sync.Once
	index     *keyindex.Index
	following sync.Once
}

// followKeys reports whether the log's settings ask for a key index. If so, the index is kept up to date from then on.
func (l *Log) followKeys() bool {
	if !l.settings().KeyIndex {
		return false
	}
	l.keys.following.Do(func() { l.start(l.keepKeyIndex) })
	return true
}

func (l *Log) keyIndex() *keyindex.Index {
	l.keys.once.Do(func() {
		l.keys.index = keyindex.New(l.opts.FS, l.files.Path, &indexedLog{log: l, seen: new(view)}, l.places)
	})
	return l.keys.index
}

// keepKeyIndex keeps the key index up to date until the log is closed.
func (l *Log) keepKeyIndex() {
	seen, end := l.view.Load(), l.writes.End()
	l.keyIndex().Follow(l.life.stop, l.writes.End, func() {
		changed := l.arrivals.Subscribe()
		defer l.arrivals.Unsubscribe()
		if seen == l.view.Load() && end == l.writes.End() && !l.closed() {
			<-changed
		}
		seen, end = l.view.Load(), l.writes.End()
	})
}

// indexedLog implements keyindex.Log.
type indexedLog struct {
	log  *Log
	seen *view // at the last call of Look
}

func (x *indexedLog) Look() keyindex.View {
	l, before := x.log, x.seen
	x.seen = l.view.Load()
	at := l.Offsets()
	return keyindex.View{
		Start: at.Start, End: at.End, Cut: l.truncatedSince(before.Generation),
		Rewritten: x.seen.Swaps != before.Swaps || (l.opts.ReadOnly && x.seen.Set != before.Set),
		OnlyGrown: l.view.Load() == before,
	}
}

func (x *indexedLog) Unchanged() bool { return x.log.view.Load() == x.seen }

func (x *indexedLog) Records(ctx context.Context, from, to int64) iter.Seq2[Record, error] {
	return x.log.Hooks().UncheckedRecords(ctx, from, &IterOptions{To: Before(to), Isolation: ReadLogEnd})
}

func (x *indexedLog) BatchID(offset int64) (keyindex.BatchID, error) {
	id, err := x.log.reader.BatchID(offset)
	switch {
	case x.log.generation() != x.seen.Generation:
		return keyindex.BatchID{}, ErrTruncated
	case errors.Is(err, io.EOF):
		return id, nil
	}
	return id, err
}

func (x *indexedLog) Writable() bool { return !x.log.opts.ReadOnly && x.log.files.CheckPath() == nil }

// LatestByKey returns the last committed record with the given key. That record may be a tombstone,
// and the caller owns it. The records of open and aborted transactions, and those at or above the high
// watermark, are ignored. With concurrent
// appends, the result was the latest record at some moment during the call.
//
// A read-only log refreshes itself if another process has replaced segments. It sees new
// appends only after a refresh.
//
// With Options.KeyIndex it reads one record, as Get does. Without the index it reads the log backwards, a
// segment at a time, so a missing key costs reading the whole log.
func (l *Log) LatestByKey(ctx context.Context, key []byte) (last Record, found bool, err error) {
	var from, generation int64
	err = l.onOneFileSet(ctx, func() (int64, error) {
		if generation != l.generation() {
			from, found, generation = 0, false, l.generation()
		}
		// Compaction proceeds from the oldest record to the newest. So if the record found by the
		// previous attempt still exists, no later record of the key has been dropped.
		if found && l.stillHas(last.Offset) {
			return math.MaxInt64, nil
		} else if found {
			from = 0
		}
		stable, watermark := l.lastStable(), l.HighWatermark()
		q := keyindex.Query{Key: key, From: from, To: watermark, NewestFirst: true}
		last, found = Record{}, false
		err = l.reader.SearchCommitted(ctx, l.usedKeyIndex(), q, stable, watermark, func(r Record, open bool) bool {
			if !open {
				last, found = r, true
			}
			return open
		})
		if err == nil {
			from = stable // a transaction above it may still commit
		}
		return stable, err
	})
	if err != nil {
		return Record{}, false, fmt.Errorf("latest by key: %w", err)
	}
	return last, found, nil
}

// stillHas reports whether there is a record at offset.
func (l *Log) stillHas(offset int64) bool {
	_, err := l.GetUncommitted(offset)
	return err == nil
}

// onOneFileSet calls read, and calls it again if segments were replaced or removed meanwhile. The
// function read returns `to`, the offset at which it stopped. A retry is needed because compaction
// may have dropped the key's newest record below `to` in favour of a record at or above `to`.
// Compaction considers only sealed segments, so one retry is enough unless the writer has also
// rolled.
func (l *Log) onOneFileSet(ctx context.Context, read func() (to int64, err error)) error {
	again := false
	for {
		before, err := l.refreshIfChanged(-1)
		if err == nil {
			_, err = l.LastStableOffset() // makes a read-only log load its producers
		}
		if err != nil {
			return err
		}
		to, err := read()
		after, serr := l.currentFileSet()
		if serr != nil {
			return serr
		}
		if after.same(&before) || err != nil && !reading.RecordsWentAway(err) {
			return err
		}
		sealedAbove := after.files.SealedAbove(to) || l.set().Active.Base() > to
		if again && err == nil && !sealedAbove && after.generation == before.generation {
			return nil
		}
		again = true
		if cause := waiting.Err(ctx); cause != nil {
			return cause
		}
	}
}
