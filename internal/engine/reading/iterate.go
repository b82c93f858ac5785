package reading

import (
	"context"
	"fmt"
	"sync"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/record"
)

// IterOptions has the fields of seglog.IterOptions.
type IterOptions struct {
	Limit
	To                           int64
	Time                         TimeRange
	Follow, SkipDamaged, Control bool
	// CheckTombstones is for a reader that keeps what it gets. See tombstones.go.
	CheckTombstones bool
}

// Records is the iteration of seglog.Log.Records.
func (l *Reader) Records(ctx context.Context, from int64, opts IterOptions, yield func(record.Record, error) bool) {
	w := l.walk(ctx, from, opts)
	defer w.finish()
	it := l.Iterator(false)
	defer PutIterator(it)
	w.readAhead(ahead.Options{Decode: true})
	for more := true; more && w.next(); {
		v := l.View.Load()
		if r, first, end := w.decoded(v); r != nil {
			more = w.yieldDecoded(v, r, first, end, yield)
		} else {
			more = w.yieldRecords(it, yield) && w.yieldSingles(it, yield)
		}
	}
}

// Batches is the iteration of seglog.Log.Batches.
func (l *Reader) Batches(ctx context.Context, from int64, opts IterOptions, yield func(record.Batch, error) bool) {
	w := l.walk(ctx, from, opts)
	defer w.finish()
	w.whole = true
	w.readAhead(ahead.Options{})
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
		w.watch.yielded = w.watch.yielded || !w.batch.IsControl() && w.batch.Count() > 0
		if !yield(b, err) || err != nil {
			w.from = w.batch.NextOffset()
			return
		}
	}
}

// yieldSingles is the fast path of Records for batches of one record. It continues after the current batch
// while such batches are in the buffer, and reports whether the iteration continues.
func (w *walk) yieldSingles(it *record.Iterator, yield func(record.Record, error) bool) bool {
	if w.err != nil || w.phase != loaded || w.batch.Count() != 1 {
		return true
	}
	w.leaveBatch()
	v := w.log.View.Load()
	if !w.mayUseBuffer(v) {
		return true
	}
	for singles := []byte(nil); ; {
		if len(singles) == 0 {
			if singles = w.heldSingles(); len(singles) == 0 {
				break
			}
		}
		r, size := it.NextSingle(singles)
		// These checks also hide the CPU stall before r can be copied.
		if r == nil || r.Offset < w.from || w.log.stepView() != v || w.ctx.Err() != nil {
			break
		}
		w.scan.PassSingle(r.Offset, size)
		singles, w.from = singles[size:], r.Offset+1
		if w.outside(r.Timestamp) {
			continue
		}
		w.watch.yielded = true
		if !yield(*r, nil) {
			return false
		}
	}
	return true
}

// heldSingles verifies the next buffered batches of one record. The first call takes only a few, because many
// iterations end after one page.
func (w *walk) heldSingles() []byte {
	limit := w.heldLimit()
	if !w.hadSingles && limit-w.from > firstPage {
		limit = w.from + firstPage
	}
	w.hadSingles = true
	return w.scan.HeldSingles(limit)
}

// heldLimit returns the offset from which the walk has to decide about each batch.
func (w *walk) heldLimit() int64 {
	limit := min(w.to, w.limit())
	if w.opts.Time.Limited {
		return min(limit, w.matchesTo)
	}
	return limit
}

// firstPage is how many offsets an iteration reads ahead before it knows that the caller wants more.
const firstPage = 16

// yieldRecords yields the records of the current batch, or the walk's error. It reports whether to
// continue.
func (w *walk) yieldRecords(it *record.Iterator, yield func(record.Record, error) bool) bool {
	if w.err != nil {
		return yield(record.Record{}, w.err) && w.stepOver()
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
		if v := w.log.stepView(); v.Swaps != w.swaps && w.swappedOut(v) {
			w.from, w.phase = next, seeking
			return true
		}
		next = r.Offset + 1
		if r.Offset >= w.until {
			w.from = w.until
			return w.until < w.to // the limit lies within the batch, and may rise
		}
		// Advance before the yield, so that this work hides the CPU stall before r can be copied
		// again.
		ok = it.Next()
		if w.outside(r.Timestamp) {
			continue
		}
		w.watch.yielded = true
		if !yield(r, nil) {
			w.from = next
			return false
		}
	}
	if err == nil {
		err = it.Err()
	}
	if err == nil {
		return true
	}
	err = w.log.Log.Damaged(lookup.Damaged(w.scan.Segment(), w.position, b, err))
	return yield(record.Record{}, fmt.Errorf("records: %w", err)) && w.opts.SkipDamaged
}

var iterators = sync.Pool{New: func() any { return new(record.Iterator) }}

// Iterator returns a pooled iterator with the limits of this log, for PutIterator.
func (l *Reader) Iterator(keepBudget bool) *record.Iterator {
	it := iterators.Get().(*record.Iterator)
	it.SetOptions(l.decodeOptions(keepBudget))
	return it
}

// PutIterator returns an iterator to the pool.
func PutIterator(it *record.Iterator) {
	it.Release()
	iterators.Put(it)
}
