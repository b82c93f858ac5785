package reading

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// countStepBytes is how far a count reads before it releases the segment, for which a truncation or a removal may wait.
const countStepBytes = 8 << 20

// A count needs only the header of a large batch. But a long count reads through batches below countThroughBytes, so that
// the kernel reads ahead. That is several times as fast as waiting for the disk at each header, and reads up to eight times
// as much. A count is long if it has longCountBytes to go.
const countThroughBytes, longCountBytes = 32 << 10, 16 << 20

// Count implements seglog.Log.Count.
func (l *Reader) Count(ctx context.Context, from int64, opts IterOptions) (int64, error) {
	c := counter{log: l, ctx: ctx, opts: opts, reader: lookup.Get()}
	defer c.reader.Put()
	for {
		n, err := c.attempt(from)
		switch {
		case err == nil:
			return n, nil
		case !errors.Is(err, ErrStale):
			return 0, fmt.Errorf("count: %w", err)
		}
	}
}

// counter is one call of Count.
type counter struct {
	log  *Reader
	ctx  context.Context
	opts IterOptions

	reader  *lookup.Reader
	aborted replay.Aborted
	spans   spans // of `aborted`
	long    bool  // see longCountBytes
}

// attempt counts once. It returns ErrStale if records were removed meanwhile.
func (c *counter) attempt(from int64) (int64, error) {
	l := c.log
	switch {
	case c.opts.Follow:
		return 0, &fault.OptionError{Field: "Follow", Value: "true", Want: "false when counting"}
	case c.ctx.Err() != nil:
		return 0, waiting.Err(c.ctx)
	}
	if err := l.prepareFor(&c.opts); err != nil {
		return 0, err
	}
	if err := l.noticeErasure(); err != nil {
		return 0, err
	}
	generation := l.generation()
	to := l.endFor(&c.opts, false)
	first := l.OrStart(from)
	n, err := int64(0), l.Check(first)
	if err == nil {
		err = l.heldUp(c.opts.Isolation, max(first, to), bound.End(c.opts.To))
	}
	if err == nil && c.opts.Time.Limited {
		n, err = c.sumMatching(first, to)
	} else if err == nil {
		n, err = c.sum(first, to)
	}
	// Check the limit first and the generation second. See walk.collectAborted for the reason.
	truncated := l.Log.Limit(c.opts.Limit) < to || l.generation() != generation
	if truncated || (errors.Is(err, fault.ErrOffsetOutOfRange) && l.OrStart(from) != first) {
		return 0, ErrStale
	}
	return n, err
}

// sum counts the records in [from, to), and reads only the parts that are not known.
func (c *counter) sum(from, to int64) (n int64, _ error) {
	if c.opts.SkipDamaged { // only a full read tells which batches are damaged
		return c.decode(from, to)
	}
	for from < to {
		if err := waiting.Err(c.ctx); err != nil {
			return 0, err
		}
		version := c.log.version()
		part, known := c.log.counts.find(version, c.opts, from, to)
		if !known {
			var err error
			if part, err = c.read(from, part.to); err != nil {
				return 0, err
			}
			if c.log.Log.Limit(c.opts.Limit) < part.to { // the read may have stopped early
				return 0, ErrStale
			}
			if c.log.version() == version {
				c.log.counts.add(version, c.opts, part)
			}
		}
		n, from = n+part.records, part.to
	}
	return n, nil
}

// read counts the records of a range that begins at `from`, is not empty, and ends at or below `to`.
func (c *counter) read(from, to int64) (part tally, _ error) {
	var decodeTo int64
	err := c.log.Retrying(func() (err error) {
		part, decodeTo, err = c.headers(from, to)
		return err
	})
	if err != nil || decodeTo <= part.to {
		return part, c.log.Log.Damaged(err)
	}
	n, err := c.decode(part.to, decodeTo)
	part.to, part.records = decodeTo, part.records+n
	return part, err
}

