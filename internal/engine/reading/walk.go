package reading

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// walk iterates over the batches of a log, across segments, rolls, removals and truncations. It
// acquires a segment only while it fills its read-ahead buffer.
type walk struct {
	progress
	scan    segment.Scanner
	aborted replay.Aborted
	watch   tombstoneWatch // a cursor keeps it from one seek to the next
}

// progress is the state of a walk, without its buffers.
type progress struct {
	log  *Reader
	ctx  context.Context
	opts IterOptions

	from, to   int64 // to is exclusive
	matchesTo  int64 // see skipUnmatched, which is due again at this offset
	generation int64
	swaps      int64 // the scanner's segment was in the log at this value of View.Swaps
	phase      phase
	atStart    bool            // the walk began at FromStart, and has yielded nothing yet
	seek       seekKind        // of the next seek
	hadSingles bool            // see heldSingles
	whole      bool            // a batch is loaded only if all of it is below the limit
	backward   bool            // the walk is one of many that read descending ranges
	sealed     bool            // the current segment is sealed
	boundIn    *segmentset.Set // the segment set that the scanner's bound came from

	overlapsFrom int64 // the overlaps of segments with a lower base offset have been reported

	batch    record.Batch // the current batch, if phase is loaded
	position int64        // the file position of the current batch
	until    int64        // the records of the current batch from this offset on must not be yielded
	err      error        // the error to yield instead of a batch
}

// phase is the state of a walk between two calls of walk.next.
type phase uint8

const (
	unstarted  phase = iota
	failing          // err is still to be yielded
	atEnd            // nothing is left to read: wait before the next attempt
	seeking          // the next batch has to be found by its offset
	positioned       // scan is where the next batch is, or will be
	loaded           // scan is at batch
)

func (l *Reader) walk(ctx context.Context, from int64, opts IterOptions) *walk {
	w := walks.Get().(*walk)
	w.progress = progress{log: l, ctx: ctx, opts: opts, from: from}
	w.watch = tombstoneWatch{}
	w.aborted.Forget()
	return w
}

// finish returns w to the pool.
func (w *walk) finish() {
	w.log.notePageEnd(w.from)
	w.scan.Ahead().End()
	walks.Put(w)
}

// walks pools finished walks, to reuse their buffers.
var walks = sync.Pool{New: func() any { return new(walk) }}

// start fixes the bounds at the first step of the iteration, not when the iterator is created.
func (w *walk) start() error {
	if err := w.log.prepareFor(&w.opts); err != nil {
		return err
	}
	w.generation = w.log.generation()
	w.to = w.log.endFor(&w.opts, w.opts.Follow)
	w.atStart = w.from == FromStart
	w.seek = firstSeek(w.log.continuesPage(w.from))
	if w.atStart {
		w.from = w.log.OrStart(w.from)
		if w.log.Log.Closed() == nil {
			return nil
		}
	}
	return w.log.Check(w.from)
}

// prepareFor is like prepare, and also checks To.
func (l *Reader) prepareFor(o *IterOptions) error {
	if bound.End(o.To) < 0 {
		return &fault.OptionError{Field: "To", Value: fmt.Sprint(o.To), Want: "0 or above"}
	}
	if o.Time.Reversed {
		return &fault.OptionError{Field: "Until", Value: "before Since", Want: "Since or a later time"}
	}
	return l.prepare(o.Isolation)
}

// endFor returns the offset before which an iteration ends if it begins now.
func (l *Reader) endFor(o *IterOptions, follow bool) int64 {
	if follow {
		return bound.End(o.To)
	}
	return min(bound.End(o.To), l.Log.Limit(o.Limit))
}

// next moves to the next batch, or to an error. It reports false at the end.
func (w *walk) next() (more bool) {
	if w.phase == failing {
		w.phase = seeking
		return true
	}
	if w.err != nil && !w.recoverable() {
		return false
	}
	w.err = w.leavePhase()
	if w.err == nil {
		more, w.err = w.step()
	}
	if !more && w.err == nil {
		if err := w.heldUp(w.to); err != nil {
			w.err = fmt.Errorf("records: %w", err)
		}
	}
	return more || w.err != nil
}

