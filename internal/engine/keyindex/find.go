package keyindex

import (
	"context"
	"math"
	"slices"
	"sort"
)

// Query asks for the offsets of a key in [From, To).
type Query struct {
	Key         []byte
	From, To    int64
	NewestFirst bool
	// Enough, if > 0, allows a NewestFirst search to stop once it has found that many offsets.
	Enough int
}

// Find returns the first few offsets that may match q, in the order that q requests, and narrows q to the range
// that remains. The result is empty when there are no more. It uses the memory of buf.
func (x *Index) Find(ctx context.Context, q *Query, buf []int64) ([]int64, error) {
	var unreadable []*run
	for {
		if len(unreadable) > 0 || !x.shareIfCurrent(q.To) {
			if err := x.updateAndShare(ctx, unreadable); err != nil {
				return nil, err
			}
		}
		offsets, bad, err := x.search(q, buf[:0])
		x.mu.RUnlock()
		rebuilt := func(r *run) bool { return r.From == bad.From }
		if err == nil || slices.ContainsFunc(unreadable, rebuilt) {
			return offsets, err
		}
		unreadable = append(unreadable, bad)
	}
}

// shareIfCurrent takes x.mu shared if the offsets below `to` can be searched without an update.
func (x *Index) shareIfCurrent(to int64) bool {
	if !x.mu.TryRLock() {
		return false
	}
	if to <= x.covered && x.log.Unchanged() && x.openTable().linked() {
		return true
	}
	x.mu.RUnlock()
	return false
}

// updateAndShare rebuilds the given runs, brings the index up to date, and takes x.mu shared.
func (x *Index) updateAndShare(ctx context.Context, rebuild []*run) error {
	if err := x.lock(ctx); err != nil {
		return err
	}
	if len(rebuild) > 0 {
		x.drop(func(r *run) bool { return slices.Contains(rebuild, r) })
	}
	if _, err := x.update(ctx, math.MaxInt); err != nil {
		x.unlock()
		return err
	}
	x.openTable().link()
	x.mu.Unlock()
	x.mu.RLock() // x.turn keeps other updates out in between
	<-x.turn
	return nil
}

// openTable returns the table of the open run, or nil.
func (x *Index) openTable() *table {
	if len(x.runs) == 0 {
		return nil
	}
	return x.runs[len(x.runs)-1].open
}

// search returns the matching offsets from the first run that has a match. On an error it returns the
// run that could not be read.
func (x *Index) search(q *Query, buf []int64) ([]int64, *run, error) {
	runs := x.runs[sort.Search(len(x.runs), func(i int) bool { return x.runs[i].To > q.From }):]
	runs = runs[:sort.Search(len(runs), func(i int) bool { return runs[i].From >= q.To })]
	hash := checksum(q.Key)
	for i, r := range runs {
		if q.NewestFirst {
			r = runs[len(runs)-1-i]
		}
		if r.open == nil && !r.filter.mayHave(hash) {
			continue
		}
		offsets, err := x.searchRun(r, hash, q, buf)
		switch {
		case err != nil:
			return nil, r, err
		case len(offsets) == 0:
			continue
		case !q.NewestFirst:
			slices.Reverse(offsets)
			q.From = r.To
		case len(offsets) == q.Enough:
			q.To = offsets[len(offsets)-1]
		default:
			q.To = r.From
		}
		return offsets, nil, nil
	}
	return nil, nil, nil
}

// searchRun appends the matching offsets of r, newest first.
func (x *Index) searchRun(r *run, hash uint32, q *Query, offsets []int64) ([]int64, error) {
	take := func(e entry) (more bool) {
		offset := r.Base + int64(uint32(e))
		if q.From <= offset && offset < q.To {
			offsets = append(offsets, offset)
		}
		enough := q.NewestFirst && q.Enough > 0 && len(offsets) == q.Enough
		return !enough && offset > q.From
	}
	if r.open != nil {
		r.open.backwards(hash, take)
		return offsets, nil
	}
	buf := blockBuffers.Get().(*blockBuffer)
	defer blockBuffers.Put(buf)
	blocks, read := r.blocks, x.readBlock
	if r.image == nil && x.mapOnce(r) {
		blocks, read = r.file.pieces, readPiece
	}
	for from, to := blocksOf(blocks, hash); from < to; to-- {
		entries, err := read(r, to-1, buf)
		if err != nil || !entries.backwards(hash, take) {
			return offsets, err
		}
	}
	return offsets, nil
}
