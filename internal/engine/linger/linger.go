// Package linger joins small appends into one batch, as Kafka's producer does. A batch is
// written when it is full, or when its records have waited long enough.
package linger

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/record"
)

// Log is the interface through which a Queue writes to the log.
type Log interface {
	// Settings is called once for each batch.
	Settings() (Settings, error)
	// Write appends the batch and sets its offsets. It is called with the queue's lock held, so it
	// must not call the user's code. Finish is called without the lock.
	// The result `written` is also true after an error that may have left the batch in the log.
	Write(b record.Batch, oldestTimestamp int64) (written bool, err error)
	// Retry calls write at once, and again whenever it has removed the cause of write's error.
	Retry(write func() (size int, err error)) error
	// Finish is called after a write. If the argument `sync` is set, it waits for the fsync if the
	// log's policy requires one.
	Finish(lastOffset int64, sync bool) error
}

// Settings say when a batch is written, and how it is encoded.
type Settings struct {
	Linger time.Duration
	Bytes  int
	Batch  record.BuilderOptions
}

// Batch is the result of writing one batch of joined records. Its fields are valid once Wait has
// returned nil.
type Batch struct {
	BaseOffset, Timestamp int64

	done chan struct{}
	err  error
}

// Wait blocks until the batch's write has ended, and returns its error. If ctx ends first, done is false.
func (b *Batch) Wait(ctx context.Context) (done bool, err error) {
	select {
	case <-b.done:
		return true, b.err
	case <-ctx.Done():
		return false, waiting.Err(ctx)
	}
}

// Queue holds the records that are waiting to be written. Set Log before the first use.
type Queue struct {
	Log Log

	open atomic.Pointer[Batch] // the batch that accepts new records, or nil; set under mu
	last atomic.Int64          // the offset after the last record written

	mu        sync.Mutex
	settings  Settings // the settings of the open batch
	builder   *record.Builder
	timer     *time.Timer    // nil if no timer is running
	timers    sync.WaitGroup // lets Close wait for the timer's callback
	lost      error          // why a batch was lost; kept until Flush returns it
	lostBatch *Batch
	closed    error
}

// builders pools the batch builders, so that thousands of idle logs do not each hold a buffer and a
// compressor.
var builders = sync.Pool{New: func() any { return new(record.Builder) }}

// Size returns an upper bound on the size of a batch that holds the records. It is faster but less
// tight than record.SizeUpperBound.
func Size(records []record.Record) int64 {
	const overhead = 36 // the maximum encoded size of a record's lengths, deltas and attributes
	size := int64(record.HeaderSize)
	for i := range records {
		r := &records[i]
		size += int64(len(r.Key)) + int64(len(r.Value)) + overhead
		for _, h := range r.Headers {
			size += int64(len(h.Key)) + int64(len(h.Value)) + overhead
		}
	}
	return size
}

// Add copies the records, which must be valid, into a single batch. It returns that batch and the
// index of the first added record within the batch. The argument `size` must be Size(records). A
// timestamp of 0 is replaced by the argument `now`. If Add returns an error, none of the records is
// appended.
func (q *Queue) Add(records []record.Record, size, now int64) (*Batch, int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.open.Load() != nil && size > int64(q.settings.Bytes-q.builder.RecordsSize()) {
		q.writeLocked()
	}
	if q.open.Load() == nil {
		if err := q.beginLocked(); err != nil {
			return nil, 0, err
		}
	}
	b, index := q.open.Load(), q.builder.Len()
	for _, r := range records {
		if r.Timestamp == 0 {
			r.Timestamp = now
		}
		if err := q.builder.Append(r); err != nil {
			q.endLocked(err)
			return nil, 0, err
		}
	}
	if size > int64(q.settings.Bytes) { // the batch has only these records, so their caller gets the error
		if q.writeLocked(); b.err != nil {
			if q.lostBatch == b {
				q.lost = nil
			}
			return nil, 0, b.err
		}
	}
	return b, index, nil
}