// heldUp is Reader.heldUp for a walk that has found no further batch below an offset.
func (w *walk) heldUp(end int64) error {
	if w.backward {
		return nil
	}
	return w.log.heldUp(w.opts.Isolation, max(w.from, end), bound.End(w.opts.To))
}

// leavePhase gets the walk ready to load a batch.
func (w *walk) leavePhase() error {
	switch w.phase {
	case loaded:
		w.leaveBatch()
	case atEnd:
		w.phase = seeking
		return w.await()
	case unstarted:
		w.phase = seeking
		if err := w.start(); err != nil {
			return fmt.Errorf("records: %w", err)
		}
	}
	return nil
}

// leaveBatch moves past the records that were yielded. If that is only a part of the batch, the scanner stays at it.
func (w *walk) leaveBatch() {
	next := w.batch.NextOffset()
	w.from, w.phase = min(next, w.until), positioned
	if w.from == next {
		w.scan.Advance()
	}
}

// step loads the next batch, and waits for one if the walk follows the log.
func (w *walk) step() (more bool, err error) {
	for waited := false; w.from < w.to; {
		if w.ctx.Err() != nil {
			return false, waiting.Err(w.ctx)
		}
		w.watch.from = max(w.watch.from, w.from)
		if w.opts.Time.Limited && w.from >= w.matchesTo && !w.skipUnmatched() {
			if err := w.checkTombstones(nil); err != nil {
				return false, fmt.Errorf("records: %w", err)
			}
			continue
		}
		switch err := w.loadOrWait(waited); {
		case err == nil:
			w.atStart = false
			if w.batch.BaseOffset() < w.to || w.beginsBelow(w.batch, w.to) {
				return true, nil
			}
			w.phase = positioned // a cursor comes back for this batch when the limit has risen
			return false, nil
		case w.atStart && errors.Is(err, fault.ErrOffsetOutOfRange):
			w.from, w.phase = w.log.OrStart(FromStart), seeking
		case !isEnd(err):
			return false, fmt.Errorf("records: %w", w.log.Log.Damaged(err))
		case !w.opts.Follow, w.from >= w.to: // the log may end in a gap
			return false, nil
		default:
			if err := w.await(); err != nil {
				return false, err
			}
			waited = true
		}
	}
	return false, nil
}

func (w *walk) limit() int64 { return w.log.Log.Limit(w.opts.Limit) }

// beginsBelow reports whether b has records below offset. A legacy wrapper must be decompressed to
// find out; if decompression fails, the result is true.
func (w *walk) beginsBelow(b record.Batch, offset int64) bool {
	if b.BaseOffset() < offset || b.Magic() == record.MagicV2 {
		return b.BaseOffset() < offset
	}
	it := w.log.Iterator(false)
	defer PutIterator(it)
	first, err := b.FirstOffset(it)
	return err != nil || first < offset
}

// loadOrWait loads the next batch. If the walk has already waited and still finds no batch,
// loadOrWait sleeps until the log changes. That avoids a busy loop when the read limit is above
// w.from but there is nothing to read, because the limit lies inside a batch or after a gap.
func (w *walk) loadOrWait(waited bool) error {
	if !waited {
		return w.load()
	}
	changed := w.log.Changes.Subscribe()
	defer w.log.Changes.Unsubscribe()
	err := w.load()
	if w.from < w.to && w.log.Log.Closed() == nil && isEnd(err) {
		select {
		case <-changed:
		case <-w.ctx.Done():
		}
	}
	return err
}

// await blocks at the log end.
func (w *walk) await() error {
	truncated, err := w.log.Log.Wait(w.ctx, w.from, w.generation, w.opts.Limit)
	if err != nil {
		return err
	}
	if !truncated {
		return nil
	}
	if err := w.noticeTruncation(); err != nil {
		return fmt.Errorf("records: %w", err)
	}
	return nil
}

