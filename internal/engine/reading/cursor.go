package reading

import (
	"context"
	"errors"
	"math"
	"sync"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Cursor implements seglog.Cursor. Its position is a pair of offsets, and everything else is read ahead. It drops that,
// and seeks again, after an error, when the direction changes, and when the log changes other than by appends.
type Cursor struct {
	cursorState

	walk     walk
	iterator record.Iterator
	decoded  run     // from one batch
	singles  run     // from batches of one record
	pieces   []piece // those that are left of the range that was read backwards, oldest first

	cloner cloner
}

// cursorState is the state of a Cursor, without its buffers.
type cursorState struct {
	log    *Reader
	opts   IterOptions
	floor  int64 // steps backwards end at this offset, or at the log start
	ctx    stepContext
	clones bool // the caller keeps the records of steps backwards

	records []record.Record // a part of a run; empty unless the cursor is at a record
	index   int             // of that record
	cloned  bool            // a worker has cloned these records
	err     error

	view *View // in which the position is valid; nil before the first seek
	position
	sought   int64                    // the offset of the last Seek
	reported *segment.CorruptionError // the damage that was skipped last, if no record has followed it
	last     direction                // of the last read

	ahead   direction // in which the walk has read ahead
	seek    seekKind  // with which the next walk begins
	most    int       // records in the next run
	current piece     // of steps forwards
	window  window    // of steps backwards
}

// position says where the next step begins. While a cursor is at a record, only `seen` is up to date.
type position struct {
	low  int64 // Prev returns the last record below this offset
	high int64 // Next returns the first record at or above this offset
	seen int64 // the highest value of `high` since the seek: a truncation below it is an error
}

type direction int8

const (
	backward direction = iota - 1
	nowhere
	forward
)

// stepContext is the context of the current step. The reader of an offloaded segment keeps it from step to step.
type stepContext struct{ context.Context }

// forwardRun is the number of records that a step forwards decodes at most. They stay in the CPU's first cache.
const forwardRun = 128

var cursors = sync.Pool{New: func() any { return new(Cursor) }}

// Cursor returns a cursor without a position.
func (l *Reader) Cursor(opts IterOptions) *Cursor {
	c := cursors.Get().(*Cursor)
	c.log, c.opts = l, opts
	return c
}

// Release returns c to the pool.
func (c *Cursor) Release() {
	c.notePageEnd()
	c.iterator.Release()
	c.walk.scan.Ahead().End()
	c.cursorState = cursorState{}
	cursors.Put(c)
}

var noRecord record.Record

// Record returns the record that the cursor is at, or a zero record. The caller must not change it. c may be nil.
func (c *Cursor) Record() *record.Record {
	if c == nil || c.index >= len(c.records) {
		return &noRecord
	}
	return &c.records[c.index]
}

// Err returns the error of the last step.
func (c *Cursor) Err() error { return c.err }

// Seek moves to the first record at or above offset.
func (c *Cursor) Seek(ctx context.Context, offset int64) bool {
	wentBack := len(c.records) > 0 && c.Record().Offset < c.sought
	c.sought = offset
	if wentBack && c.seekFromBelow(ctx, offset) {
		return true
	}
	for {
		c.adopt(c.log.View.Load())
		c.place(c.log.OrStart(offset))
		found := c.step(ctx, forward)
		if found || offset != FromStart || !errors.Is(c.err, fault.ErrOffsetOutOfRange) {
			return found
		}
	}
}

// seekFromBelow is the fast path of Seek for a caller that has stepped back from its last seek, and probably will again. One
// look-up then gets the record and a page below it. It reports false unless there is a record at exactly that offset.
func (c *Cursor) seekFromBelow(ctx context.Context, offset int64) bool {
	if offset < 0 || offset == math.MaxInt64 {
		return false
	}
	floor := c.floor
	c.adopt(c.log.View.Load())
	c.place(offset + 1)
	c.floor = max(floor, offset+1-turnPage)
	found := c.step(ctx, backward)
	c.floor = floor
	return found && c.Record().Offset == offset
}

// SeekBefore moves to the last record below offset.
func (c *Cursor) SeekBefore(ctx context.Context, offset int64) bool {
	for {
		c.adopt(c.log.View.Load())
		start, end := c.log.bounds()
		if c.log.prepareFor(&c.opts) == nil { // otherwise the step fails
			end = max(start, c.log.endFor(&c.opts, false))
		}
		at := min(offset, end)
		if offset == FromStart {
			at = start
		}
		if c.heldUpBefore(offset) != nil { // each step back fails until that transaction has ended
			at = min(offset, c.log.End.Load())
		}
		c.place(at)
		found := c.step(ctx, backward)
		if found || at == offset || !errors.Is(c.err, fault.ErrOffsetOutOfRange) {
			return found
		}
	}
}

// heldUpBefore returns an error if a hanging transaction hides the last records below an offset.
func (c *Cursor) heldUpBefore(offset int64) error {
	return c.log.heldUp(c.opts.Isolation, c.log.endFor(&c.opts, false), min(offset, bound.End(c.opts.To)))
}

// place puts the cursor before the record at offset.
func (c *Cursor) place(offset int64) {
	c.notePageEnd()
	c.position = position{offset, offset, offset}
	c.walk.watch = tombstoneWatch{}
	c.records, c.reported, c.ahead = nil, nil, nowhere
}

// notePageEnd records where the steps since the last seek have ended.
func (c *Cursor) notePageEnd() {
	switch {
	case c.last == nowhere: // a new cursor has made no step
	case len(c.records) == 0:
		c.log.notePageEnd(c.high)
	case c.last == forward:
		c.log.notePageEnd(c.Record().Offset + 1)
	default:
		c.log.notePageEnd(c.Record().Offset)
	}
}

// adopt drops what was read ahead in another view.
func (c *Cursor) adopt(v *View) {
	if v != c.view {
		c.view, c.ahead = v, nowhere
		c.walk.aborted.Forget()
	}
}

// Next moves to the next record.
func (c *Cursor) Next(ctx context.Context) bool {
	if i := c.index + 1; i < len(c.records) && c.undisturbed(ctx) {
		c.index, c.seen = i, max(c.seen, c.records[i].Offset+1)
		return true
	}
	if c.view == nil {
		return c.Seek(ctx, FromStart)
	}
	return c.step(ctx, forward)
}

// Prev moves to the previous record.
func (c *Cursor) Prev(ctx context.Context) bool {
	if c.index > 0 && len(c.records) > 0 && c.undisturbed(ctx) {
		c.index--
		return true
	}
	if c.view == nil {
		return c.SeekBefore(ctx, math.MaxInt64)
	}
	return c.step(ctx, backward)
}

// undisturbed is the fast path of check. A log that begins to close publishes a new view.
func (c *Cursor) undisturbed(ctx context.Context) bool {
	return c.log.stepView() == c.view && ctx.Err() == nil
}

// check returns the reason why the cursor cannot move, or nil.
func (c *Cursor) check() error {
	v := c.log.stepView() // first, so that the view of a closed log is never adopted
	if err := c.log.Log.Closed(); err != nil {
		return err
	}
	if v != c.view {
		if err := c.log.truncatedBelow(c.seen, c.view.Generation); err != nil {
			return err
		}
		c.adopt(v)
	}
	if err := waiting.Err(c.ctx.Context); err != nil || c.ahead != nowhere {
		return err
	}
	return c.log.prepareFor(&c.opts)
}

// step leaves the current run.
func (c *Cursor) step(ctx context.Context, d direction) bool {
	if len(c.records) > 0 {
		c.low = c.records[c.index].Offset
		c.high = c.low + 1
	}
	if d != c.last {
		c.last, c.reported = d, nil
	}
	c.records, c.cloned, c.ctx.Context = nil, false, ctx
	c.err = c.move(d)
	if ctx.Err() != nil { // the reader of an offloaded segment may have kept that error for a later step
		c.ahead = nowhere
	}
	if len(c.records) == 0 {
		c.seen = max(c.seen, c.high)
		return false
	}
	c.index, c.reported, c.walk.watch.yielded = 0, nil, true
	if d == backward {
		c.index = len(c.records) - 1
	}
	c.seen = max(c.seen, c.records[c.index].Offset+1)
	return true
}

// move reads the next run into c.records. It repeats a read during which a truncation or retention has come.
func (c *Cursor) move(d direction) error {
	for before, reported := c.position, c.reported; ; {
		err := c.check()
		if err != nil {
			return c.failed(err)
		}
		if c.ahead == nowhere {
			c.walk.watch.readsIn(c.view)
		}
		if d == forward {
			err = c.readForward()
		} else {
			err = c.readBackward()
		}
		if c.log.End.Load() < c.seen { // a truncation lowers the end before it publishes its offset, so wait for it
			c.log.Log.SettledEnd()
		}
		v := c.log.View.Load()
		overtaken := v.Start != c.view.Start && errors.Is(err, fault.ErrOffsetOutOfRange)
		if v.Generation == c.view.Generation && !overtaken {
			return err
		}
		c.position, c.reported, c.records, c.cloned = before, reported, nil, false
	}
}

// begin makes the walk ready to read from an offset on.
func (c *Cursor) begin(d direction, from int64) *walk {
	w := &c.walk
	w.progress = progress{
		log: c.log, ctx: &c.ctx, opts: c.opts, from: from, generation: c.view.Generation, phase: seeking, backward: d == backward,
	}
	w.watch.from = c.seen
	w.scan.FastPaths().EndRetain()
	if c.ahead != d {
		c.startAhead(d)
	}
	w.seek = c.seek
	if c.seek != nextPage || c.window.passed >= pageBytes { // a page backwards may have several ranges
		c.seek = inScan
	}
	return w
}

// startAhead begins to read in a direction.
func (c *Cursor) startAhead(d direction) {
	c.ahead, c.most = d, firstPage
	c.seek = firstSeek(c.log.continuesPage(c.low) || c.log.continuesPage(c.high))
	c.iterator.SetOptions(c.log.decodeOptions(false))
	opts := ahead.Options{Decode: true, Backward: d == backward}
	if c.clones {
		opts.Finish = cloneAll
	}
	c.walk.readAhead(opts)
}

// readForward reads the next run. Without a run or an error, the cursor is at the end.
func (c *Cursor) readForward() error {
	w, p := &c.walk, &c.current
	if c.ahead != forward {
		if err := c.log.Check(c.high); err != nil {
			return c.failed(err)
		}
		c.begin(forward, c.high)
		*p = piece{}
	}
	w.to = c.log.endFor(&c.opts, c.opts.Follow)
	for more := true; len(c.records) == 0; {
		switch {
		case p.damage != nil:
			damage := p.damage
			*p = piece{}
			if !c.skips(damage) {
				return c.failed(damage)
			}
			more = c.passDamage()
			if c.isNew(damage) {
				return damage
			}
		case p.from < p.to:
			c.decode(p, c.most)
			c.records, c.most = c.opts.Time.filter(c.decoded.records), forwardRun
		case more && c.readSingles():
		case !more || !w.next():
			c.high = max(c.high, w.from)
			c.low = c.high
			return nil
		case w.err != nil:
			p.damage = w.err
		case c.takeDecoded():
		default:
			*p = w.piece()
		}
	}
	return nil
}

func (c *Cursor) readSingles() bool {
	c.singles.reset()
	c.walk.addSingles(&c.singles, &c.iterator)
	c.records = c.opts.Time.filter(c.singles.records)
	return len(c.singles.records) > 0
}

// passDamage moves forwards past damage, and reports whether the walk can go on.
func (c *Cursor) passDamage() bool {
	w := &c.walk
	if w.err == nil { // a record is malformed
		w.leaveBatch()
	} else if !w.stepOver() {
		c.ahead = nowhere
	}
	c.high = max(c.high, w.from)
	c.low = c.high
	return c.ahead == forward
}

// failed ends a read with an error, after which the cursor is where it was.
func (c *Cursor) failed(err error) error {
	c.ahead = nowhere
	return err
}

// skips reports whether the cursor moves past err.
func (c *Cursor) skips(err error) bool { return c.opts.SkipDamaged && skippable(err) }

// isNew reports whether the damage lies beyond that which was skipped last, and remembers it. Several reads can meet
// the same damage.
func (c *Cursor) isNew(err error) bool {
	var damage *segment.CorruptionError
	errors.As(err, &damage)
	if last := c.reported; last != nil && last.BaseOffset == damage.BaseOffset {
		if distance := damage.Position - last.Position; distance*int64(c.last) <= 0 {
			return false
		}
	}
	c.reported = damage
	return true
}
