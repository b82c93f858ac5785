package consumer

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// reader goes through the batches of a log and keeps its place between polls. One
// goroutine at a time may use it.
type reader struct {
	log       *seglog.Log
	isolation seglog.Isolation
	// compared is the partition's count of seeks when its place was last compared with log, or -1.
	compared int

	// next and stop belong to the iteration under way, if there is one. next runs it until `out` is full, or until it
	// fails. It reports false at the end of the iteration.
	next func() (error, bool)
	stop func()
	// stable is the offset of an open transaction that the iteration will reach, or 0.
	stable int64
	// lowerings is the log's count from before the iteration began.
	lowerings int64
	// erasures is the log's value from before the last read.
	erasures int64
	// watermark is the offset at which the iteration ends if that lies within a batch, or 0. See beginDivided.
	watermark int64

	it  record.Iterator
	out collected // by the read under way
	place

	epochs epochRuns // of the last read

	lately int // how many records the last read has returned: the next is like it
}

// collected are the records of one read.
type collected struct {
	records     []seglog.Record
	room        []byte // see keep
	most, bytes int    // the limit of records, and the bytes that are left
}

// place is a position, and the leader epoch of what was read before it; -1 if it is not
// known.
type place struct {
	position int64
	epoch    int32
}

// seek goes to another place. It costs nothing if the reader is there.
func (r *reader) seek(to place) {
	if r.position != to.position {
		r.close()
	}
	r.place = to
}

func (r *reader) close() {
	if r.stop != nil {
		r.stop()
	}
	r.it.Release()
	r.next, r.stop, r.watermark = nil, nil, 0
}

// read appends up to most records to an empty slice, and no further one once they take so many bytes. It
// moves behind what delivers nothing, such as transaction markers, batches of aborted
// transactions and those that compaction has emptied: as far as the next record to be
// read, or the end.
//
// The records belong to the caller. With an error come those before it.
func (r *reader) read(records []seglog.Record, most, bytes int) ([]seglog.Record, error) {
	r.epochs = r.epochs[:0]
	if r.log.Hooks().Invalidations().Lowerings() != r.lowerings { // the current batch may be above the read limit now
		r.close()
	}
	if now := r.log.Hooks().Invalidations().Erasures(); now != r.erasures { // the current batch may have erased records
		r.close()
		r.erasures = now
	}
	r.out = collected{records: records, most: most, bytes: bytes}
	err := r.collect()
	records, r.out = r.out.records, collected{}
	r.lately = len(records)
	return records, err
}

// collect fills r.out, as far as the log has records.
func (r *reader) collect() error {
	if r.next == nil {
		if r.position == r.end() {
			return r.heldUp()
		}
		r.lowerings = r.log.Hooks().Invalidations().Lowerings()
		r.stable = r.end()
		if r.isolation != seglog.ReadCommitted || r.stable >= r.log.HighWatermark() {
			r.stable = 0
		}
		r.iterate(&seglog.IterOptions{Isolation: r.isolation})
	}
	for {
		err, paused := r.next()
		if paused && err == nil {
			return nil
		}
		divided := r.watermark > 0
		r.close()                                                     // the next read begins again
		if err != nil && !errors.Is(err, seglog.ErrTransactionOpen) { // the records before a hanging transaction come first
			return err
		}
		r.passToStable()
		r.passGap()
		if divided || !r.beginDivided() {
			return r.heldUp()
		}
	}
}

// heldUp returns an error if the read has found nothing because of a hanging transaction.
func (r *reader) heldUp() error {
	if r.isolation != seglog.ReadCommitted || len(r.out.records) > 0 {
		return nil
	}
	return r.log.Hooks().CheckHanging(r.position + 1)
}

// iterate begins an iteration at the position. The records are copied inside it, because a switch to and from its
// coroutine costs as much as a small batch.
func (r *reader) iterate(opts *seglog.IterOptions) {
	batches := r.log.Hooks().UncheckedBatches(context.Background(), r.position, opts) // check.go finds an expired tombstone
	r.next, r.stop = iter.Pull(func(pause func(error) bool) {
		for b, err := range batches {
			goesOn := err == nil && !(r.watermark > 0 && r.isolation == seglog.ReadCommitted && b.IsTransactional())
			if goesOn {
				goesOn, err = r.copyRecords(b, pause)
			}
			if err != nil {
				pause(err)
			}
			if !goesOn {
				return
			}
		}
	})
}