// noticeTruncation adopts the new generation. It returns a *TruncationError if records that were
// already read are gone.
func (w *walk) noticeTruncation() error {
	v := w.log.View.Load()
	to := v.TruncatedSince(w.generation)
	w.generation, w.phase, w.matchesTo = v.Generation, seeking, 0
	w.aborted.Forget() // its entries may describe truncated records
	if w.from > to {
		return &fault.TruncationError{Offset: w.from, TruncatedTo: to, End: w.log.End.Load()}
	}
	if !w.opts.Follow {
		w.to = min(w.to, w.log.End.Load())
	}
	return nil
}

// load reads the batch that contains w.from or, if that offset is in a gap, the next batch.
func (w *walk) load() error {
	if w.phase == positioned && (w.loadHeld() || w.loadNextSegment()) {
		return nil
	}
	limit := w.limit()
	err := w.checkTombstones(w.loadFromFile())
	if err != nil && w.opts.Follow && isEnd(err) { // before the walk waits
		return cmp.Or(w.heldUp(limit), err)
	}
	return err
}

// loadFromFile is load without its fast paths.
func (w *walk) loadFromFile() error {
	a := Attempt{Set: w.boundIn, Generation: w.generation}
	for {
		var err error
		if w.phase == positioned {
			err = w.loadHere()
		} else {
			a.Set = w.log.set()
			err = w.loadBySeek()
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errNotVisible):
			return err
		case !errors.Is(err, io.EOF):
			if a, err = w.log.Log.Retry(a, err); err != nil {
				return err
			}
			w.phase = seeking
		case w.phase != positioned && w.opts.Follow && w.log.gapEnd(a, w.from, w.limit()) >= w.to:
			w.from = w.to // only a gap is left
			return err
		case w.phase != positioned || w.scan.Segment() == w.log.set().Active:
			return err // at the log end
		default:
			w.leaveSegment()
		}
	}
}

// leaveSegment moves to the next segment once the current segment is fully read. It advances w.from
// to the next segment's base, because a seek in the current segment could hit damage that was already
// skipped.
func (w *walk) leaveSegment() {
	w.phase = seeking
	if w.scan.Behind() {
		return // more batches were appended to the segment before it was sealed
	}
	v := w.log.View.Load()
	next := v.Set.After(w.scan.Segment().Base())
	if next == nil || v.Set.Replaced(w.scan.Segment()) || w.from < v.LocalStart() {
		return // the next records may have been removed or offloaded; loadBySeek finds that out
	}
	w.from = max(w.from, next.Base())
}

var (
	// errNotVisible means that there are more records, but they are past this reader's limit.
	errNotVisible = errors.New("records are not visible to this reader yet")
)

// isEnd reports whether the error of a load says that the walk has read all that it may.
func isEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, errNotVisible) }

// loadHere continues in the segment of the previous batch.
func (w *walk) loadHere() error {
	s := w.scan.Segment()
	if f := tier.FileOf(s); f != nil {
		return w.loadRemote(f)
	}
	if err := w.log.Log.Acquire(s, true); errors.Is(err, segment.ErrRetired) {
		return ErrStale
	} else if err != nil {
		return err
	}
	defer s.Release()
	if s.Base() < w.log.set().First().Base() {
		return ErrStale // s was removed from the log, although its files may still exist
	}
	if w.log.generation() != w.generation {
		w.scan.Forget()
		return ErrStale
	}
	w.scan.Extend(s.View().Size)
	if set := w.log.set(); !w.sealed || set != w.boundIn && set.Has(s) { // after a roll, the fast paths need the new set
		w.limitScan(set, s)
	}
	return w.takeBatch()
}

// limitScan gives the scanner the upper offset bound of s.
func (w *walk) limitScan(set *segmentset.Set, s *segment.Segment) {
	b := w.log.boundOf(set, s)
	w.scan.Bound(b)
	w.sealed, w.boundIn = b.Sealed, set
}

// mayUseBuffer reports false if the log has changed other than by appends.
func (w *walk) mayUseBuffer(v *View) bool {
	return w.log.Log.Closed() == nil && v.Generation == w.generation && v.Set == w.boundIn && v.Swaps == w.swaps
}

