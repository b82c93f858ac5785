package seglog

import (
	"context"
	"iter"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/record"
)

// IterOptions are choices for Records, RecordsBackward, Batches and Cursor. nil means none.
type IterOptions struct {
	// Follow makes the iteration wait at the log end for new records, until the context ends. Without
	// Follow, the iteration stops at the offset that was the log end when the iteration began. The
	// end of a read-only log moves when Refresh is called.
	Follow bool
	// To ends the iteration before that offset. 0 means no such limit, so pass a computed offset
	// through [Before].
	To int64
	// Isolation says how far to read, and whether records of aborted transactions
	// are left out.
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
		To:    o.To, Follow: o.Follow, SkipDamaged: o.SkipDamaged, Control: o.Control,
	}
}

// Records yields records in offset order, starting at the offset `from`, which may be FromStart. It
// skips gaps and control records. A record is valid until the next step of the iteration; use
// Record.Clone to keep it. It reaches the high watermark even if that lies within a batch.
//
// An error ends the iteration, except damage with SkipDamaged:
//
//   - *OffsetError: `from` is outside the log, or retention has removed records that you had not read
//     yet. Starting exactly at the log end is valid.
//   - *CorruptionError: a batch is damaged.
//   - ErrTruncated: records that you have read were truncated away.
//   - ErrRemoteUnavailable: the store has not delivered offloaded records. Try again from that offset.
//   - ErrClosed, or the error of ctx.
//
// An iteration holds no lock between steps, so the loop body may take as long as it needs.
func (l *Log) Records(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.reader.Records(ctx, from, opts.forReader(), yield) }
}

// RecordsBackward yields the last ten records if you pass FromStart and nil, and break after ten.
//
// It yields the same records as [Log.Records], but newest first. So it begins at the end of the log, or
// below IterOptions.To, and `from` is where it stops. The caller owns the records; a [Cursor] copies none.
//
// With FromStart it ends at the log start, even if retention moves that meanwhile. With another `from`,
// records that retention has removed give an *OffsetError. A truncation below the offset at which it began
// gives ErrTruncated. Damage is reported in its place, after the newer records. IterOptions.Follow is an error.
//
// It reads in growing steps, so the last few records are cheap in a log of any size. Besides one batch, it
// holds at most 8 MiB of records, or one larger record. Small records share allocations of 2 KiB, so clone
// them if you keep a few of many.
func (l *Log) RecordsBackward(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) { l.reader.Backward(ctx, from, opts.forReader(), yield) }
}

// Batches yields the batches as they are stored, starting with the batch that contains the offset
// `from`. So the first batch may begin below `from`. Checksums are verified, and control batches are
// included. A batch is valid until the next step of the iteration. A batch that the high watermark
// divides is held back. In all other respects Batches is like Records. If Pack merges a batch that you
// have already read with later batches, you get a batch that contains only the later records.
func (l *Log) Batches(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) { l.reader.Batches(ctx, from, opts.forReader(), yield) }
}