// copyRecords copies the records of a batch from the position on. It pauses before a record for which the read has no
// room. It reports false after an error, and if the iteration was stopped meanwhile.
func (r *reader) copyRecords(b record.Batch, pause func(error) bool) (bool, error) {
	if b.IsControl() {
		r.pass(b)
		return true, nil
	}
	if err := r.it.Reset(b); err != nil {
		return false, err
	}
	out, next, epoch := &r.out, b.NextOffset(), b.LeaderEpoch()
	for ok := r.it.SkipTo(r.position); ok; ok = r.it.Next() {
		rec := r.it.Record()
		if r.watermark > 0 && rec.Offset >= r.watermark {
			break
		}
		// A checksum says nothing about the offsets in it.
		if rec.Offset < r.position || rec.Offset >= next && b.Magic() == record.MagicV2 {
			return false, fmt.Errorf("record at offset %d, want %d to %d: %w", rec.Offset, r.position, b.LastOffset(), record.ErrInvalid)
		}
		for len(out.records) >= out.most || out.bytes <= 0 {
			if !pause(nil) {
				return false, nil
			}
		}
		n := len(out.records)
		if n == cap(out.records) {
			out.records = slices.Grow(out.records, min(out.most-n, max(1, n, r.lately)))
		}
		out.records = out.records[:n+1]
		out.room = keep(&out.records[n], rec, out.room, out.most-n)
		out.bytes -= len(rec.Key) + len(rec.Value)
		r.place = place{rec.Offset + 1, epoch}
		r.epochs.add(epochRun{rec.Offset, r.place})
	}
	if err := r.it.Err(); err != nil {
		return false, err
	}
	r.pass(b)
	return true, nil
}

// beginDivided begins an iteration for a batch that the high watermark divides, which the usual one holds back. It
// reports false if there can be none. That iteration ignores transactions, so a reader of committed records must leave
// it at a transactional batch. The last stable offset never lies within such a batch.
func (r *reader) beginDivided() bool {
	end := r.end()
	if r.position >= end || end != r.log.HighWatermark() || end == r.log.Offsets().End {
		return false
	}
	r.watermark = end
	r.iterate(&seglog.IterOptions{Isolation: seglog.ReadLogEnd, To: end})
	return true
}

// pass moves behind a batch that has no more records to deliver. Its epoch counts all the same: a
// new leader may begin with the marker of a transaction.
func (r *reader) pass(b record.Batch) {
	next := b.NextOffset()
	if r.watermark > 0 {
		next = min(next, r.watermark)
	}
	r.place = place{max(r.position, next), b.LeaderEpoch()}
	r.epochs.add(epochRun{r.position - 1, r.place})
}

// passToStable moves behind the aborted records whose marker follows the first record of an open transaction. The
// iteration yields nothing for them. It also yields nothing above a read limit that was lowered while it ran, and those
// records must not be passed.
func (r *reader) passToStable() {
	if r.position >= r.stable || r.end() < r.stable || r.log.Hooks().Invalidations().Lowerings() != r.lowerings {
		return
	}
	r.position = r.stable
	if r.epoch >= 0 && r.log.EndOffsetForEpoch(r.epoch).EndOffset < r.position {
		r.epoch = -1
	}
	r.epochs.add(epochRun{r.position - 1, r.place})
}

// passGap moves to the end if only a gap is left, as release 0.9.0 left one for an erased tail. An iteration yields
// nothing for a gap, but Read returns an empty batch. After an error the position stays, and the next read tries again.
func (r *reader) passGap() {
	if r.position >= r.end() {
		return
	}
	res, err := r.log.Read(r.position, record.HeaderSize, &seglog.ReadOptions{Isolation: r.isolation, HardLimit: true, NoWait: true})
	if err != nil {
		return
	}
	if b, err := record.Parse(res.Batches); err == nil && b.Count() == 0 {
		r.pass(b)
	}
}

// end is where reading ends for now.
func (r *reader) end() int64 { return end(r.log, r.isolation) }

func end(log *seglog.Log, isolation seglog.Isolation) int64 {
	if isolation == seglog.ReadCommitted {
		if stable, err := log.LastStableOffset(); err == nil {
			return stable
		}
	}
	return log.HighWatermark()
}

// keep makes c a copy of rec, with its bytes in room. If that is full, the new room takes so many records like it,
// or about 16 KiB.
func keep(c, rec *seglog.Record, room []byte, records int) (rest []byte) {
	size := len(rec.Key) + len(rec.Value)
	for i := range rec.Headers {
		size += len(rec.Headers[i].Value)
	}
	if size > cap(room)-len(room) || room == nil {
		room = make([]byte, 0, size*min(records, 1+(16<<10)/max(size, 1)))
	}
	*c, _ = rec.CloneInto(room[len(room):])
	return room[:len(room)+size]
}
