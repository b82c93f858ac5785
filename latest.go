package seglog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
)

// LatestByKey returns the last committed record with a key, which may be a tombstone. You
// own the record. Aborted records and those from the last stable offset on do not count.
// The answer was true at some moment of the call.
//
// A read-only log refreshes itself if another process has replaced segments. It sees new
// appends only after a refresh.
//
// With Options.KeyIndex it reads one batch. Without the index it reads the log backwards, a
// segment at a time, so a missing key costs reading the whole log.
func (l *Log) LatestByKey(ctx context.Context, key []byte) (Record, bool, error) {
	r, found, err := l.latestByKey(ctx, key)
	if err != nil {
		return Record{}, false, fmt.Errorf("latest by key: %w", err)
	}
	return r, found, nil
}

func (l *Log) latestByKey(ctx context.Context, key []byte) (last Record, found bool, err error) {
	err = l.onOneFileSet(ctx, func() error {
		last, found, err = l.lastOfKey(ctx, key, 0, l.lastStable(), ReadCommitted)
		return err
	})
	return last, found, err
}

// onOneFileSet has read look at the log, up to what is its limit then, and look again if
// cleaned segments have taken the place of others since before it asked for that: what
// it has found may have been superseded, and what supersedes it been compacted away for
// something above the limit, before it was looked for.
func (l *Log) onOneFileSet(ctx context.Context, read func() error) error {
	for {
		before, err := l.refreshIfChanged(-1)
		if err == nil {
			_, err = l.LastStableOffset() // a read-only log finds out now
		}
		if err != nil {
			return err
		}
		err = read()
		after, serr := l.currentFileSet()
		if serr != nil {
			return serr
		}
		if after.same(&before) || err != nil && !errors.Is(err, ErrOffsetOutOfRange) && !errors.Is(err, ErrTruncated) {
			return err
		}
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
	}
}

// KeyTable remembers where the last record of each key is, so a look-up costs about one
// Log.Get. A read-only log also checks each segment's file. The first look-up reads the
// whole log, and later ones read what is new. It is safe for concurrent use, and does one
// look-up at a time.
//
// A key takes about 60 bytes. When the table is full, it searches for further keys as
// Log.LatestByKey does. It always compares the record's key, not only a hash.
type KeyTable struct {
	log   *Log
	limit int

	mu         sync.Mutex
	seeds      [2]maphash.Seed
	offsets    map[[2]uint64]int64
	full       bool  // there are keys that had no room
	next       int64 // all below it is in the table
	generation int64 // of the log, when it was
}

// keyTableEntry is about what an entry of a map takes, at its worst load.
const keyTableEntry = 60

// NewKeyTable returns a table for the keys of a log that takes about so many bytes.
func NewKeyTable(l *Log, budget int64) *KeyTable {
	return &KeyTable{
		log: l, limit: int(max(0, budget/keyTableEntry)), offsets: map[[2]uint64]int64{},
		seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
	}
}

// Latest is Log.LatestByKey. The first call reads the whole log.
func (k *KeyTable) Latest(ctx context.Context, key []byte) (Record, bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.follow(ctx); err != nil {
		return Record{}, false, fmt.Errorf("latest by key: %w", err)
	}
	h := k.hash(key)
	offset, known := k.offsets[h]
	if !known && !k.full {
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
	// No room for the key, two keys of one hash, or the record is gone: a tombstone
	// whose time had come, or superseded this moment.
	r, found, err := k.log.LatestByKey(ctx, key)
	if err == nil && !found && !k.full {
		delete(k.offsets, h)
	}
	return r, found, err
}

// follow takes in what was appended since. After a truncation it begins anew.
func (k *KeyTable) follow(ctx context.Context) error {
	l := k.log
	return l.onOneFileSet(ctx, func() error {
		if generation := l.generation(); generation != k.generation {
			clear(k.offsets)
			k.generation, k.next, k.full = generation, 0, false
		}
		return k.addRecords(ctx, max(k.next, l.logStart()), l.limit(readLimit{isolation: ReadCommitted}))
	})
}

func (k *KeyTable) addRecords(ctx context.Context, from, to int64) error {
	if from >= to {
		return nil
	}
	for r, err := range k.log.Records(ctx, from, &IterOptions{To: to, Isolation: ReadCommitted}) {
		if err != nil {
			return err
		}
		k.next = r.Offset + 1
		if r.Key == nil {
			continue
		}
		h := k.hash(r.Key)
		if _, known := k.offsets[h]; !known && len(k.offsets) >= k.limit {
			k.full = true
			continue
		}
		k.offsets[h] = r.Offset
	}
	k.next = max(k.next, to)
	return nil
}

func (k *KeyTable) hash(key []byte) [2]uint64 {
	return [2]uint64{maphash.Bytes(k.seeds[0], key), maphash.Bytes(k.seeds[1], key)}
}
