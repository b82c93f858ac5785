package table

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/latest"
)

// This file has the writes, and the expiry of keys.

// An Expiry says when a key expires. From then on the table hides the key, and soon it appends a tombstone, unless the
// key is written again first. A write without an Expiry makes the key stay, except in Update.
type Expiry struct {
	at       time.Time
	ttl      time.Duration
	relative bool
}

// TTL makes a key expire after a time to live, which must be above 0.
func TTL(d time.Duration) Expiry { return Expiry{ttl: d, relative: true} }

// Until makes a key expire at a time, or never if that is zero.
func Until(at time.Time) Expiry { return Expiry{at: at} }

// record encodes a value. The last Expiry counts.
func (t *Table[V]) record(key string, value V, expiry []Expiry) (r seglog.Record, err error) {
	var e Expiry
	if len(expiry) > 0 {
		e = expiry[len(expiry)-1]
	}
	if e.relative && e.ttl <= 0 {
		return r, &seglog.OptionError{Field: "TTL", Value: e.ttl.String(), Want: "above 0"}
	}
	r = tombstone(key)
	r.Value, err = t.encode(value)
	if e.relative {
		e.at = time.Now().Add(e.ttl)
	}
	if !e.at.IsZero() {
		r.Headers = []seglog.Header{latest.DueHeader(e.at)}
	}
	return r, err
}

func (t *Table[V]) encode(value V) ([]byte, error) {
	if t.codec.Encode == nil {
		return nil, &seglog.OptionError{Field: "Codec.Encode", Value: "nil", Want: "a function"}
	}
	data, err := t.codec.Encode(value)
	if err != nil {
		return nil, fmt.Errorf("encode the value: %w", err)
	}
	if data == nil { // that would delete the key
		data = []byte{}
	}
	return data, nil
}

func tombstone(key string) seglog.Record { return seglog.Record{Key: append([]byte{}, key...)} }

// Put appends a value, and returns its offset once the table has it. If only that wait fails, the error matches
// seglog.ErrUnconfirmed. It also matches seglog.ErrTruncated if a truncation has removed the record meanwhile. The
// other writes do the same.
func (t *Table[V]) Put(ctx context.Context, key string, value V, expiry ...Expiry) (offset int64, err error) {
	r, err := t.record(key, value, expiry)
	if err != nil {
		return -1, err
	}
	return t.view.Write(ctx, []seglog.Record{r}, seglog.Condition{})
}

// Delete is like Put, but appends a tombstone.
func (t *Table[V]) Delete(ctx context.Context, key string) (offset int64, err error) {
	return t.view.Write(ctx, []seglog.Record{tombstone(key)}, seglog.Condition{})
}

// Create is Put for a key that does not exist, or was deleted, or has expired. If the key exists, the error is a
// *seglog.ConflictError with its offset, and matches seglog.ErrConflict.
//
// Like all conditions of a table, this holds against every writer of the log. If an open transaction has written the key,
// the call waits for its end.
func (t *Table[V]) Create(ctx context.Context, key string, value V, expiry ...Expiry) (offset int64, err error) {
	return t.PutIf(ctx, key, seglog.NoOffset, value, expiry...)
}

// PutIf is Put for a key that still has the offset `was`, from an Entry or from an earlier put. With seglog.NoOffset it
// is Create. If the key has changed, the error is a *seglog.ConflictError.
func (t *Table[V]) PutIf(ctx context.Context, key string, was int64, value V, expiry ...Expiry) (offset int64, err error) {
	return t.writeIf(ctx, key, was, func() (seglog.Record, error) { return t.record(key, value, expiry) })
}

// DeleteIf is Delete with the condition of PutIf.
func (t *Table[V]) DeleteIf(ctx context.Context, key string, was int64) (offset int64, err error) {
	return t.writeIf(ctx, key, was, func() (seglog.Record, error) { return tombstone(key), nil })
}

// writeIf makes the record in each attempt, so that a time to live does not pass while the call waits for a transaction.
func (t *Table[V]) writeIf(ctx context.Context, key string, was int64, record func() (seglog.Record, error)) (int64, error) {
	return t.view.Change(ctx, func(reads *latest.Reads[V]) ([]seglog.Record, error) {
		r, err := record()
		if err != nil {
			return nil, err
		}
		actual := seglog.NoOffset
		if row := reads.Get(key); isLive(row) {
			actual = row.Offset
		}
		if actual != was {
			return nil, &seglog.ConflictError{Key: r.Key, Expected: was, Actual: actual}
		}
		return []seglog.Record{r}, nil
	})
}

