package reading

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/record"
)

// This file continues a look-up by time that has found an aborted record, or one of an open transaction.

// RecordForTime implements seglog.Log.RecordForTime, for a valid timestamp.
func (l *Reader) RecordForTime(timestamp int64) (record.Record, bool, error) {
	for {
		read := l.version()
		rec, found, transactional, err := l.storedForTime(timestamp)
		if !found || !transactional {
			return rec, found, err
		}
		switch err = l.Outcome(context.Background(), rec.Offset, math.MaxInt64); {
		case !notCommitted(err):
		case timestamp == maxTimestamp:
			rec, found, err = l.newestCommitted(rec.Timestamp)
		default:
			rec, found, err = l.scanCommitted(rec.Offset, timestamp, false)
		}
		switch {
		case l.version() != read, errors.Is(err, fault.ErrOffsetOutOfRange):
		case err != nil:
			return record.Record{}, false, fmt.Errorf("record for time %d: %w", timestamp, err)
		default:
			return rec, found, nil
		}
	}
}

// newestCommitted finds the first committed record with the largest timestamp, which is at most `largest`. It scans
// from ever earlier times, because that record is usually near the end.
func (l *Reader) newestCommitted(largest int64) (rec record.Record, found bool, err error) {
	for span := int64(1); ; span = 1 + 8*min(span, math.MaxInt64/8) {
		since := max(0, largest-span)
		at, stored, err := l.OffsetForTime(context.Background(), since, false)
		if stored {
			rec, found, err = l.scanCommitted(at.Offset, since, true)
		}
		if found || err != nil || since == 0 {
			return rec, found, err
		}
	}
}

// scanCommitted finds the first committed record at or after both an offset and a time. With `newest`, it goes on to
// the first one that has the largest timestamp.
func (l *Reader) scanCommitted(from, since int64, newest bool) (best record.Record, found bool, _ error) {
	w := l.walk(context.Background(), from, IterOptions{Limit: Limit{Isolation: LogEnd}})
	defer w.finish()
	it := l.Iterator(false)
	defer PutIterator(it)
	for (newest || !found) && w.next() {
		b := w.batch
		if w.err != nil {
			return best, false, w.err
		}
		if b.IsControl() || b.MaxTimestamp() < since {
			continue
		}
		if b.IsTransactional() {
			if err := l.Outcome(w.ctx, max(w.from, b.BaseOffset()), math.MaxInt64); notCommitted(err) {
				continue
			} else if err != nil {
				return best, false, err
			}
		}
		for r, err := range b.Records(it) {
			if err != nil {
				return best, false, l.Log.Damaged(lookup.Damaged(w.scan.Segment(), w.position, b, err))
			}
			if r.Offset >= w.from && r.Timestamp >= since && (!found || newest && r.Timestamp > best.Timestamp) {
				best, found = r.Clone(), true
			}
		}
	}
	return best, found, nil
}
