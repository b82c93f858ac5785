package seglog

import (
	"context"
	"fmt"

	"github.com/seglog/seglog/internal/keyindex"
)

// A Condition must hold for an append to happen; see AppendOptions.If. The check and
// the append are one atomic step. The zero value always holds.
type Condition struct {
	onEnd, onKey bool
	key          string
	offset       int64
}

// EndsAt holds if the log end is offset, so that the first new record gets that offset.
func EndsAt(offset int64) Condition { return Condition{onEnd: true, offset: offset} }

// KeyAt holds if the last record with key is at offset. With NoOffset it holds if the log
// has no record with key. Tombstones count. So do all records from the oldest open
// transaction on; aborted records before it do not.
//
// Set Options.KeyIndex, or each check reads the log back to the key's last record.
func KeyAt(key []byte, offset int64) Condition {
	return Condition{onKey: true, key: string(key), offset: offset}
}

// ConflictError says what a Condition found. It matches ErrConflict.
type ConflictError struct {
	// Key is that of KeyAt, or nil for EndsAt.
	Key []byte
	// Expected is the offset of the condition. Actual is the log end, or the offset of
	// the key's last record, or NoOffset.
	Expected, Actual int64
}

func (e *ConflictError) Error() string {
	switch {
	case e.Key == nil:
		return fmt.Sprintf("%v: the log ends at offset %d, expected %d", ErrConflict, e.Actual, e.Expected)
	case e.Actual == NoOffset:
		return fmt.Sprintf("%v: key %.64q has no record, expected one at offset %d", ErrConflict, e.Key, e.Expected)
	case e.Expected == NoOffset:
		return fmt.Sprintf("%v: key %.64q has a record at offset %d, expected none", ErrConflict, e.Key, e.Actual)
	}
	return fmt.Sprintf("%v: the last record of key %.64q is at offset %d, expected %d", ErrConflict, e.Key, e.Actual, e.Expected)
}

// Unwrap returns ErrConflict.
func (e *ConflictError) Unwrap() error { return ErrConflict }

// keyLookup is the last offset of a key, with the counters that detect whether it has become stale.
type keyLookup struct {
	offset, generation, changes int64
	watch                       *keyindex.Watch
}

// lookUpKey finds the last record of a key without holding the append lock. The result has a watch,
// which records concurrent appends of the key. Unless there is an error, the caller must remove it.
func (l *Log) lookUpKey(ctx context.Context, key string) (keyLookup, error) {
	l.append.Lock()
	watch, stable, end := l.admission.watches.Add(key), l.lastStable(), l.end.Load()
	k := keyLookup{NoOffset, l.generation(), watch.Changes, watch}
	l.append.Unlock()

	wanted := []byte(key)
	last, found, err := l.lastOfKey(ctx, wanted, stable, end, ReadLogEnd)
	if err == nil && !found {
		last, found, err = l.lastOfKey(ctx, wanted, 0, stable, ReadCommitted)
	}
	if err != nil {
		l.append.Lock()
		l.admission.watches.Remove(watch)
		l.append.Unlock()
		return keyLookup{}, err
	}
	if found {
		k.offset = last.Offset
	}
	return k, nil
}

// checkConditionLocked returns a *ConflictError if c does not hold, and errStale if its key must be
// looked up again.
func (l *Log) checkConditionLocked(c *Condition, k *keyLookup) error {
	if end := l.end.Load(); c.onEnd && end != c.offset {
		return &ConflictError{Expected: c.offset, Actual: end}
	}
	if !c.onKey {
		return nil
	}
	changed := k.watch.Changes != k.changes
	if changed {
		k.offset = k.watch.Last
	}
	if k.generation != l.generation() || changed && k.offset < 0 {
		return errStale
	}
	if k.offset != c.offset {
		return &ConflictError{Key: []byte(c.key), Expected: c.offset, Actual: k.offset}
	}
	return nil
}
