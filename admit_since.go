package seglog

import (
	"context"
	"fmt"

	"github.com/seglog/seglog/internal/engine/keyindex"
)

// This file has the condition that some keys are unchanged since a reader's position.

type since struct {
	revision string
	keys     map[string]bool
}

// UnchangedSince returns a condition for a reader that keeps the state of keys, such as a table. It holds if
// [Log.CheckPosition] says GoOn for the reader's position and revision, and no record from that position on has one of the
// keys. The records of open and aborted transactions count too. Otherwise the error matches ErrConflict.
//
// It needs no key index, because it reads only the records from the position on.
func UnchangedSince(position int64, revision string, keys ...[]byte) Condition {
	s := &since{revision, make(map[string]bool, len(keys))}
	for _, key := range keys {
		s.keys[string(key)] = true
	}
	return Condition{offset: position, since: s}
}

// lookUpSince checks the condition for the records that the log has now, without holding the append lock. On success the
// caller must remove the watches of the result, which record later appends of the keys.
func (l *Log) lookUpSince(ctx context.Context, c *Condition) (k keyLookup, err error) {
	k.watches = make([]*keyindex.Watch, 0, len(c.since.keys))
	l.append.Lock()
	for key := range c.since.keys {
		w := l.admission.watches.Add(key)
		k.watches, k.changes = append(k.watches, w), k.changes+w.Changes
	}
	k.generation, k.erasures = l.generation(), l.files.LastState().Erasures
	end := l.writes.End()
	l.append.Unlock()

	if err = l.findSince(ctx, c, end); err != nil {
		l.append.Lock()
		l.unwatchLocked(&k)
		l.append.Unlock()
	}
	return k, err
}

func (l *Log) findSince(ctx context.Context, c *Condition, end int64) error {
	if from := max(c.offset, l.logStart()); from < end {
		for r, err := range l.Hooks().UncheckedRecords(ctx, from, &IterOptions{Isolation: ReadLogEnd, To: end}) {
			if err != nil && from < l.logStart() {
				return errStale
			} else if err != nil {
				return err
			}
			if r.Key != nil && c.since.keys[string(r.Key)] {
				return changedSince(string(r.Key), r.Offset, c.offset)
			}
		}
	}
	check, err := l.CheckPosition(c.offset, c.since.revision) // last, so that it finds what was removed ahead of the read
	if err == nil && check.Advice != GoOn {
		return fmt.Errorf("%w: %v", ErrConflict, check.Cause)
	}
	return err
}

func (l *Log) checkSinceLocked(k *keyLookup) error {
	var changes int64
	for _, w := range k.watches {
		changes += w.Changes
	}
	if changes != k.changes || k.generation != l.generation() || k.erasures != l.files.LastState().Erasures {
		return errStale // the next look-up finds the cause
	}
	return nil
}

func changedSince(key string, offset, position int64) error {
	return fmt.Errorf("%w: key %.64q has a record at offset %d, expected none from offset %d on", ErrConflict, key, offset, position)
}

func (l *Log) unwatchLocked(k *keyLookup) {
	if k.watch != nil {
		l.admission.watches.Remove(k.watch)
	}
	for _, w := range k.watches {
		l.admission.watches.Remove(w)
	}
}
