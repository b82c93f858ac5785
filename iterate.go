package seglog

import (
	"context"
	"fmt"
	"iter"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/record"
)

// IterOptions are choices for Records, RecordsBackward and Batches. nil means none.
type IterOptions struct {
	// Follow makes the iteration wait at the log end for new records, until the context ends. Without
	// Follow, the iteration stops at the offset that was the log end when the iteration began. The
	// end of a read-only log moves when Refresh is called.
	Follow bool
	// To ends the iteration before that offset. 0 means no such limit.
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

// Records yields records in offset order, starting at the offset `from`, which may be FromStart. It
// skips gaps and control records. A record is valid until the next step of the iteration; use
// Record.Clone to keep it.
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
	if opts == nil {
		opts = &IterOptions{}
	}
	return func(yield func(Record, error) bool) {
		w := l.walk(ctx, from, opts)
		defer walks.Put(w)
		w.yieldAll(yield)
	}
}

// yieldAll is the iteration of Records.
func (w *walk) yieldAll(yield func(Record, error) bool) {
	it := w.log.iterator(false)
	defer putIterator(it)
	for w.next() {
		if !w.yieldRecords(it, yield) || !w.yieldSingles(it, yield) {
			return
		}
	}
}

// yieldSingles is the fast path of Records for batches of one record. It continues after the current batch
// while such batches are in the buffer, and reports whether the iteration continues.
func (w *walk) yieldSingles(it *record.Iterator, yield func(Record, error) bool) bool {
	if w.err != nil || w.phase != loaded || w.batch.Count() != 1 {
		return true
	}
	w.leaveBatch()
	for singles := []byte(nil); ; {
		if len(singles) == 0 {
			if singles = w.heldSingles(); len(singles) == 0 {
				break
			}
		}
		r, size := it.NextSingle(singles)
		// These checks also hide the CPU stall before r can be copied.
		if r == nil || r.Offset < w.from || !w.mayUseBuffer(w.log.view.Load()) || w.ctx.Err() != nil {
			break
		}
		w.scan.PassSingle(r.Offset, size)
		singles, w.from = singles[size:], r.Offset+1
		if r.Offset%4 == 0 {
			w.scan.Ahead(0)
		}
		if !yield(*r, nil) {
			return false
		}
	}
	return true
}

// heldSingles verifies the next buffered batches of one record. The first call takes only a few, because many
// iterations end after one page.
func (w *walk) heldSingles() []byte {
	limit := min(w.to, w.limit())
	if !w.hadSingles && limit-w.from > firstPage {
		limit = w.from + firstPage
	}
	w.hadSingles = true
	return w.scan.HeldSingles(limit)
}

// firstPage is how many offsets an iteration reads ahead before it knows that the caller wants more.
const firstPage = 16

// yieldRecords yields the records of the current batch, or the walk's error. It reports whether to
// continue.
func (w *walk) yieldRecords(it *record.Iterator, yield func(Record, error) bool) bool {
	if w.err != nil {
		return yield(Record{}, w.err) && w.stepOver()
	}
	b := w.batch
	if b.IsControl() && !w.opts.Control {
		return true
	}
	err := it.Reset(b)
	if err == nil {
		err = lookup.Above(b, it, w.scan.Before())
	}
	next, last := w.from, b.LastOffset()
	for ok := err == nil && it.SkipTo(w.from); ok; {
		r := *it.Record()
		if r.Offset < next || r.Offset > last {
			if err = lookup.InOrder(b, r.Offset, next); err != nil {
				break
			}
		}
		next = r.Offset + 1
		if r.Offset >= w.to {
			return false
		}
		// Advance before the yield, so that this work hides the CPU stall before r can be copied
		// again.
		ok = it.Next()
		if r.Offset%4 == 0 {
			w.scan.Ahead(it.Position())
		}
		if !yield(r, nil) {
			return false
		}
	}
	if err == nil {
		err = it.Err()
	}
	if err == nil {
		return true
	}
	err = w.log.notifyDamaged(lookup.Damaged(w.scan.Segment(), w.position, b, err))
	return yield(Record{}, fmt.Errorf("records: %w", err)) && w.opts.SkipDamaged
}

// Batches yields the batches as they are stored, starting with the batch that contains the offset
// `from`. So the first batch may begin below `from`. Checksums are verified, and control batches are
// included. A batch is valid until the next step of the iteration. In all other respects Batches is
// like Records. If Pack merges a batch that you have already read with later batches, you get a batch
// that contains only the later records.
func (l *Log) Batches(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[record.Batch, error] {
	if opts == nil {
		opts = &IterOptions{}
	}
	return func(yield func(record.Batch, error) bool) {
		w := l.walk(ctx, from, opts)
		defer walks.Put(w)
		for first := true; w.next(); first = false {
			if w.err != nil {
				if !yield(record.Batch{}, w.err) || !w.stepOver() {
					return
				}
				continue
			}
			b, err := w.batch, error(nil)
			if !first && b.BaseOffset() < w.from && b.Magic() == record.MagicV2 {
				// Pack has merged b with batches that were already yielded.
				b, err = compaction.Slice(b, w.from, b.NextOffset())
			}
			if !yield(b, err) || err != nil {
				return
			}
		}
	}
}
