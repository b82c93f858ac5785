package seglog

import (
	"context"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/record"
)

// This file has iterations and cursors.

// IterOptions are choices for Records, RecordsBackward, Batches and Cursor. nil means none.
type IterOptions struct {
	// Follow makes the iteration wait at the log end for new records, until the context ends. Without
	// Follow, the iteration stops at the offset that was the log end when the iteration began. The
	// end of a read-only log moves when Refresh is called.
	Follow bool
	// To ends the iteration before that offset. 0 means no such limit, so pass a computed offset
	// through [Before].
	To int64
	// Since and Until, unless zero, leave out the records with a timestamp before Since, and those at or after Until.
	// Like a timestamp, each is rounded down to a millisecond, as by UnixMilli.
	//
	// Records come in the order of their offsets, even if their timestamps have none. So with Follow the iteration
	// does not end at Until, because a late record may still come. A record without a timestamp counts as one of 1969.
	//
	// The log reads little besides the matching records. It first scans a part whose timestamps it does not know,
	// such as a segment of an earlier release. Batches skips the same parts, but may yield batches without a match.
	Since, Until time.Time
	// Isolation says how far to read, and whether records of aborted transactions
	// are left out. Default: ReadCommitted.
	Isolation Isolation
	// Durable stops at the durable offset, so no crash can lose what you have read. It has no
	// effect on a read-only log.
	Durable bool
	// SkipDamaged yields a *CorruptionError for a damaged batch, and then continues. A ReadCommitted
	// iteration still ends if the damage may hide the outcome of a transaction.
	SkipDamaged bool
	// Control includes control records (transaction markers).
	Control bool
}

func (o *IterOptions) forReader() reading.IterOptions {
	if o == nil {
		return reading.IterOptions{}
	}
	return reading.IterOptions{
		Limit: reading.Limit{Isolation: reading.Isolation(o.Isolation), Durable: o.Durable},
		To:    o.To, Follow: o.Follow, SkipDamaged: o.SkipDamaged, Control: o.Control, Time: o.timeRange(),
	}
}

// checked is forReader for a caller that may keep the records.
func (o *IterOptions) checked() reading.IterOptions {
	opts := o.forReader()
	opts.CheckTombstones = true
	return opts
}

func (o *IterOptions) timeRange() reading.TimeRange {
	if o.Since.IsZero() && o.Until.IsZero() {
		return reading.TimeRange{}
	}
	r := reading.TimeRange{Limited: true, Oldest: math.MinInt64, Newest: math.MaxInt64}
	if !o.Since.IsZero() {
		r.Oldest = bound.Timestamp(o.Since)
	}
	if !o.Until.IsZero() {
		until := bound.Timestamp(o.Until)
		r.Newest, r.Reversed = until-1, until < r.Oldest
	}
	return r
}

// Records yields records in offset order, starting at the offset `from`, which may be FromStart. It
// skips gaps and control records. By default it also skips aborted records, and ends where the oldest open
// transaction begins; see IterOptions.Isolation. A record is valid until the next step of the iteration;
// use Record.Clone to keep it. It reaches the high watermark even if that lies within a batch.
//
// An error ends the iteration, except damage with SkipDamaged:
//
//   - *OffsetError: `from` is outside the log, or retention has removed records that you had not read
//     yet. Starting exactly at the log end is valid.
//   - *CorruptionError: a batch is damaged.
//   - ErrTruncated: records that you have read were truncated away.
//   - ErrTombstoneExpired: compaction has removed a tombstone ahead of the iteration, which may have deleted a record
//     that it has yielded. If you keep the records, discard them and read again. Otherwise go on after the last one.
//   - *HangingTransactionError: a transaction that nothing will end hides the next records.
//   - ErrRemoteUnavailable: the store has not delivered offloaded records. Try again from that offset.
//   - ErrClosed, or the error of ctx.
//
// An iteration holds no lock between steps, so the loop body may take as long as it needs. A long one reads ahead on other
// cores. The process has one limit for that, which follows GOMAXPROCS, and a loop that ends or pauses leaves no goroutine.
func (l *Log) Records(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.reader.Records(ctx, from, opts.checked(), yield) }
}

// RecordsBackward yields the last ten records if you pass FromStart and nil, and break after ten.
//
// It yields the same records as [Log.Records], but newest first. So it begins at the end of the log, or
// below IterOptions.To, and `from` is where it stops. The caller owns the records; a [Cursor] copies none.
//
// With FromStart it ends at the log start, even if retention moves that meanwhile. With another `from`,
// records that retention has removed give an *OffsetError. A truncation below the offset at which it began
// gives ErrTruncated. Damage is reported in its place, after the newer records. IterOptions.Follow is an error. So is a
// hanging transaction that hides the newest records; see [HangingTransactionError].
//
// It reads in growing steps, so the last few records are cheap in a log of any size. Besides one batch, it
// holds at most 8 MiB of records, or one larger record, and what a long pass reads ahead. Small records share
// allocations of 2 KiB, so clone them if you keep a few of many.
func (l *Log) RecordsBackward(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.reader.Backward(ctx, from, opts.forReader(), yield) }
}

