package reading

import (
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// A cursor decodes many records at once, so most steps only change an index. The records point into the scanner's
// buffers, or into the iterator's if the batch is compressed.

// runBytes limits the keys and values of a run. It matters only for a batch that is decompressed piece by piece.
const runBytes = 4 << 20

// run is a sequence of decoded records, with no other record and no damage between them.
type run struct {
	records []record.Record
	headers []record.Header // of these records
	bytes   int             // of the records that add has added
}

func (r *run) reset() { r.records, r.headers, r.bytes = r.records[:0], r.headers[:0], 0 }

// add copies rec field by field, because a copy of the whole struct would wait for the stores that have just filled it.
func (r *run) add(rec *record.Record) {
	n := len(r.records)
	if n == cap(r.records) {
		r.records = append(r.records, record.Record{})
	}
	r.records = r.records[:n+1]
	added := &r.records[n]
	added.Offset = rec.Offset
	added.Key = rec.Key
	added.Timestamp = rec.Timestamp
	added.Value = rec.Value
	added.Headers = nil
	r.bytes += len(rec.Key) + len(rec.Value)
	if rec.Headers != nil {
		first := len(r.headers)
		r.headers = append(r.headers, rec.Headers...)
		added.Headers = r.headers[first:len(r.headers):len(r.headers)]
		r.bytes += lookup.MemoryOf(rec) - len(rec.Key) - len(rec.Value)
	}
}

// fill is the fast path of add. It takes up to n records of p that lie below the offset `to`.
func (r *run) fill(it *record.Iterator, p *piece, n int, to int64) {
	first := len(r.records)
	n = it.FastPaths().Fill(r.records[first:min(first+n, cap(r.records))], p.from, to)
	if n > 0 {
		r.records = r.records[:first+n]
		p.from = r.records[first+n-1].Offset + 1
	}
}

// piece is what a walk has found, and a cursor has not returned yet: a part of a batch, the records of some batches of
// one record, or damage.
type piece struct {
	from, to int64 // the offsets that are left
	cut      bool  // the batch may go on after these offsets
	begun    bool  // the cursor's iterator is at the offset `from` of this batch

	batch    record.Batch
	segment  *segment.Segment
	position int64
	before   int64 // see lookup.Above

	singles []record.Record
	damage  error // lies at the offset `from`
}

// piece returns the current batch. It has no offsets if its records are not wanted.
func (w *walk) piece() piece {
	if w.batch.IsControl() && !w.opts.Control {
		return piece{}
	}
	return piece{
		from: w.from, to: w.until, cut: w.until <= w.batch.LastOffset(),
		batch: w.batch, segment: w.scan.Segment(), position: w.position, before: w.scan.Before(),
	}
}

// decode fills c.decoded with up to `most` records from the start of p, and takes them out of p. It makes the checks of
// walk.yieldRecords, and sets p.damage if one fails.
func (c *Cursor) decode(p *piece, most int) {
	it, r, b := &c.iterator, &c.decoded, p.batch
	r.reset()
	var ok bool
	var err error
	if p.begun {
		ok = it.Next()
	} else {
		if err = it.Reset(b); err == nil {
			err = lookup.Above(b, it, p.before)
		}
		p.begun, ok = true, err == nil && it.SkipTo(p.from)
	}
	last := b.LastOffset()
	for ; ok; ok = it.Next() {
		rec := it.Record()
		if rec.Offset < p.from || rec.Offset > last {
			if err = lookup.InOrder(b, rec.Offset, p.from); err != nil {
				break
			}
		}
		if rec.Offset >= p.to {
			break
		}
		r.add(rec)
		p.from = rec.Offset + 1
		if rec.Headers == nil {
			r.fill(it, p, most-len(r.records), min(p.to, last+1))
		}
		if p.cut && p.from == p.to {
			return
		}
		if (len(r.records) >= most || r.bytes > runBytes) && p.from < p.to {
			return
		}
	}
	if err == nil {
		err = it.Err()
	}
	if err == nil {
		p.from = p.to
		return
	}
	p.damage = c.log.Log.Damaged(lookup.Damaged(p.segment, p.position, b, err))
}

// addSingles is like yieldSingles, but adds the records to r. It returns the size of their batches.
func (w *walk) addSingles(r *run, it *record.Iterator) (bytes int) {
	if w.phase == loaded && w.batch.Count() == 1 {
		w.leaveBatch()
	}
	if w.err != nil || w.phase != positioned || !w.mayUseBuffer(w.log.View.Load()) {
		return 0
	}
	for singles := w.heldSingles(); bytes < len(singles); {
		rec, size := it.NextSingle(singles[bytes:])
		if rec == nil || rec.Offset < w.from {
			break
		}
		w.scan.PassSingle(rec.Offset, size)
		bytes, w.from = bytes+size, rec.Offset+1
		r.add(rec)
	}
	return bytes
}