// headers counts by the batch headers of one segment. If it stops at records that must be decoded, these end at
// the offset decodeTo.
func (c *counter) headers(from, to int64) (part tally, decodeTo int64, _ error) {
	l, scan := c.log, &c.reader.Scan
	access := tier.Access{Ctx: c.ctx, Scan: tier.ScanBytes, Until: to}
	switch err := l.seekBy((*segment.Segment).SeekBelow, scan, from, access); {
	case errors.Is(err, io.EOF):
		return tally{from: from, to: to, segment: noSegment}, 0, l.overtaken(from)
	case err != nil:
		return part, 0, err
	}
	s, v := scan.Segment(), l.View.Load()
	defer s.Release()
	if err := l.overtaken(from); err != nil {
		return part, 0, err
	}
	part = tally{from: from, to: from, segment: s.Base()}
	upper, collected := min(to, l.boundOf(v.Set, s).Upper), false
	c.spans = nil
	if c.opts.Isolation == Committed && s.Source() == nil {
		// A damaged header can hide that its batch is transactional. Without transactions there are no lists to load.
		err := c.collectAborted(v, s, from, to, access)
		var unlisted *replay.UnlistedError
		if collected = err == nil; !collected && !errors.As(err, &unlisted) {
			return part, 0, err
		}
	}
	for stop := scan.Position() + countStepBytes; part.to < to && scan.Position() < stop; {
		if n := scan.FastPaths().CountHeld(min(to-1, c.spans.next(part.to))); n > 0 { // leaves a batch for the rest of the loop
			part.to, part.records = scan.Before()+1, part.records+n
		}
		h, err := scan.Header()
		if err == nil {
			err = scan.CheckOverlap()
		}
		if errors.Is(err, io.EOF) && part.to > from {
			break
		} else if err != nil {
			return part, 0, err
		}
		next := min(to, h.LastOffset+1)
		mayBeAborted := h.Transactional && c.opts.Isolation == Committed
		switch {
		case h.Magic < record.MagicV2: // a wrapper has neither its count nor its first offset
			return part, max(next, upper), nil
		case h.BaseOffset >= to:
			part.to = to
			return part, 0, nil
		case h.BaseOffset < from, h.LastOffset >= to:
			return part, next, nil
		case mayBeAborted && len(v.Undecided) > 0:
			return part, max(next, upper), nil
		case mayBeAborted && !collected:
			collected = true
			if err := c.collectAborted(v, s, h.BaseOffset, to, access); err != nil {
				return part, 0, err
			}
		}
		if c.spans.next(h.BaseOffset) <= h.LastOffset { // the result depends on its producer and its flags
			if _, err := scan.Checked(); err != nil {
				return part, 0, err
			}
		}
		n, control, err := scan.FastPaths().Count()
		if err != nil {
			return part, 0, err
		}
		aborted := mayBeAborted && !control && c.aborted.HoldsOffsets(h.ProducerID, h.BaseOffset, h.LastOffset)
		if !aborted && (!control || c.opts.Control) {
			part.records += n
		}
		part.to = next
		if c.readsThrough(h, to) {
			scan.Advance()
		} else {
			scan.Skip()
		}
	}
	return part, 0, nil
}

// readsThrough reports whether the count reads the whole batch h. It takes the batches up to the offset `to` to be like h.
func (c *counter) readsThrough(h record.Summary, to int64) bool {
	if h.Size >= countThroughBytes {
		return false
	}
	batches := (to - h.BaseOffset) / (h.LastOffset - h.BaseOffset + 1)
	c.long = c.long || batches >= longCountBytes/int64(h.Size)
	return c.long
}

// collectAborted loads the aborted transactions that have records in [from, to) of the segment s.
func (c *counter) collectAborted(v *View, s *segment.Segment, from, to int64, a tier.Access) error {
	to = min(to, c.log.boundOf(v.Set, s).Upper)
	return c.aborted.Collect(from, to, func(dst []segment.AbortedTxn) ([]segment.AbortedTxn, error) {
		dst, err := c.log.abortedFrom(dst, v, s, from, to, a)
		c.spans = spansOf(dst)
		return dst, err
	})
}

// decode counts the records in [from, to) one by one.
func (c *counter) decode(from, to int64) (n int64, failed error) {
	opts := c.opts
	opts.To = bound.Before(to)
	c.log.Records(c.ctx, from, opts, func(_ record.Record, err error) bool {
		if err == nil {
			n++
		} else if !opts.SkipDamaged || !skippable(err) {
			failed = err
		}
		return failed == nil
	})
	return n, failed
}