// loadHeld is the fast path, for a batch that is already in the buffer.
func (w *walk) loadHeld() bool {
	v := w.log.stepView()
	if !w.mayUseBuffer(v) {
		return false
	}
	b, ok := w.scan.Held()
	if !ok || b.BaseOffset() < w.from || b.LastOffset() >= w.limit() {
		return false
	}
	if w.mayLeaveOut(b) && (len(v.Undecided) > 0 || !w.aborted.Knows(b, w.to) || w.aborted.Holds(b)) {
		return false
	}
	w.batch, w.position, w.until, w.phase = b, w.scan.Position(), w.to, loaded
	return true
}

// loadNextSegment is the fast path at the end of a segment, for logs with thousands of small segments.
// See segment.Scanner.ReadClosed.
func (w *walk) loadNextSegment() bool {
	v := w.log.View.Load()
	if !w.scan.Finished() || !w.mayUseBuffer(v) || w.from < v.LocalStart() {
		return false
	}
	w.phase = seeking
	next := v.Set.After(w.scan.Segment().Base())
	if next == nil || next.Base() != w.from || !w.scan.ReadClosed(next, w.log.boundOf(v.Set, next)) {
		return false
	}
	w.sealed = true
	return w.log.overtaken(w.from) == nil && w.loadHeld()
}

// loadBySeek finds the segment and the batch by offset.
func (w *walk) loadBySeek() error {
	if w.log.generation() != w.generation {
		if err := w.noticeTruncation(); err != nil {
			return err
		}
	}
	if err := w.log.overtaken(w.from); err != nil {
		return err
	}
	v := w.log.View.Load()
	w.swaps = v.Swaps
	if !w.backward { // a step backwards may return what an earlier seek has found
		w.watch.readsIn(v)
	}
	if err := w.log.seekBy(w.segmentSeek(), &w.scan, w.from, w.access()); err != nil {
		return err
	}
	defer w.scan.Segment().Release()
	if err := w.log.overtaken(w.from); err != nil {
		return err
	}
	w.phase = positioned
	if f := tier.FileOf(w.scan.Segment()); f != nil {
		return w.loadRemote(f)
	}
	w.limitScan(w.log.set(), w.scan.Segment())
	return w.takeBatch()
}

// takeBatch reads the batch at the scanner's position, and skips batches that end below w.from. So no
// offset is returned twice, even if the files are inconsistent.
func (w *walk) takeBatch() error {
	for {
		b, err := w.scan.Checked()
		if err == nil && w.scan.Segment().Base() >= w.overlapsFrom {
			err = w.scan.CheckOverlap()
		}
		if err != nil {
			return err
		}
		until := w.to
		if limit := w.limit(); b.LastOffset() >= limit {
			if w.whole || w.from >= limit || !w.beginsBelow(b, limit) {
				return errNotVisible
			}
			until = min(until, limit)
		}
		if b.LastOffset() >= w.from {
			leftOut, err := w.leftOut(b, until)
			if err != nil {
				return err
			}
			if !leftOut {
				w.batch, w.position, w.until, w.phase = b, w.scan.Position(), until, loaded
				return nil
			}
			w.from = b.LastOffset() + 1
		}
		w.scan.Advance()
	}
}

func (w *walk) mayLeaveOut(b record.Batch) bool {
	return b.IsTransactional() && w.opts.Isolation == Committed && !b.IsControl()
}

// leftOut reports whether b must be skipped, because it belongs to an aborted transaction and the
// walk is ReadCommitted. Only its records below until are wanted. The caller has acquired the scanner's segment.
func (w *walk) leftOut(b record.Batch, until int64) (bool, error) {
	if !w.mayLeaveOut(b) {
		return false, nil
	}
	for _, t := range w.log.View.Load().Undecided {
		if t.ProducerID == b.ProducerID() && t.Overlaps(b.BaseOffset(), b.NextOffset()) {
			return false, t.Err()
		}
	}
	if !w.aborted.Knows(b, until) {
		from := b.BaseOffset()
		if w.backward { // the following walks need the lower offsets
			from = w.scan.Segment().Base()
		}
		if err := w.collectAborted(from, max(w.to, b.NextOffset())); err != nil {
			return false, err
		}
		if !w.aborted.Knows(b, until) {
			return false, errNotVisible // a truncation removed the marker, so b's transaction is open again
		}
	}
	return w.aborted.Holds(b), nil
}

