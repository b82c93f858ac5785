package reading

import (
	"context"

	"github.com/seglog/seglog/internal/base/fault"
)

// This file tells a reader that compaction has removed a tombstone ahead of it.

// tombstoneWatch is what an iteration or a cursor needs for that.
type tombstoneWatch struct {
	yielded bool  // the reader has got a record
	from    int64 // it has yet to get the tombstones from this offset on

	// A reader that began in the view with this generation has no value that a tombstone below `harmless` deletes.
	generation, harmless int64

	intact intactRange // the last one that was found to have no gap
}

// intactRange is what the result of a search for gaps depends on.
type intactRange struct{ expired, swaps, to int64 }

// readsIn precedes a read in a view. The view of the first record that the reader gets decides which tombstones it needs.
func (t *tombstoneWatch) readsIn(v *View) {
	if !t.yielded {
		t.generation, t.harmless = v.Generation, v.Harmless
	}
}

// check returns View.Missed if a reader that ends at the offset `to` may lack a tombstone. Call it after a
// read: a view shows an expiry before it has the segment without that tombstone. The caller holds no segment.
func (t *tombstoneWatch) check(ctx context.Context, l *Reader, to int64) error {
	if !t.yielded {
		return nil
	}
	v := l.View.Load()
	if v.Generation != t.generation {
		t.generation, t.harmless = v.Generation, min(t.harmless, v.Harmless, v.TruncatedSince(t.generation))
	}
	from := max(t.from, t.harmless)
	if from >= min(v.Expired, to) {
		return nil
	}
	if v.Expired <= to {
		return v.Missed
	}
	// The log records only the highest tombstone that has expired. A lower one would have left a gap.
	if now := (intactRange{v.Expired, v.Swaps, to}); now != t.intact {
		n, err := l.Count(ctx, from, IterOptions{Limit: Limit{Isolation: LogEnd}, To: to, Control: true})
		if err != nil && !skippable(err) {
			return err
		}
		if n < to-from {
			return v.Missed
		}
		t.intact = now
	}
	return nil
}

// checkTombstones follows each read that may have reached other files than the last one, and each skip. `err` is the
// result of that read.
func (w *walk) checkTombstones(err error) error {
	if !w.opts.CheckTombstones || w.backward || err != nil && !isEnd(err) && !skippable(err) {
		return err
	}
	if missed := w.watch.check(w.ctx, w.log, w.to); missed != nil {
		w.phase = seeking
		return missed
	}
	return err
}

// CheckLastOfKey returns View.Missed if a search by key may lack a tombstone. The search has begun in the
// view `began`, and has ended at the offset `to`. The last record that it has yielded is a value at the offset `last`.
func (l *Reader) CheckLastOfKey(ctx context.Context, began *View, last, to int64) error {
	var t tombstoneWatch
	t.readsIn(began)
	t.yielded, t.from = true, max(last+1, l.logStart())
	missed := t.check(ctx, l, to)
	if fault.IsMissed(missed) {
		if _, _, err := l.Get(last, nil, false); err == nil { // compaction removes a value before its tombstone
			return nil
		}
	}
	return missed
}
