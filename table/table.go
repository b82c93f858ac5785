// Package table keeps the latest value of each key of a log in memory, and follows the log.
//
//		users, err := table.Open(ctx, log, table.JSON[User](), nil)
//		_, err = users.Put(ctx, "ann", User{Plan: "free"})
//		ann, found, err := users.Get("ann")
//
//	  - Read: [Table.Get], [Table.Lookup], [Table.Scan], [Table.List], [Table.Watch].
//	  - Write: [Table.Put] and [Table.Delete]. With [TTL], a key expires.
//	  - Write on a condition: [Table.Create], [Table.PutIf], [Table.DeleteIf], [Table.Update], and [Table.Change] for
//	    several keys.
//
// A table has the last committed record of each key, whichever program has written it. A record with a nil value
// deletes its key, and so does the retention that deletes its last record. A table never shows a part of a batch or of
// a transaction. Give the log the cleanup policy "compact", or it grows for ever.
//
// A table checks its position with [seglog.Log.CheckPosition]. After a truncation, a restore, an erasure or a missed
// tombstone it discards its contents and its snapshot, and reads the log again. Only then does a read wait.
package table

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/latest"
)

// Codec converts between values and the bytes of records. Decode may keep its argument, but must not change it.
type Codec[V any] struct {
	Encode func(V) ([]byte, error)
	Decode func([]byte) (V, error)
	// Concurrent says that Decode may be called from several goroutines at once. Open then decodes on all cores.
	Concurrent bool
}

// JSON returns the codec of encoding/json. It is Concurrent, which an UnmarshalJSON method of V must allow.
func JSON[V any]() Codec[V] {
	return Codec[V]{
		Encode: func(v V) ([]byte, error) { return json.Marshal(v) },
		Decode: func(data []byte) (v V, err error) {
			err = json.Unmarshal(data, &v)
			return v, err
		},
		Concurrent: true,
	}
}

// Options are choices for Open. nil means none.
type Options struct {
	// Snapshot is the path of a file outside the log's directory. Save and Close write the table to it, and Open then
	// reads only the later records. The table also keeps its values encoded for that. One table at a time may use
	// the file. An erased key stays in it until the table is open.
	Snapshot string
	// FS has that file. The default is seglog.OSFS().
	FS seglog.FS
	// Interval is how often the table refreshes a read-only log, and tries again after an error. The default is 100 ms.
	Interval time.Duration
	// Passive makes the table append no tombstones for the keys that have expired; it still hides them. Set it if the log
	// is a copy of another. It is implied for a read-only log, for one with seglog.Options.Replicated, and for a codec
	// without Encode. See Table.Expire.
	Passive bool
	// Logger is told why the table reads the log again, and why it cannot delete expired keys. By default nothing is logged.
	Logger *slog.Logger
}

// ErrClosed means that the table was closed.
var ErrClosed = latest.ErrClosed

// ErrReloaded ends a Scan if the table has discarded its contents meanwhile, as after an erasure. Scan again.
var ErrReloaded = errors.New("the table has read its log again")

// DecodeError describes a record whose value or time of expiry cannot be decoded. If it has a key, only the calls that
// need that key fail, until the key is put or deleted. Without a key it stops the table, until seglog.Log.Erase removes it.
//
//	type DecodeError struct {
//		Offset int64
//		Key    string
//		Err    error
//	}
type DecodeError = latest.DecodeError

// Entry is a key with its latest value. Callers share the value, so do not change what it points to.
type Entry[V any] struct {
	Key   string
	Value V
	// Offset is that of the record with the value. It is the key's version for PutIf and DeleteIf.
	Offset int64
	// Expires is when the key expires, or zero.
	Expires time.Time
	// Deleted is set only by Watch. Value and Offset are then zero.
	Deleted bool
}

func entryOf[V any](r *latest.Row[V]) (Entry[V], error) {
	if err := r.Err(); err != nil {
		return Entry[V]{Key: r.Key, Offset: r.Offset}, err
	}
	e := Entry[V]{Key: r.Key, Value: r.Value, Offset: r.Offset}
	if r.Due != 0 {
		e.Expires = time.UnixMilli(r.Due)
	}
	return e, nil
}

// isLive reports whether a key has a row that has not expired.
func isLive[V any](r *latest.Row[V]) bool { return r != nil && (r.Due == 0 || !r.IsDue()) }

// Table is the latest value of each key of a log. All methods may be called from any goroutine.
type Table[V any] struct {
	view     *latest.View[V]
	codec    Codec[V]
	saves    bool
	watching watching[V]
}