func (q *Queue) beginLocked() (err error) {
	if q.closed != nil {
		return q.closed
	}
	if q.lost != nil { // appending later records would hide the loss
		return fmt.Errorf("%w; call Flush to continue", q.lost)
	}
	q.settings, err = q.Log.Settings()
	if err != nil {
		return err
	}
	q.builder = builders.Get().(*record.Builder)
	q.builder.Reset(q.settings.Batch)
	q.open.Store(&Batch{done: make(chan struct{})})
	if q.timer == nil { // a timer already running for an earlier batch fires early enough for this batch
		q.timers.Add(1)
		q.timer = time.AfterFunc(q.settings.Linger, q.expire)
	}
	return nil
}

func (q *Queue) expire() {
	defer q.timers.Done()
	q.mu.Lock()
	q.timer = nil
	q.writeLocked()
	q.mu.Unlock()
	_ = q.sync() // a failed fsync fails the log, and every later call returns the error
}

func (q *Queue) sync() error {
	if end := q.last.Load(); end > 0 {
		return q.Log.Finish(end-1, true)
	}
	return nil
}

// writeLocked writes the open batch. It releases q.mu temporarily, so another batch may be open
// when it returns.
func (q *Queue) writeLocked() {
	b := q.open.Load()
	if b == nil {
		return
	}
	locked := true // the first attempt inherits the lock, and each attempt releases it
	last := int64(-1)
	err := q.Log.Retry(func() (size int, err error) {
		if !locked {
			q.mu.Lock()
		}
		locked = false
		defer q.mu.Unlock()
		if b != q.open.Load() { // another goroutine has ended the batch
			return 0, nil
		}
		if size, err = q.attemptLocked(b); err == nil {
			last = q.last.Load() - 1
		}
		return size, err
	})
	if last >= 0 {
		_ = q.Log.Finish(last, false) // see expire
	}
	q.mu.Lock()
	if err != nil && b == q.open.Load() {
		q.endLocked(err)
	}
}

// attemptLocked tries once to write the open batch b. It ends b unless another attempt is allowed.
func (q *Queue) attemptLocked(b *Batch) (size int, err error) {
	bytes, err := q.builder.Build()
	if err != nil {
		return 0, err
	}
	batch, err := record.Parse(bytes)
	if err != nil {
		return 0, err
	}
	written, err := q.Log.Write(batch, q.builder.MinTimestamp())
	if err == nil {
		b.BaseOffset = batch.BaseOffset()
		b.Timestamp = batch.MaxTimestamp()
		q.last.Store(batch.LastOffset() + 1)
	}
	if written {
		q.endLocked(err)
	}
	return len(bytes), err
}

func (q *Queue) endLocked(err error) {
	if err != nil {
		q.lost = fmt.Errorf("the last %d records of AppendLater were not written: %w", q.builder.Len(), err)
		q.lostBatch = q.open.Load()
	}
	builders.Put(q.builder)
	b := q.open.Swap(nil)
	q.builder, b.err = nil, err
	close(b.done)
}

// Push writes the pending records, so that they precede a later append. If the write fails, the error
// is saved and Flush returns it.
func (q *Queue) Push() {
	if q.open.Load() != nil {
		q.push()
	}
}

// push is separate so that Push is inlined.
func (q *Queue) push() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writeLocked()
}

// Drain writes the pending records. It returns an error if any records were lost since the last
// Flush.
func (q *Queue) Drain() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writeLocked()
	return q.lost
}

// Flush is like Drain, but also clears the error, so that Add accepts records again. It waits for an
// fsync if the log's policy requires one.
func (q *Queue) Flush() error {
	q.mu.Lock()
	q.writeLocked()
	err := cmp.Or(q.closed, q.lost)
	q.lost = nil
	q.mu.Unlock()
	return cmp.Or(err, q.sync())
}

// Close drains the queue for the last time. From then on, Add and Flush return the error `cause`.
func (q *Queue) Close(cause error) error {
	defer q.timers.Wait()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = cause
	if q.timer != nil && q.timer.Stop() {
		q.timers.Done()
	}
	q.writeLocked()
	return q.lost
}
