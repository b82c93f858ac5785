package seglog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
)

// LatestByKey returns the last committed record with the given key, and whether there
// is one; a tombstone, with a null value, is one. The caller owns it. Records of
// aborted transactions do not count, nor does what lies beyond the last stable offset.
// The answer was right at some time during the call, whatever else goes on: also in a
// read-only log beside a process that compacts it, where each call looks whether the
// files of the segments are still the same, and refreshes the log if not. What was
// appended since such a log was refreshed is not known to it.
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

// A KeyTable remembers where the last record of each key is, so that looking one up
// costs no more than Log.Get, and in a read-only log a look at each segment's file. It
// reads the log once when it is first asked, and from
// then on what was appended since it was asked last. It is safe for concurrent use;
// one look-up is done at a time.
//
// Of a key it keeps a hash of 16 bytes and an offset, about 60 bytes in all. Those that
// came first have room; of a key that has none it knows only that it may be there, and
// looks for it as Log.LatestByKey does. No answer depends on the hash alone: the key of
// the record is compared.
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
