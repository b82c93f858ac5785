package seglog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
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

// KeyOptions are choices for RecordsByKey. nil means none.
type KeyOptions struct {
	// NewestFirst reverses the order.
	NewestFirst bool
	// From and To limit the search to the offsets [From, To). Default: the whole log.
	From, To int64
}

// RecordsByKey yields the committed records that have the given key, oldest first,
// tombstones included. It covers what the log held when the iteration began, except
// what retention or compaction removes meanwhile. The caller owns the records. An error
// ends the iteration.
//
// With Options.KeyIndex it reads only the batches that have the key. Without the
// index it reads the whole log.
func (l *Log) RecordsByKey(ctx context.Context, key []byte, opts *KeyOptions) iter.Seq2[Record, error] {
	if opts == nil {
		opts = &KeyOptions{}
	}
	return func(yield func(Record, error) bool) {
		to, err := l.LastStableOffset()
		if opts.To < 0 {
			err = &OptionError{Field: "To", Value: fmt.Sprint(opts.To), Want: "0 or above"}
		} else if opts.To > 0 {
			to = min(to, opts.To)
		}
		if err == nil {
			q := keyindex.Query{Key: key, From: opts.From, To: to, NewestFirst: opts.NewestFirst}
			err = l.searchKey(ctx, q, ReadCommitted, func(r Record) bool { return yield(r, nil) })
		}
		if err != nil {
			yield(Record{}, fmt.Errorf("records by key: %w", err))
		}
	}
}

// lastOfKey returns the newest record of a key in [from, to).
func (l *Log) lastOfKey(ctx context.Context, key []byte, from, to int64, isolation Isolation) (last Record, found bool, err error) {
	err = l.searchKey(ctx, keyindex.Query{Key: key, From: from, To: to, NewestFirst: true}, isolation, func(r Record) bool {
		last, found = r, true
		return false
	})
	return last, found, err
}

// searchKey yields the records that match q, until yield returns false.
func (l *Log) searchKey(ctx context.Context, q keyindex.Query, isolation Isolation, yield func(Record) bool) error {
	s := keyindex.Search{Log: searchedLog{l, l.generation(), q.To}, Committed: isolation == ReadCommitted}
	if l.opts.KeyIndex {
		s.Index = l.keyIndex()
	}
	return s.Run(ctx, q, yield)
}

// searchedLog implements keyindex.Reader for one search. The field `to` is the offset at which the
// search ends.
type searchedLog struct {
	log            *Log
	generation, to int64
}

func (s searchedLog) Start() int64           { return s.log.logStart() }
func (s searchedLog) Changed(err error) bool { return recordsWentAway(err) }

func (s searchedLog) Segment(offset int64) (from, to int64) {
	v := s.log.view.Load()
	for r := range v.offloaded(offset) {
		if r.BaseOffset > offset {
			return 0, r.BaseOffset
		}
		return r.BaseOffset, r.Next
	}
	return v.set.Around(offset)
}

func (s searchedLog) Records(ctx context.Context, from, to int64, committed bool) iter.Seq2[Record, error] {
	if committed {
		return s.log.Records(ctx, from, &IterOptions{To: to, Isolation: ReadCommitted})
	}
	return s.log.Records(ctx, from, &IterOptions{To: to, Isolation: ReadLogEnd})
}

func (s searchedLog) Err() error {
	if s.log.closed() {
		return s.log.errClosed()
	}
	if cut := s.log.truncatedSince(s.generation); cut < s.to {
		return &TruncationError{Offset: s.to, TruncatedTo: cut, End: s.log.writes.End()}
	}
	return nil
}

func recordsWentAway(err error) bool {
	return errors.Is(err, ErrOffsetOutOfRange) || errors.Is(err, ErrTruncated)
}

// keys holds the key index of a log, which is created on first use. The index has its own lock, which
// is taken before any lock of the log.
type keys struct {
	once  sync.Once
	index *keyindex.Index
}

