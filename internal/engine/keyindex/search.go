package keyindex

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/seglog/seglog/record"
)

// Search finds the records that have a given key. It uses an Index if it has one, and otherwise scans
// the log.
type Search struct {
	Log   Reader
	Index *Index // may be nil
	// Committed leaves out aborted transactions.
	Committed bool
}

// Reader is the interface through which a Search reads the log.
type Reader interface {
	// Start returns the log start offset.
	Start() int64
	// Segment returns the offsets [from, to) of the segment that holds offset.
	Segment(offset int64) (from, to int64)
	// Records yields the records in [from, to).
	Records(ctx context.Context, from, to int64, committed bool) iter.Seq2[record.Record, error]
	// Record returns a copy of the record at offset, if a plain look-up finds it. Otherwise Records tells why not.
	Record(offset int64, committed bool) (record.Record, bool)
	// Changed reports whether err was caused by retention or a truncation.
	Changed(err error) bool
	// Err returns an error if the search must stop, because the log was closed or the searched range
	// was truncated.
	Err() error
}

// nearOffsets is the widest offset range that is fetched with a single read. Records with the same
// key often share a batch, and a single read validates and decompresses that batch only once.
const nearOffsets = 64

func near(a, b int64) bool { return max(a-b, b-a) < nearOffsets }

// Run calls yield for each record that matches q, until yield returns false. yield may keep the
// records.
func (s Search) Run(ctx context.Context, q Query, yield func(record.Record) bool) error {
	var buf [8]int64
	for q.Enough = 1; ; q.Enough = 0 { // most callers want only the newest record
		offsets, err := s.offsets(ctx, &q, buf[:])
		if err != nil || len(offsets) == 0 {
			return cmp.Or(s.Log.Err(), err)
		}
		for len(offsets) > 0 {
			var r record.Record
			ok := false
			if len(offsets) == 1 || !near(offsets[0], offsets[1]) {
				r, ok = s.Log.Record(offsets[0], s.Committed)
			}
			found, n := []record.Record{r}, 1
			if !ok || r.Key == nil || !bytes.Equal(r.Key, q.Key) || ctx.Err() != nil {
				found, n, err = s.readNear(ctx, q, offsets)
			}
			if err := cmp.Or(s.Log.Err(), err); err != nil {
				return err
			}
			offsets = offsets[n:]
			for _, r := range found {
				if !yield(r) {
					return nil
				}
			}
		}
	}
}

// readNear reads the first n offsets, which are close together, and returns the matching records in the order of q.
func (s Search) readNear(ctx context.Context, q Query, offsets []int64) (found []record.Record, n int, err error) {
	for n < len(offsets) && near(offsets[0], offsets[n]) {
		n++
	}
	low, high := min(offsets[0], offsets[n-1]), max(offsets[0], offsets[n-1])+1
	err = s.scan(ctx, q.Key, low, high, s.Committed, func(r record.Record) { found = append(found, r.Clone()) })
	if q.NewestFirst {
		slices.Reverse(found)
	}
	return found, n, err
}

// offsets is like Index.Find, also without an index.
func (s Search) offsets(ctx context.Context, q *Query, buf []int64) ([]int64, error) {
	if err := s.Log.Err(); err != nil {
		return nil, err
	}
	if s.Index == nil {
		return s.scanForOffsets(ctx, q)
	}
	for q.From < q.To {
		if offsets, err := s.Index.Find(ctx, q, buf); err == nil || !s.Log.Changed(err) {
			return offsets, err
		}
	}
	return nil, nil
}

func (s Search) scanForOffsets(ctx context.Context, q *Query) (offsets []int64, err error) {
	for err == nil && len(offsets) == 0 && max(q.From, s.Log.Start()) < q.To { // a segment at a time
		from, to := q.From, q.To
		if q.NewestFirst {
			base, _ := s.Log.Segment(to - 1)
			from = max(from, base)
			q.To = from
		} else {
			_, next := s.Log.Segment(from)
			to = min(to, next)
			q.From = to
		}
		err = s.scan(ctx, q.Key, from, to, false, func(r record.Record) { offsets = append(offsets, r.Offset) })
	}
	if q.NewestFirst {
		slices.Reverse(offsets)
	}
	return offsets, err
}

// scan visits the records with the given key in [from, to). It skips offsets that retention has
// deleted.
func (s Search) scan(ctx context.Context, key []byte, from, to int64, committed bool, visit func(record.Record)) error {
	if from = max(from, s.Log.Start()); from >= to {
		return nil
	}
	for r, err := range s.Log.Records(ctx, from, to, committed) {
		if err != nil && s.Log.Changed(err) && s.Log.Start() > from {
			return s.scan(ctx, key, from, to, committed, visit)
		}
		if err != nil {
			return err
		}
		if from = r.Offset + 1; r.Key != nil && bytes.Equal(r.Key, key) {
			visit(r)
		}
	}
	return nil
}