// Open reads the log, or the snapshot and the records after it, and returns when the table has caught up. The log may
// be read-only. Close the table before the log.
func Open[V any](ctx context.Context, log *seglog.Log, codec Codec[V], opts *Options) (_ *Table[V], err error) {
	opts = cmp.Or(opts, &Options{})
	switch {
	case log == nil:
		return nil, &seglog.OptionError{Field: "log", Value: "nil", Want: "an open log"}
	case codec.Decode == nil:
		return nil, &seglog.OptionError{Field: "Codec.Decode", Value: "nil", Want: "a function"}
	case opts.Interval < 0:
		return nil, &seglog.OptionError{Field: "Interval", Value: opts.Interval.String(), Want: "0 or above"}
	}
	t := &Table[V]{codec: codec, saves: opts.Snapshot != ""}
	o := latest.Options[V]{
		Name: "table", Decode: codec.Decode, Concurrent: codec.Concurrent, Hashed: true, Snapshot: opts.Snapshot, FS: cmp.Or(opts.FS, seglog.OSFS()),
		Interval: cmp.Or(opts.Interval, 100*time.Millisecond), OnChange: t.watching.note,
		Logger: cmp.Or(opts.Logger, slog.New(slog.DiscardHandler)).With("log", log.Dir()),
	}
	hasJobs := filepath.Base(log.Dir()) == erasure.JobsTopic+"-0" // their scheduler acts on their times
	if !opts.Passive && !hasJobs && codec.Encode != nil && !log.Hooks().Replicated() {
		o.OnDue, o.MaxDue = expire[V], expiredAtOnce
	}
	t.view, err = latest.Open(ctx, log, o)
	if err != nil {
		return nil, fmt.Errorf("open table: %w", err)
	}
	return t, nil
}

// Close saves the snapshot, if there is one, and ends the table. It does not close the log. A second call does nothing.
func (t *Table[V]) Close() error {
	defer t.watching.end()
	return t.view.Close()
}

// Save writes the snapshot, and replaces the earlier one atomically. The table continues meanwhile.
func (t *Table[V]) Save() error {
	if !t.saves {
		return &seglog.OptionError{Field: "Snapshot", Value: "empty", Want: "the path of a file"}
	}
	return t.view.Save()
}

// Get returns the value of a key. Like all reads, it returns an error while the table cannot follow the log.
func (t *Table[V]) Get(key string) (value V, found bool, err error) {
	r, err := t.view.Get(context.Background(), key)
	if !isLive(r) {
		return value, false, err
	}
	if err := r.Err(); err != nil {
		return value, false, err
	}
	return r.Value, true, nil
}

// Lookup is like Get, but returns the whole entry. If the table is reading its log again, ctx ends the wait.
func (t *Table[V]) Lookup(ctx context.Context, key string) (_ Entry[V], found bool, _ error) {
	r, err := t.view.Get(ctx, key)
	if !isLive(r) {
		return Entry[V]{}, false, err
	}
	e, err := entryOf(r)
	return e, err == nil, err
}

// Range selects keys, which are compared by their bytes. The zero value selects all, in ascending order.
type Range struct {
	// Prefix, From and To each limit the keys, unless they are empty. The range includes From, and excludes To.
	Prefix, From, To string
	// Reverse begins with the highest key of the range.
	Reverse bool
}

// bounds returns the range without its prefix. An empty `to` means no limit.
func (r Range) bounds() (from, to string) {
	from, to = max(r.From, r.Prefix), r.To
	for i := len(r.Prefix) - 1; i >= 0; i-- {
		if last := r.Prefix[i]; last < 0xff {
			after := r.Prefix[:i] + string([]byte{last + 1})
			return from, min(after, cmp.Or(to, after))
		}
	}
	return from, to
}

// Scan yields the entries of a range, as the table has them when the loop begins. It delays no other call, so the loop may
// take long, and may write to the table.
//
// The loop continues after a *DecodeError, whose entry has the key and the offset. Any other error ends it.
func (t *Table[V]) Scan(ctx context.Context, r Range) iter.Seq2[Entry[V], error] {
	return func(yield func(Entry[V], error) bool) {
		s, err := t.view.State(ctx)
		if err != nil {
			yield(Entry[V]{}, err)
			return
		}
		from, to := r.bounds()
		now, done := time.Now(), ctx.Done()
		visit := func(row *latest.Row[V]) bool {
			switch {
			case s.Void():
				yield(Entry[V]{}, ErrReloaded)
				return false
			case done != nil && ctx.Err() != nil:
				yield(Entry[V]{}, ctx.Err())
				return false
			case r.Reverse && row.Key < from, !r.Reverse && to != "" && row.Key >= to:
				return false
			}
			return row.Due != 0 && row.IsDueAt(now) || yield(entryOf(row))
		}
		if r.Reverse {
			s.Below(to, visit)
		} else {
			s.From(from, visit)
		}
	}
}

// List returns the entries whose keys begin with prefix, in the order of their bytes. If some cannot be decoded, it
// returns the others, and the first *DecodeError.
func (t *Table[V]) List(prefix string) (entries []Entry[V], first error) {
	for e, err := range t.Scan(context.Background(), Range{Prefix: prefix}) {
		switch {
		case err == nil:
			entries = append(entries, e)
		case err == ErrReloaded:
			return t.List(prefix)
		default:
			first = cmp.Or(first, err)
		}
	}
	return entries, first
}

// CatchUp waits until the table reflects all that was committed, deleted or erased before the call.
func (t *Table[V]) CatchUp(ctx context.Context) error {
	_, err := t.view.CatchUp(ctx)
	return err
}

// WaitFor is like CatchUp, but also waits until the table has passed an offset, such as that of a write by another
// process. If that record is in a transaction, it waits for the end of the transaction.
func (t *Table[V]) WaitFor(ctx context.Context, offset int64) error {
	return t.view.WaitFor(ctx, offset)
}
