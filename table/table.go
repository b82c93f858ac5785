// Package table keeps the latest value of each key of a log in memory, and follows the log.
//
//	users, err := table.Open(ctx, log, table.JSON[User](), nil)
//	_, err = users.Put(ctx, "ann", User{Plan: "free"})
//	ann, found, err := users.Get("ann")
//
// A table sees only committed records, whoever has written them. A record with a nil value deletes its key. Give the
// log the cleanup policy "compact": otherwise it grows for ever, or retention removes keys that a later table lacks.
//
// A table checks its position with [seglog.Log.CheckPosition]. After a truncation, a restore, an erasure or a missed
// tombstone it discards its contents and its snapshot, and reads the log again. Calls wait until that is done.
package table

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/huandu/skiplist"

	"github.com/seglog/seglog"
)

// Codec converts between values and the bytes of records. Decode may keep its argument, but must not change it.
type Codec[V any] struct {
	Encode func(V) ([]byte, error)
	Decode func([]byte) (V, error)
}

// JSON returns the codec of encoding/json.
func JSON[V any]() Codec[V] {
	return Codec[V]{
		Encode: func(v V) ([]byte, error) { return json.Marshal(v) },
		Decode: func(data []byte) (v V, err error) {
			err = json.Unmarshal(data, &v)
			return v, err
		},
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
	// Interval is how often an idle table looks for an erasure, and refreshes a read-only log. The default is 100 ms.
	Interval time.Duration
	// Logger is told why the table reads the log again. By default nothing is logged.
	Logger *slog.Logger
}

// ErrClosed means that the table was closed.
var ErrClosed = errors.New("table is closed")

// DecodeError describes a record that cannot be decoded. If it has a key, only the calls that need that key fail, until
// the key is put or deleted. Without a key it stops the table, until seglog.Log.Erase removes it.
type DecodeError struct {
	Offset int64
	Key    string
	Err    error
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("decode the record at offset %d: %v", e.Offset, e.Err)
}

// Unwrap returns the error of the codec.
func (e *DecodeError) Unwrap() error { return e.Err }

// Entry is a key with its latest value. Callers share the value, so do not change what it points to.
type Entry[V any] struct {
	Key   string
	Value V
	// Offset is that of the record with the value.
	Offset int64
	// Deleted is set only by Watch. Value and Offset are then zero.
	Deleted bool
}

// Table is the latest value of each key of a log. All methods may be called from any goroutine.
type Table[V any] struct {
	log      *seglog.Log
	codec    Codec[V]
	opts     Options
	readOnly bool
	wake     chan struct{} // starts a round of follow.go
	stop     context.CancelFunc
	stopped  chan struct{}
	saving   sync.Mutex // is held while the snapshot changes, and is taken before mu

	mu sync.RWMutex
	// Unless the table is complete, only the goroutine that follows the log uses its contents, without the lock.
	complete bool
	rows     map[string]row[V]
	order    *skiplist.SkipList // of the keys; nil until the first List
	position int64
	revision string

	begun, ended int64 // count the rounds
	reached      int64 // the last stable offset at the start of the last round
	err          error // of the last round
	progress     chan struct{}
	watchers     map[*watcher]bool
}

type row[V any] struct {
	value  V
	offset int64
	more   *more // nil unless there is a snapshot or an error
}

type more struct {
	encoded []byte
	err     error
}

func (r *row[V]) entry(key string) (Entry[V], error) {
	if r.more != nil && r.more.err != nil {
		return Entry[V]{Key: key, Offset: r.offset}, &DecodeError{r.offset, key, r.more.err}
	}
	return Entry[V]{Key: key, Value: r.value, Offset: r.offset}, nil
}

// Open reads the log, or the snapshot and the records after it, and returns when the table has caught up. The log may
// be read-only. Close the table before the log.
func Open[V any](ctx context.Context, log *seglog.Log, codec Codec[V], opts *Options) (*Table[V], error) {
	t := &Table[V]{
		log: log, codec: codec, opts: *cmp.Or(opts, &Options{}), wake: make(chan struct{}, 1), stopped: make(chan struct{}),
		rows: map[string]row[V]{}, position: seglog.FromStart, progress: make(chan struct{}), watchers: map[*watcher]bool{},
	}
	switch {
	case log == nil:
		return nil, &seglog.OptionError{Field: "log", Value: "nil", Want: "an open log"}
	case codec.Decode == nil:
		return nil, &seglog.OptionError{Field: "Codec.Decode", Value: "nil", Want: "a function"}
	case t.opts.Interval < 0:
		return nil, &seglog.OptionError{Field: "Interval", Value: t.opts.Interval.String(), Want: "0 or above"}
	}
	t.opts.FS = cmp.Or(t.opts.FS, seglog.OSFS())
	t.opts.Interval = cmp.Or(t.opts.Interval, 100*time.Millisecond)
	t.opts.Logger = cmp.Or(t.opts.Logger, slog.New(slog.DiscardHandler)).With("log", log.Dir())
	t.readOnly = !errors.Is(log.Refresh(), seglog.ErrOption)
	if err := t.load(ctx); err != nil {
		return nil, fmt.Errorf("open table: %w", err)
	}
	var life context.Context
	life, t.stop = context.WithCancel(context.WithoutCancel(ctx))
	go t.follow(life)
	if err := t.CatchUp(ctx); err != nil {
		t.stop()
		<-t.stopped
		return nil, fmt.Errorf("open table: %w", err)
	}
	return t, nil
}

// Close saves the snapshot, if there is one, and ends the table. It does not close the log. A second call does nothing.
func (t *Table[V]) Close() error {
	t.stop()
	<-t.stopped
	err := t.save()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.complete, t.rows, t.order = false, nil, nil
	return err
}

// Get returns the value of a key. Like List, it returns an error while the table cannot follow the log.
func (t *Table[V]) Get(key string) (value V, found bool, err error) {
	if err := t.readLock(context.Background(), nil); err != nil {
		return value, false, err
	}
	r, found := t.rows[key]
	t.mu.RUnlock()
	e, err := r.entry(key)
	return e.Value, found && err == nil, err
}

// List returns the entries whose keys begin with prefix, in the order of their bytes. The first call sorts all keys.
func (t *Table[V]) List(prefix string) (entries []Entry[V], err error) {
	for {
		if err := t.readLock(context.Background(), nil); err != nil {
			return nil, err
		}
		if t.order != nil {
			break
		}
		t.mu.RUnlock()
		t.sortKeys()
	}
	defer t.mu.RUnlock()
	for at := t.order.Find(prefix); at != nil; at = at.Next() {
		key, _ := at.Key().(string)
		if !strings.HasPrefix(key, prefix) {
			break
		}
		r := t.rows[key]
		e, err := r.entry(key)
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func (t *Table[V]) sortKeys() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.complete && t.order == nil {
		t.order = skiplist.New(skiplist.GreaterThanFunc(func(a, b any) int {
			x, _ := a.(string)
			y, _ := b.(string)
			return strings.Compare(x, y)
		}))
		for key := range t.rows {
			t.order.Set(key, nil)
		}
	}
}

// Put appends a value, and returns its offset once the table has it. So it waits for a transaction that was open
// before. If only that wait fails, the error matches seglog.ErrUnconfirmed.
func (t *Table[V]) Put(ctx context.Context, key string, value V) (offset int64, err error) {
	if t.codec.Encode == nil {
		return -1, &seglog.OptionError{Field: "Codec.Encode", Value: "nil", Want: "a function"}
	}
	data, err := t.codec.Encode(value)
	if err != nil {
		return -1, fmt.Errorf("encode the value: %w", err)
	}
	if data == nil { // that would delete the key
		data = []byte{}
	}
	return t.write(ctx, key, data)
}

// Delete is like Put, but appends a tombstone.
func (t *Table[V]) Delete(ctx context.Context, key string) (offset int64, err error) {
	return t.write(ctx, key, nil)
}

func (t *Table[V]) write(ctx context.Context, key string, value []byte) (int64, error) {
	select {
	case <-t.stopped:
		return -1, ErrClosed
	default:
	}
	at, err := t.log.AppendContext(ctx, []seglog.Record{{Key: append([]byte{}, key...), Value: value}}, nil)
	if err != nil {
		return -1, err
	}
	if err := t.WaitFor(ctx, at.LastOffset); err != nil {
		return at.LastOffset, fmt.Errorf("%w: it has offset %d: %w", seglog.ErrUnconfirmed, at.LastOffset, err)
	}
	return at.LastOffset, nil
}

// CatchUp waits until the table reflects all that was committed or erased before the call. It does not wait for the
// records behind an open transaction.
func (t *Table[V]) CatchUp(ctx context.Context) error { return t.WaitFor(ctx, -1) }

// WaitFor is like CatchUp, but also waits until the table has passed an offset, such as that of a write by another
// process or in a transaction.
func (t *Table[V]) WaitFor(ctx context.Context, offset int64) error {
	t.mu.RLock()
	earlier := t.begun
	t.mu.RUnlock()
	signal(t.wake)
	err := t.readLock(ctx, func() bool { return t.ended > earlier && (t.reached > offset || t.err != nil) })
	if err == nil {
		t.mu.RUnlock()
	}
	return err
}

// readLock waits until the table is complete and `done`, if not nil, is true. It holds the lock unless it fails.
func (t *Table[V]) readLock(ctx context.Context, done func() bool) error {
	for {
		t.mu.RLock()
		err, progress := t.err, t.progress
		settled := done == nil || done()
		if settled && err == nil && t.complete {
			return nil
		}
		t.mu.RUnlock()
		if err != nil && (settled || errors.Is(err, ErrClosed)) {
			return err
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