// Update replaces the value of a key with the result of a function, and returns that. The function gets its own copy of the
// value, or the zero value. It is called again if another writer changes the key meanwhile, so it should have no other
// effect. If it returns an error, nothing is written. Without an Expiry, the key keeps the one that it has.
func (t *Table[V]) Update(ctx context.Context, key string, update func(value V, found bool) (V, error), expiry ...Expiry) (value V, err error) {
	if update == nil {
		return value, &seglog.OptionError{Field: "update", Value: "nil", Want: "a function"}
	}
	var updated V
	_, err = t.Change(ctx, func(tx *Tx[V]) error {
		old, found, err := tx.Lookup(key)
		if err == nil {
			updated, err = update(old.Value, found)
		}
		if err != nil {
			return err
		}
		return tx.Put(key, updated, append([]Expiry{Until(old.Expires)}, expiry...)...)
	})
	if err != nil {
		return value, err
	}
	return updated, nil
}

// Change writes several keys at once, all or none, and returns the offset of the last record, or -1 if there is none. The
// function reads one state of the table through tx, and says what to write. It is called again if a key that it has read
// changes meanwhile, so it should have no other effect. If it returns an error, nothing is written.
//
// The records are one batch, so seglog.Options.MaxMessageBytes limits their size.
func (t *Table[V]) Change(ctx context.Context, change func(tx *Tx[V]) error) (offset int64, err error) {
	if change == nil {
		return -1, &seglog.OptionError{Field: "change", Value: "nil", Want: "a function"}
	}
	return t.view.Change(ctx, func(reads *latest.Reads[V]) ([]seglog.Record, error) {
		tx := &Tx[V]{table: t, reads: reads, written: map[string]int{}}
		if err := change(tx); err != nil {
			return nil, err
		}
		return tx.records, tx.failed
	})
}

// Tx is one attempt of Table.Change. Use it only within that function, and from one goroutine.
type Tx[V any] struct {
	table   *Table[V]
	reads   *latest.Reads[V]
	records []seglog.Record
	written map[string]int // the index of each key's record
	failed  error          // of a Put
}

// Get returns your own copy of a key's value. It sees the earlier writes of tx.
func (tx *Tx[V]) Get(key string) (value V, found bool, err error) {
	e, found, err := tx.Lookup(key)
	return e.Value, found, err
}

// Lookup is like Get, but returns the whole entry. Its offset is seglog.NoOffset if tx has written it.
func (tx *Tx[V]) Lookup(key string) (e Entry[V], found bool, err error) {
	var data []byte
	if i, written := tx.written[key]; written {
		r := &tx.records[i]
		e, data = Entry[V]{Key: key, Offset: seglog.NoOffset, Expires: latest.TimeOf(r)}, bytes.Clone(r.Value)
	} else if row := tx.reads.Get(key); isLive(row) {
		if e, err = entryOf(row); err == nil {
			data, err = tx.table.encode(e.Value)
			data = bytes.Clone(data) // Encode may return a part of the value
		}
	}
	if data == nil {
		return Entry[V]{}, false, err
	}
	e.Value, err = tx.table.codec.Decode(data)
	return e, err == nil, err
}

// Put sets the value of a key. If it fails, so does the change.
func (tx *Tx[V]) Put(key string, value V, expiry ...Expiry) error {
	r, err := tx.table.record(key, value, expiry)
	if err != nil {
		tx.failed = err
		return err
	}
	r.Value = bytes.Clone(r.Value) // the function may go on to change the value
	tx.write(key, r)
	return nil
}

// Delete deletes a key.
func (tx *Tx[V]) Delete(key string) { tx.write(key, tombstone(key)) }

func (tx *Tx[V]) write(key string, r seglog.Record) {
	if i, written := tx.written[key]; written {
		tx.records[i] = r
		return
	}
	tx.written[key], tx.records = len(tx.records), append(tx.records, r)
}

// expiredAtOnce is the most tombstones that one batch has.
const expiredAtOnce = 4096

// Expire appends the tombstones of the keys that have expired. Only a passive table needs it, as that of a replicated log
// does while it leads.
func (t *Table[V]) Expire(ctx context.Context) error {
	for {
		s, err := t.view.CatchUpToEnd(ctx)
		if err != nil {
			return err
		}
		rows, _, _ := s.Due(time.Now(), expiredAtOnce, nil)
		if len(rows) == 0 {
			return nil
		}
		if _, err := expire(ctx, t.view, s, rows); err != nil && !errors.Is(err, seglog.ErrConflict) {
			return err
		}
	}
}

// expire appends tombstones for rows that are due, or for as many as fit into a batch.
func expire[V any](ctx context.Context, view *latest.View[V], s *latest.State[V], rows []*latest.Row[V]) (failed []*latest.Row[V], _ error) {
	records, keys := make([]seglog.Record, len(rows)), make([][]byte, len(rows))
	for i, r := range rows {
		records[i] = tombstone(r.Key)
		keys[i] = records[i].Key
	}
	for n := len(rows); ; n /= 2 {
		_, err := view.Write(ctx, records[:n], s.Unchanged(keys[:n]...))
		if n == 1 || !errors.As(err, new(*seglog.SizeError)) {
			return nil, err
		}
	}
}