// collectAborted loads the aborted transactions of the current segment, for the offsets [from, to).
//
// It reads the last stable offset both before and after it loads the segment set, and uses the lower
// value. That value is valid for the set, because a truncation lowers the stable offset before it
// publishes a new set, and a refresh raises the stable offset only after it publishes a new set.
func (w *walk) collectAborted(from, to int64) error {
	l, s := w.log, w.scan.Segment()
	to = min(to, l.lastStable())
	v := l.View.Load()
	to = min(to, l.lastStable(), l.boundOf(v.Set, s).Upper)
	err := w.aborted.Collect(from, to, func(dst []segment.AbortedTxn) ([]segment.AbortedTxn, error) {
		return l.abortedFrom(dst, v, s, from, to, w.access())
	})
	if err == nil && l.generation() != w.generation {
		w.aborted.Forget()
		return ErrStale
	}
	return err
}

// recoverable reports whether the iteration can continue after the current error.
func (w *walk) recoverable() bool { return w.opts.SkipDamaged && skippable(w.err) }

// skippable reports whether err is damage after which an iteration can continue.
func skippable(err error) bool {
	var damage *segment.CorruptionError
	return errors.As(err, &damage) && !errors.Is(err, replay.ErrOutcomeUnknown)
}

// stepOver moves past damage: to the next valid batch of its segment, or to the next segment.
func (w *walk) stepOver() bool {
	var damage *segment.CorruptionError
	if !w.recoverable() || !errors.As(w.err, &damage) {
		return false
	}
	w.phase = seeking
	if errors.Is(damage, segment.ErrOverlap) { // the batch itself is valid
		w.overlapsFrom = damage.BaseOffset + 1
		return true
	}
	v := w.log.View.Load()
	for s := range v.Offloaded(damage.BaseOffset) {
		if strings.HasPrefix(damage.File, s.Key) {
			w.stepOverRemote(v, s, damage)
		}
		return true
	}
	set := v.Set
	s := set.Floor(damage.BaseOffset)
	if s == nil || s.Base() != damage.BaseOffset || w.scan.Segment() != s {
		return true // the segment was removed or replaced meanwhile, so seek again
	}
	end := w.limit()
	switch err := w.seekPastDamage(s, set, damage.Position); {
	case err == nil, errors.Is(err, segment.ErrRetired), w.log.ReadOnly && errors.Is(err, fs.ErrNotExist):
		return true
	case !errors.Is(err, io.EOF) && !errors.Is(err, segment.ErrCorrupt):
		// EOF and ErrCorrupt mean that the rest of s is damaged; report any other error.
		w.phase, w.err = failing, fmt.Errorf("records: %w", err)
		return true
	}
	switch next := set.After(s.Base()); {
	case next != nil:
		w.from = max(w.from, next.Base())
	case w.opts.Follow: // damaged up to the log end: wait for new appends
		w.from, w.phase = max(w.from, end), atEnd
	default:
		return false
	}
	return true
}

// seekPastDamage positions the scanner at the first valid batch of s after the damage at pos.
func (w *walk) seekPastDamage(s *segment.Segment, set *segmentset.Set, pos int64) error {
	if err := w.log.Log.Acquire(s, true); err != nil {
		return err
	}
	defer s.Release()
	if w.scan.Segment() != s || w.scan.Position() != pos {
		w.scan.Reset(s, pos, s.View().Size)
	}
	w.scan.Extend(s.View().Size)
	w.limitScan(set, s)
	if err := w.scan.SkipDamage(); err != nil {
		return err
	}
	w.phase = positioned
	return nil
}
