package seglog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/keyindex"
	"github.com/seglog/seglog/internal/lookup"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/segment"
)

// A Condition must hold for an append to happen; see AppendOptions.If. The check and
// the append are one atomic step. The zero value always holds.
type Condition struct {
	onEnd, onKey bool
	key          string
	offset       int64
}

// EndsAt returns a condition that holds if the log end equals offset, so that the first new record
// gets that offset. Aborted records and transaction markers occupy offsets too.
func EndsAt(offset int64) Condition { return Condition{onEnd: true, offset: offset} }

// KeyAt returns a condition that holds if the last record with the given key is at offset. If offset
// is NoOffset, the condition holds if the log has no record with the key. Tombstones count as
// records. A transactional record counts for all writers as soon as it is appended, and stops
// counting if its transaction is aborted.
//
// Set Options.KeyIndex; otherwise each check scans the log backwards to the key's last record.
func KeyAt(key []byte, offset int64) Condition {
	return Condition{onKey: true, key: string(key), offset: offset}
}

// ConflictError says what a Condition found. It matches ErrConflict.
type ConflictError struct {
	// Key is the key that was passed to KeyAt, or nil for EndsAt.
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

// keyLookup holds the last offset of a key, and counters that detect whether that offset has become
// stale.
type keyLookup struct {
	offset                      int64
	unstable                    bool // the record's transaction may still be aborted
	generation, changes, aborts int64
	watch                       *keyindex.Watch
}

// lookUpKey finds the last record of a key without holding the append lock. The result has a watch,
// which records concurrent appends of the key. On success the caller must remove the watch.
func (l *Log) lookUpKey(ctx context.Context, key string) (keyLookup, error) {
	a := &l.admission
	l.append.Lock()
	watch, stable, end := a.watches.Add(key), l.lastStable(), l.end.Load()
	k := keyLookup{offset: NoOffset, generation: l.generation(), changes: watch.Changes, aborts: a.aborts, watch: watch}
	l.append.Unlock()

	wanted := []byte(key)
	last, found, err := l.lastUnstableOfKey(ctx, wanted, stable, end)
	if k.unstable = found; err == nil && !found {
		last, found, err = l.lastOfKey(ctx, wanted, 0, stable, ReadCommitted)
	}
	if err != nil {
		l.append.Lock()
		a.watches.Remove(watch)
		l.append.Unlock()
		return keyLookup{}, err
	}
	if found {
		k.offset = last.Offset
	}
	return k, nil
}

// lastUnstableOfKey returns the newest record of a key in [stable, end). It skips records whose ABORT
// marker has an offset < end. A ReadCommitted search cannot be used, because it stops at the last
// stable offset.
func (l *Log) lastUnstableOfKey(ctx context.Context, key []byte, stable, end int64) (Record, bool, error) {
	swaps := l.view.Load().swaps
	for to := end; ; {
		last, found, err := l.lastOfKey(ctx, key, stable, to, ReadLogEnd)
		if err != nil || !found {
			return Record{}, false, err
		}
		var counts bool
		err = l.retrying(func() (err error) {
			counts, err = l.notAborted(last.Offset, end)
			return err
		})
		if errors.Is(err, io.EOF) || errors.Is(err, ErrOffsetOutOfRange) || l.view.Load().swaps != swaps {
			return Record{}, false, errStale // retention, compaction or packing may have removed the record
		}
		if err != nil || counts {
			return last, counts, err
		}
		to = last.Offset
	}
}

// notAborted returns false if the record at offset was aborted by a marker with an offset < end.
func (l *Log) notAborted(offset, end int64) (bool, error) {
	r := lookup.Get()
	defer r.Put()
	if err := l.seek(&r.Scan, offset); err != nil {
		return false, err
	}
	s := r.Scan.Segment()
	defer s.Release()
	b, err := r.Scan.Checked()
	switch {
	case err != nil:
		return false, err
	case !b.IsTransactional():
		return true, nil
	}
	aborted, err := l.abortedFrom(nil, l.view.Load(), s, offset, offset+1, tier.Access{})
	return err == nil && !slices.ContainsFunc(aborted, func(t segment.AbortedTxn) bool {
		return t.ProducerID == b.ProducerID() && t.FirstOffset <= offset && offset < t.LastOffset && t.LastOffset < end
	}), err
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
	maybeAborted := (changed || k.unstable) && k.aborts != l.admission.aborts
	if k.generation != l.generation() || changed && k.offset < 0 || maybeAborted {
		return errStale
	}
	if k.offset != c.offset {
		return &ConflictError{Key: []byte(c.key), Expected: c.offset, Actual: k.offset}
	}
	return nil
}
