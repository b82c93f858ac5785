package mirror

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/record"
)

// ErrLeftOut means that the position is past records which an earlier run has left out because of its Options.Until,
// and which this run should copy.
var ErrLeftOut = errors.New("an earlier copy has left out records of this range")

// timeRange has the timestamps from Since to just before Until. A nil *timeRange has all. Cursors share it, so it
// never changes.
type timeRange struct {
	Since int64 `json:"since"`
	Until int64 `json:"until"`
	// First is an offset below which the copy has left out no record because of Until.
	First int64 `json:"first"`
}

const noSince, noUntil = math.MinInt64, math.MaxInt64

func newTimeRange(since, until, first int64) *timeRange {
	if since == noSince && until == noUntil {
		return nil
	}
	return &timeRange{since, until, first}
}

func (t *timeRange) has(timestamp int64) bool {
	return t == nil || t.Since <= timestamp && (timestamp < t.Until || t.Until == noUntil)
}

// iterOptions returns the options for reading the range below an offset.
func (t *timeRange) iterOptions(to int64) *seglog.IterOptions {
	opts := &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadUncommitted}
	if t != nil && t.Since != noSince {
		opts.Since = time.UnixMilli(t.Since)
	}
	if t != nil && t.Until != noUntil {
		opts.Until = time.UnixMilli(t.Until)
	}
	return opts
}

// times returns Options.Since and Options.Until as timestamps.
func (c *Copier) times() (since, until int64) {
	since, until = noSince, noUntil
	if !c.opts.Since.IsZero() {
		since = c.opts.Since.UnixMilli()
	}
	if !c.opts.Until.IsZero() {
		until = c.opts.Until.UnixMilli()
	}
	return since, until
}

// seek calls `find`, which is Options.From or Options.To, and clamps the result to the bounds of the log.
func (p *partition) seek(find func(seglog.Offsets) int64) int64 {
	b := p.bounds
	return max(b.Start, min(find(seglog.Offsets{Start: b.Start, Durable: b.End, End: b.End}), b.End))
}

// firstOffset returns the offset at which to begin a partition that has no position.
func (c *Copier) firstOffset(ctx context.Context, p *partition) (from int64, err error) {
	if from = p.bounds.Start; c.opts.From != nil {
		from = p.seek(c.opts.From)
	}
	since, _ := c.times()
	if since == noSince {
		return from, nil
	}
	t := newTimeRange(since, noUntil, from)
	to := p.bounds.Stable
	for r, err := range t.records(p.log.within(t).Batches(ctx, from, to, false), from, to, &c.it) {
		if err != nil {
			return 0, err
		}
		return r.Offset, nil
	}
	return max(from, to), nil
}

// records yields the records of the range with offsets in [from, to), without control records.
func (t *timeRange) records(batches iter.Seq2[record.Batch, error], from, to int64, it *record.Iterator) iter.Seq2[*record.Record, error] {
	return func(yield func(*record.Record, error) bool) {
		for b, err := range batches {
			if err != nil {
				yield(nil, err)
				return
			}
			if b.IsControl() {
				continue
			}
			for r, err := range b.Records(it) {
				if (err != nil || from <= r.Offset && r.Offset < to && t.has(r.Timestamp)) && (!yield(r, err) || err != nil) {
					return
				}
			}
		}
	}
}

// resumeRange sets the range of a stored cursor for this run. The target has no record from the offset `copied` on.
//
// The range begins no later than before. So a time such as "an hour ago", which differs in each run, leaves no hole.
func (c *Copier) resumeRange(ctx context.Context, p *partition, cur *cursor, copied int64, committed bool) error {
	had := timeRange{noSince, noUntil, copied}
	if cur.Times != nil {
		had = *cur.Times
	}
	since, until := c.times()
	if (c.opts.From != nil || since != noSince && since != had.Since) && !c.begun[p.TopicPartition] {
		c.warnf("the topic %s continues where an earlier copy has ended, so --from has no effect on where it begins", p.Topic)
	}
	since = min(since, had.Since)
	first := had.First
	if had.Until == noUntil {
		first = copied
	}
	if until > had.Until {
		if first < min(copied, p.bounds.Start) {
			c.warnf("%s: the source has deleted records, and an earlier copy may have left some of them out because of its --to", p)
		}
		from, to := max(first, p.bounds.Start), min(copied, p.bounds.End)
		late := newTimeRange(had.Until, noUntil, from)
		first = copied
		for r, err := range late.records(p.batches(ctx, from, to, late, committed, func() bool { return false }), from, to, &c.it) {
			if err != nil {
				return err
			}
			if first = min(first, r.Offset); r.Timestamp >= until {
				continue
			}
			err = fmt.Errorf("%w: the record at offset %d comes before others that it has copied", ErrLeftOut, r.Offset)
			if !c.opts.Force.Match(p.Topic) {
				return err
			}
			c.warnf("%s: %v; the copy continues without them", p, err)
			break
		}
	}
	if until > had.Until || since < had.Since { // the offsets after the last copied record may match now
		cur.Next, cur.Skipped = copied, 0
	}
	cur.Times = newTimeRange(since, until, first)
	return nil
}

// quietBytes is how much partition.batches reads in full after a transaction has ended. Another one is likely to
// follow, and each change of the mode begins a new read.
const quietBytes = 4 << 20

// batches yields the batches in [from, to) that may have records of a range. While inTransaction is true, it
// yields all, because the time of a marker may be outside the range.
func (p *partition) batches(ctx context.Context, from, to int64, t *timeRange, committed bool, inTransaction func() bool) iter.Seq2[record.Batch, error] {
	if t == nil || p.log.local() == nil { // a cluster can skip only to the start of a range
		return p.log.Batches(ctx, from, to, committed)
	}
	return func(yield func(record.Batch, error) bool) {
		for again := true; again; {
			log, whole, quiet := p.log, inTransaction(), 0
			if again = false; !whole {
				log = log.within(t)
			}
			for b, err := range log.Batches(ctx, from, to, committed) {
				if !yield(b, err) || err != nil {
					return
				}
				from, quiet = b.NextOffset(), quiet+b.Size()
				if inTransaction() {
					quiet, again = 0, !whole
				} else {
					again = whole && quiet > quietBytes
				}
				if again {
					break
				}
			}
		}
	}
}

// filter returns a batch of magic 2 with only the records of the range from the offset `from` on, or false if there are
// none. The result keeps its base offset and its sequence numbers, as after compaction. If it lacks records, it ends
// with the last one that it has, so that a later copy can append the rest.
func (t *timeRange) filter(b record.Batch, from int64, into *record.Builder, it *record.Iterator) (_ record.Batch, found bool, err error) {
	matches := func(r *record.Record) bool { return r.Offset >= from && t.has(r.Timestamp) }
	var n int32
	for r, err := range b.Records(it) {
		if err != nil {
			return b, false, err
		} else if matches(r) {
			n++
		}
	}
	if n == 0 || n == b.Count() {
		return b, n > 0, nil
	}
	into.Reset(logfiles.BatchOptions(b, new(record.Producer)))
	for r, err := range b.Records(it) {
		if err == nil && matches(r) {
			err = into.AppendAt(r.Offset, *r)
		}
		if err != nil {
			return b, false, err
		}
	}
	encoded, err := into.Build()
	if err == nil {
		b, err = record.Parse(encoded)
	}
	return b, err == nil, err
}