func (l *Log) keyIndex() *keyindex.Index {
	l.keys.once.Do(func() { l.keys.index = keyindex.New(l.opts.FS, l.files.Path, &indexedLog{log: l}) })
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

// indexedLog implements keyindex.Log. The fields generation, swaps and set record what the last call
// of Look saw.
type indexedLog struct {
	log               *Log
	generation, swaps int64
	set               *segmentset.Set
}

func (x *indexedLog) Look() keyindex.View {
	l, before := x.log, *x
	v := l.view.Load()
	x.generation, x.swaps, x.set = v.generation, v.swaps, v.set
	at := l.Offsets()
	return keyindex.View{
		Start: at.Start, End: at.End, Cut: l.truncatedSince(before.generation),
		Rewritten: x.swaps != before.swaps || l.opts.ReadOnly && x.set != before.set,
	}
}

func (x *indexedLog) Records(ctx context.Context, from, to int64) iter.Seq2[Record, error] {
	return x.log.Records(ctx, from, &IterOptions{To: to, Isolation: ReadLogEnd})
}

func (x *indexedLog) BatchID(offset int64) (id keyindex.BatchID, err error) {
	r := lookup.Get()
	defer r.Put()
	if err = x.log.retrying(func() error { return x.log.seek(&r.Scan, offset) }); err == nil {
		s := r.Scan.Segment()
		defer s.Release()
		b, failed := r.Scan.Checked()
		if err = failed; err == nil {
			id = keyindex.BatchID{Segment: s.Base(), Position: r.Scan.Position(), CRC: b.CRC(), Size: uint32(b.Size())}
		}
	}
	switch {
	case x.log.generation() != x.generation:
		return keyindex.BatchID{}, ErrTruncated
	case errors.Is(err, io.EOF):
		return id, nil
	}
	return id, err
}

func (x *indexedLog) Writable() bool { return !x.log.opts.ReadOnly && x.log.files.CheckPath() == nil }

// LatestByKey returns the last committed record with the given key. That record may be a tombstone,
// and the caller owns it. Aborted records, and records at or above the last stable offset, are
// ignored. With concurrent appends, the result was the latest record at some moment during the call.
//
// A read-only log refreshes itself if another process has replaced segments. It sees new
// appends only after a refresh.
//
// With Options.KeyIndex it reads one batch. Without the index it reads the log backwards, a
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
		to := l.lastStable()
		last, found, err = l.lastOfKey(ctx, key, from, to, ReadCommitted)
		if err == nil {
			from = to
		}
		return to, err
	})
	if err != nil {
		return Record{}, false, fmt.Errorf("latest by key: %w", err)
	}
	return last, found, nil
}

// stillHas reports whether there is a record at offset.
func (l *Log) stillHas(offset int64) bool {
	_, err := l.Get(offset)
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
		if after.same(&before) || err != nil && !recordsWentAway(err) {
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

// KeyTable remembers the offset of the last record of each key, so a look-up costs about one Log.Get.
// For a read-only log, a look-up also checks each segment's file for changes. The first look-up reads
// the whole log, and later look-ups read only new records. A KeyTable is safe for concurrent use, but
// does one look-up at a time.
//
// A key takes about 60 bytes. When the table is full, it searches for further keys as
// Log.LatestByKey does. It always compares the record's key, not only a hash.
//
// Deprecated: Use [Log.LatestByKey] with [Options.KeyIndex].
type KeyTable struct {
	log *Log

	mu         sync.Mutex
	newest     *keyindex.Newest
	next       int64 // the table covers the offsets below this one
	generation int64 // the log's generation when the table was filled
}

// NewKeyTable returns a table for the keys of a log. It grows to about budget bytes.
//
// Deprecated: Use [Log.LatestByKey] with [Options.KeyIndex].
func NewKeyTable(l *Log, budget int64) *KeyTable {
	return &KeyTable{log: l, newest: keyindex.NewNewest(budget)}
}

// Latest is like Log.LatestByKey, but uses the table. The first call reads the whole log.
func (k *KeyTable) Latest(ctx context.Context, key []byte) (Record, bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.follow(ctx); err != nil {
		return Record{}, false, fmt.Errorf("latest by key: %w", err)
	}
	offset, known := k.newest.Find(key)
	if !known && k.newest.Complete() {
		return Record{}, false, nil
	}
	if known {
		r, err := k.log.Get(offset)
		if err == nil && r.Key != nil && bytes.Equal(r.Key, key) {
			return r, true, nil
		}
		if err != nil && !errors.Is(err, ErrNoRecord) && !errors.Is(err, ErrOffsetOutOfRange) {
			return Record{}, false, fmt.Errorf("latest by key: %w", err)
		}
	}
	// The table was full, two keys share a hash, or the record was just removed.
	r, found, err := k.log.LatestByKey(ctx, key)
	if err == nil && !found && k.newest.Complete() {
		k.newest.Remove(key)
	}
	return r, found, err
}

// follow adds newly appended records to the table. After a truncation it rebuilds the table.
func (k *KeyTable) follow(ctx context.Context) error {
	l := k.log
	return l.onOneFileSet(ctx, func() (int64, error) {
		if generation := l.generation(); generation != k.generation {
			k.newest.Clear()
			k.generation, k.next = generation, 0
		}
		from, to := max(k.next, l.logStart()), l.lastStable()
		if from >= to {
			return to, nil
		}
		for r, err := range l.Records(ctx, from, &IterOptions{To: to, Isolation: ReadCommitted}) {
			if err != nil {
				return to, err
			}
			k.newest.Add(r.Key, r.Offset)
			k.next = r.Offset + 1
		}
		k.next = max(k.next, to)
		return to, nil
	})
}
