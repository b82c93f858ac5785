package reading

import (
	"sort"

	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/record"
)

// A long iteration gets its batches from workers, which have decoded them too; see package ahead. The walk still loads
// and checks a batch as always. This file takes the decoded records in place of decoding them, and goes on with the
// following batches for as long as the walk would have nothing to decide about them.

// readAhead lets the walk use workers once it has read much.
func (w *walk) readAhead(opts ahead.Options) {
	opts.MaxDecompressed = w.log.Log.MaxDecompressed()
	w.scan.Ahead().Begin(opts)
}

// decoded returns the range that has the records of the current batch, if the caller wants them all, and otherwise nil. It may
// take the batches [first, end) of that range while the log has the view v.
func (w *walk) decoded(v *View) (r *ahead.Range, first, end int) {
	if w.err != nil {
		return nil, 0, 0
	}
	r, first, most := w.scan.Ahead().Decoded()
	if r == nil || r.Batches[first].First < w.from || r.Batches[first].Last >= w.until || w.batch.IsControl() && !w.opts.Control {
		return nil, 0, 0
	}
	end = first + 1
	if w.mayUseBuffer(v) {
		for limit := w.heldLimit(); end < most && r.Batches[end].Plain && r.Batches[end].Last < limit; {
			end++
		}
	}
	return r, first, end
}

// passDecoded moves past the batches [first, end) of r.
func (w *walk) passDecoded(r *ahead.Range, first, end int) {
	w.scan.Ahead().Pass(r, first, end)
	w.from, w.phase = r.Batches[end-1].Last+1, positioned
}

// yieldDecoded is like yieldRecords, for a result of `decoded`.
func (w *walk) yieldDecoded(v *View, r *ahead.Range, first, end int, yield func(record.Record, error) bool) bool {
	records := r.RecordsOf(first, end)
	batch, last := first, r.Batches[first].Last
	for i := range records {
		rec, now := &records[i], w.log.stepView()
		if rec.Offset > last {
			if now != v || w.ctx.Err() != nil {
				end = batch + 1
				break
			}
			for rec.Offset > last {
				batch++
				last = r.Batches[batch].Last
			}
		} else if now.Swaps != w.swaps && w.swappedOut(now) {
			w.phase = seeking
			return true
		}
		w.from = rec.Offset + 1
		if w.outside(rec.Timestamp) {
			continue
		}
		w.watch.yielded = true
		if !yield(*rec, nil) {
			return false
		}
	}
	w.passDecoded(r, first, end)
	return true
}

// takeDecoded makes a run of the current batch and the following ones, and reports whether they were decoded.
func (c *Cursor) takeDecoded() bool {
	r, first, end := c.walk.decoded(c.view)
	if r == nil {
		return false
	}
	c.records = c.opts.Time.filter(r.RecordsOf(first, end))
	c.walk.passDecoded(r, first, end)
	return true
}

// takeDecodedBelow makes a run of the batches below the window, and reports whether there was such a range.
func (c *Cursor) takeDecodedBelow(floor int64) bool {
	r := c.rangeBelow()
	if r == nil {
		return false
	}
	records := r.RecordsOf(0, len(r.Batches))
	records = records[sort.Search(len(records), func(i int) bool { return records[i].Offset >= floor }):]
	c.records = c.opts.Time.filter(records)
	c.cloned = c.clones && len(c.records) > 0
	c.window.to, c.window.position = max(floor, r.Batches[0].First), r.Position
	c.window.passed += r.End() - r.Position
	c.walk.scan.FastPaths().ReadAheadBelow(c.window.passed)
	return true
}

// rangeBelow leaves all errors to the walk.
func (c *Cursor) rangeBelow() *ahead.Range {
	scan, w := &c.walk.scan, &c.window
	if w.position == 0 || !scan.Ahead().Due() {
		return nil
	}
	s := scan.Segment()
	if s.Base() != w.base || !c.view.Set.Has(s) || c.ctx.Err() != nil || c.log.Log.Acquire(s, true) != nil {
		return nil
	}
	defer s.Release()
	if c.log.View.Load() != c.view || c.log.Log.Limit(c.opts.Limit) < w.to {
		return nil
	}
	return scan.Ahead().Below(w.position, w.to)
}