// Batches yields the batches as they are stored, starting with the batch that contains the offset
// `from`. So the first batch may begin below `from`. Checksums are verified, and control batches are
// included. A batch is valid until the next step of the iteration. A batch that the high watermark
// divides is held back. In all other respects Batches is like Records. If Pack merges a batch that you
// have already read with later batches, you get a batch that contains only the later records.
func (l *Log) Batches(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) { l.reader.Batches(ctx, from, opts.checked(), yield) }
}

// UncheckedRecords is Records without ErrTombstoneExpired, for a caller that needs no tombstones or checks its position
// itself.
func (l logHooks) UncheckedRecords(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.reader.Records(ctx, from, opts.forReader(), yield) }
}

// UncheckedBatches is the same for Batches.
func (l logHooks) UncheckedBatches(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) { l.reader.Batches(ctx, from, opts.forReader(), yield) }
}

// Cursor steps through the records that [Log.Records] would yield, in both directions. One goroutine at a time may
// use it.
//
//	c := log.Cursor(nil)
//	defer c.Close()
//	for ok := c.Seek(ctx, 100); ok; ok = c.Next(ctx) {
//		use(c.Record())
//	}
//	err := c.Err()
//
// Each seek and step reports whether the cursor is at a record. If it is not, and Err is nil, the cursor has passed the
// first or the last record, and a step in the other direction returns that one again.
//
// A cursor is no snapshot. At the end, Next returns false, and continues later with the records that have become
// readable. With IterOptions.Follow, Next, Seek and First wait for a record instead, unless they have reached
// IterOptions.To. Steps backwards wait only for the remote store.
//
// A cursor holds no lock and no file, so it delays neither retention, compaction, a truncation nor [Log.Close]. Its next
// step sees what they have done. A step that fails does not move the cursor, so you can repeat it. After a seek that
// fails, the next step begins at the offset of that seek. Err has the cause:
//
//   - *OffsetError: the offset of a seek is outside the log, or the log start has moved past the cursor. If the start
//     has moved less far, Prev ends there.
//   - ErrTruncated: the log was truncated below an offset that the cursor has reached since its last seek. Each step
//     fails until the next seek.
//   - ErrTombstoneExpired: compaction has removed a tombstone ahead of the cursor, which may have deleted a record that
//     the cursor has returned since its last seek. Each step forwards fails until the next seek. A truncation into
//     compacted records ahead of the cursor has the same effect, and its error matches ErrTruncated.
//   - *CorruptionError: a batch is damaged. With IterOptions.SkipDamaged, the next step continues beyond it.
//   - A *HangingTransactionError, ErrRemoteUnavailable, ErrClosed, an *OptionError, or the error of ctx.
//
// Once its buffers have grown, a cursor allocates only to open a segment, to wait, to read offloaded records, and
// for a batch that decompresses to more than 4 MiB. It reads ahead up to 256 KiB, or up to 8 MiB if records are large
// or offloaded, and at least one batch. A long pass reads further ahead, as Records does.
type Cursor struct {
	c   *reading.Cursor // nil after Close
	err error           // the result of Err after Close
}

// Cursor returns a cursor that has no position yet: its first Next is First, and its first Prev is Last.
func (l *Log) Cursor(opts *IterOptions) *Cursor { return &Cursor{c: l.reader.Cursor(opts.checked())} }

// Seek moves to the first record at or above offset, which may be FromStart or the log end. If there is none, the next
// step begins at offset.
func (c *Cursor) Seek(ctx context.Context, offset int64) bool {
	return c.usable() && c.c.Seek(ctx, offset)
}

// SeekBefore moves to the last record below offset. Any offset above the readable records means the last of them.
// One below the log start is an *OffsetError.
func (c *Cursor) SeekBefore(ctx context.Context, offset int64) bool {
	return c.usable() && c.c.SeekBefore(ctx, offset)
}

// First moves to the oldest record.
func (c *Cursor) First(ctx context.Context) bool { return c.Seek(ctx, FromStart) }

// Last moves to the newest readable record.
func (c *Cursor) Last(ctx context.Context) bool { return c.SeekBefore(ctx, math.MaxInt64) }

// Next moves to the next newer record.
func (c *Cursor) Next(ctx context.Context) bool { return c.usable() && c.c.Next(ctx) }

// Prev moves to the next older record.
func (c *Cursor) Prev(ctx context.Context) bool { return c.usable() && c.c.Prev(ctx) }

// Record returns the record that the cursor is at, or else the zero Record. Its key, value and headers are valid until
// the next seek, step or Close, and must not be changed. Use Record.Clone to keep them.
func (c *Cursor) Record() Record {
	return *c.c.Record()
}

// Err returns the error of the last seek or step, or nil.
func (c *Cursor) Err() error {
	if c.c == nil {
		return c.err
	}
	if err := c.c.Err(); err != nil {
		return fmt.Errorf("cursor: %w", err)
	}
	return nil
}

// Close lets other cursors reuse the buffers of this one, and returns nil. Later steps fail with ErrClosed. To end a
// step that waits, cancel its context.
func (c *Cursor) Close() error {
	if c.c != nil {
		c.err = c.Err()
		c.c.Release()
		c.c = nil
	}
	return nil
}

func (c *Cursor) usable() bool {
	if c.c == nil {
		c.err = errCursorClosed
	}
	return c.c != nil
}

var errCursorClosed = fmt.Errorf("step after Cursor.Close: %w", ErrClosed)
