package reading

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/record"
)

// A log can only be read forwards. So a cursor steps back one range of offsets at a time. It walks the range, retains
// the batches, and then decodes them, newest first.

const (
	// windowBytes is the size to which the ranges grow. One fits into the CPU's cache with its decoded records.
	// In offloaded segments they grow to remoteWindowBytes, because each costs a request.
	windowBytes, remoteWindowBytes = 256 << 10, 2 << 20
	// turnPage is the number of offsets that a cursor reads first when it turns backwards. Ten records are a common page.
	turnPage = 12
	// pageBytes is how far a cursor goes back before it counts as a scan, and not as a page.
	pageBytes = 32 << 10
	// retainedBytes limits a range. If it turns out to be larger, the cursor reads half of it.
	retainedBytes = 3 << 20
	// backwardRun is the number of records that a step backwards decodes at most. A batch with more is read again.
	backwardRun = 16 << 10
	// sharedBytes is the size of an allocation that small records share.
	sharedBytes = 2 << 10
)

// window says which range a cursor reads next.
type window struct {
	to     int64 // the offsets from here on were read
	stride int64 // the number of offsets in the next range
	passed int64 // the bytes that were read since the cursor began to go backwards

	base, position int64 // the segment and the place of the first batch that was read
}

// readBackward reads the previous run. Without a run or an error, the cursor is at the start.
func (c *Cursor) readBackward() error {
	floor := max(c.floor, c.view.Start)
	if c.ahead != backward {
		if err := cmp.Or(c.log.overtaken(c.low), c.heldUpBefore(c.low)); err != nil {
			return c.failed(err)
		}
		c.window = window{to: min(c.low, c.log.endFor(&c.opts, false)), stride: firstPage}
		c.pieces = c.pieces[:0]
		if c.ahead == forward {
			c.turn(floor)
		}
	}
	for len(c.records) == 0 {
		var err error
		switch {
		case len(c.pieces) > 0:
			err = c.takeLastPiece()
		case c.window.to > floor:
			err = c.readWindow(floor)
		default:
			c.high, c.ahead = c.low, nowhere
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// turn makes the batch of the last step forwards the first range, which saves reading and checking it again.
func (c *Cursor) turn(floor int64) {
	w := &c.walk
	if w.phase != loaded || w.err != nil || w.batch.Magic() != record.MagicV2 {
		return
	}
	from, to := max(floor, w.batch.BaseOffset()), c.window.to
	if to < from || to > min(w.until, w.batch.NextOffset()) {
		return
	}
	w.from, w.until = from, to
	c.pieces = append(c.pieces, w.piece())
	c.window = window{to: from, stride: max(turnPage-(to-from), 1), base: w.scan.Segment().Base(), position: w.position}
	c.startAhead(backward)
}

// readWindow fills c.pieces from the range below c.window.to, and chooses the size of the next range.
func (c *Cursor) readWindow(floor int64) error {
	if c.opts.Time.Limited {
		if c.skipUnmatchedBack(floor); c.window.to <= floor {
			return nil
		}
	}
	if c.takeDecodedBelow(floor) {
		return nil
	}
	from := max(floor, c.window.to-c.window.stride)
	next, bytes, err := c.walkRange(from, floor)
	switch {
	case err != nil:
		return c.failed(err)
	case !c.walk.scan.FastPaths().Retains():
		c.pieces, c.window.stride = c.pieces[:0], max((c.window.to-from)/2, 1)
		return nil
	}
	enough := windowBytes
	if c.view.IsOffloaded(from) {
		enough = remoteWindowBytes
	}
	next.stride, next.passed = c.window.to-next.to, c.window.passed+int64(bytes)
	if bytes > enough {
		next.stride = max(next.stride/2, 1)
	} else if bytes <= enough/2 {
		next.stride = 2 * min(next.stride, math.MaxInt64/2)
	}
	c.window = next
	return nil
}

// walkRange fills c.pieces from the offsets [from, c.window.to), and from the rest of the first batch down to floor. It
// always continues after damage, because the records after it come first.
func (c *Cursor) walkRange(from, floor int64) (next window, bytes int, _ error) {
	w := c.begin(backward, from)
	w.to, w.opts.Follow, w.opts.SkipDamaged = c.window.to, false, true
	c.singles.reset()
	next.to = from
	for w.scan.FastPaths().Retains() && w.next() {
		if w.err != nil {
			if !skippable(w.err) {
				return next, 0, w.err
			}
			c.pieces = append(c.pieces, piece{from: w.from, damage: w.err})
			if !w.stepOver() {
				break
			}
			continue
		}
		if bytes == 0 {
			next.base, next.position = w.scan.Segment().Base(), w.position
			c.retain(next.base)
			if len(c.pieces) == 0 && w.batch.BaseOffset() < from {
				w.from = max(floor, w.batch.BaseOffset())
				next.to = w.from
			}
		}
		c.pieces = append(c.pieces, w.piece())
		bytes += w.batch.Size()
		bytes += c.walkSingles()
	}
	return next, bytes, nil
}

// retain keeps the batches of a range, which begins in the segment with the given base offset.
func (c *Cursor) retain(base int64) {
	until := int64(0)
	if base == c.window.base {
		until = c.window.position
	}
	c.walk.scan.FastPaths().Retain(retainedBytes, until)
	c.walk.scan.FastPaths().ReadAheadBelow(c.window.passed)
}

// walkSingles adds a piece for the buffered batches of one record, and returns their size.
func (c *Cursor) walkSingles() (bytes int) {
	first := len(c.singles.records)
	for n := 1; n > 0; bytes += n {
		n = c.walk.addSingles(&c.singles, &c.iterator)
	}
	if bytes > 0 {
		c.pieces = append(c.pieces, piece{singles: c.singles.records[first:]})
	}
	return bytes
}

// takeLastPiece sets c.records to the last records of c.pieces, which may be none, or returns the damage that is last.
func (c *Cursor) takeLastPiece() error {
	last := len(c.pieces) - 1
	p := &c.pieces[last]
	if p.from < p.to {
		c.decodeEnd(p)
		return nil
	}
	c.records, c.pieces = c.opts.Time.filter(p.singles), c.pieces[:last]
	switch {
	case p.damage == nil:
		return nil
	case !c.skips(p.damage):
		return c.failed(p.damage)
	}
	c.low = min(c.low, p.from)
	c.high = c.low
	if !c.isNew(p.damage) {
		return nil
	}
	return p.damage
}

// decodeEnd takes a run from the end of p. If a record is malformed, it adds a piece for that damage instead.
func (c *Cursor) decodeEnd(p *piece) {
	end := *p
	if b, count := p.batch, int64(p.batch.Count()); count > int64(c.most) {
		offsets := int64(c.most) * max((b.NextOffset()-b.BaseOffset())/count, 1)
		if from := min(p.to, b.NextOffset()) - offsets; from > b.BaseOffset() {
			end.from = max(end.from, from)
		}
	}
	c.most = backwardRun
	for end.from < end.to && end.damage == nil {
		p.to, p.cut = end.from, true
		c.decode(&end, backwardRun)
	}
	if end.damage != nil {
		p.to = end.from
		c.pieces = append(c.pieces, piece{from: end.from, damage: end.damage})
		return
	}
	c.records = c.opts.Time.filter(c.decoded.records)
}

// Backward is the iteration of seglog.Log.RecordsBackward.
func (l *Reader) Backward(ctx context.Context, from int64, opts IterOptions, yield func(record.Record, error) bool) {
	c := l.Cursor(opts)
	defer c.Release()
	c.clones = true
	if err := c.yieldBackward(ctx, from, yield); err != nil {
		yield(record.Record{}, fmt.Errorf("backward: %w", err))
	}
}

func (c *Cursor) yieldBackward(ctx context.Context, from int64, yield func(record.Record, error) bool) error {
	if c.opts.Follow {
		return &fault.OptionError{Field: "Follow", Value: "true", Want: "false when reading backwards"}
	}
	if from != FromStart {
		if err := c.log.Check(from); err != nil {
			return err
		}
		c.floor = from
	}
	for {
		switch {
		case c.Prev(ctx):
			r := c.Record()
			if !c.cloned {
				c.cloner.clone(r)
			}
			if !yield(*r, nil) {
				return nil
			}
		case c.err != nil && c.skips(c.err):
			if !yield(record.Record{}, fmt.Errorf("backward: %w", c.err)) {
				return nil
			}
		case c.err != nil && !errors.Is(c.err, fault.ErrOffsetOutOfRange):
			return c.err
		case from == FromStart || c.low <= from || (c.err == nil && c.window.to <= from):
			return nil
		default: // the log start has moved above offsets that were not read yet
			return &fault.OffsetError{Offset: from, Start: c.view.Start, End: c.log.End.Load()}
		}
	}
}

// cloner copies records. Small ones share an allocation, in which an append to one cannot reach another.
type cloner struct {
	shared     []byte // the last allocation
	sharedUsed int
}

func cloneAll(records []record.Record) {
	var c cloner
	for i := range records {
		c.clone(&records[i])
	}
}

// clone replaces the bytes of r with copies.
func (c *cloner) clone(r *record.Record) {
	k, size := len(r.Key), len(r.Key)+len(r.Value)
	if size > sharedBytes/4 || r.Headers != nil {
		*r = r.Clone()
		return
	}
	if len(c.shared)-c.sharedUsed <= size {
		c.shared, c.sharedUsed = make([]byte, sharedBytes), 0
	}
	room := c.shared[c.sharedUsed:]
	c.sharedUsed += size
	r.Key, r.Value = copyOf(r.Key, room), copyOf(r.Value, room[k:])
}

// copyOf copies b to the start of room.
func copyOf(b, room []byte) []byte {
	if b == nil {
		return nil
	}
	n := copy(room, b)
	return room[:n:n]
}
