package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
)

// backwardBytes limits the memory for the records that RecordsBackward has read but not yet yielded.
const backwardBytes = 8 << 20

// RecordsBackward yields the same records as [Log.Records], but newest first. It begins at the end of the
// log, or below IterOptions.To, and goes back to the offset `from`. The caller owns the records.
//
// With FromStart it ends at the log start, even if retention moves that meanwhile. With another `from`,
// records that retention has removed give an *OffsetError. A truncation below the offset at which it began
// gives ErrTruncated. Damage is reported in its place, after the newer records. IterOptions.Follow is an error.
//
// It reads in growing steps, so the last few records are cheap in a log of any size. Besides one batch, it
// holds at most 8 MiB of records, or one larger record.
func (l *Log) RecordsBackward(ctx context.Context, from int64, opts *IterOptions) iter.Seq2[Record, error] {
	opts = cmp.Or(opts, &IterOptions{})
	return func(yield func(Record, error) bool) {
		w := backwardWalk{log: l, ctx: ctx, opts: *opts}
		if err := w.run(from, yield); err != nil {
			yield(Record{}, fmt.Errorf("backward: %w", err))
		}
	}
}

// backwardWalk is one iteration of RecordsBackward.
type backwardWalk struct {
	log  *Log
	ctx  context.Context
	opts IterOptions

	to         int64 // the iteration began below this offset
	generation int64
	items      lookup.Backward[backwardItem]
	reported   *CorruptionError // the damage that was yielded last
}

// backwardItem is a record, or the damage that takes the place of records.
type backwardItem struct {
	record Record
	damage *CorruptionError
}

func (w *backwardWalk) run(from int64, yield func(Record, error) bool) error {
	if err := w.start(from); err != nil {
		return err
	}
	for {
		item, ok, err := w.next()
		switch {
		case err != nil:
			return err
		case !ok && from != FromStart && w.items.To > from:
			return w.log.overtaken(from)
		case !ok:
			return nil
		case item.damage == nil:
			if !yield(item.record, nil) {
				return nil
			}
		case !w.opts.SkipDamaged:
			return item.damage
		case w.isNew(item.damage):
			w.reported = item.damage
			if !yield(Record{}, fmt.Errorf("backward: %w", item.damage)) {
				return nil
			}
		}
	}
}

// start takes the bounds that a forward iteration would have.
func (w *backwardWalk) start(from int64) error {
	if w.opts.Follow {
		return &OptionError{Field: "Follow", Value: "true", Want: "false when reading backwards"}
	}
	forward := w.log.walk(w.ctx, from, &w.opts)
	defer walks.Put(forward)
	err := forward.start()
	w.to = forward.to
	w.generation = forward.generation
	w.items = lookup.Backward[backwardItem]{From: forward.from, To: forward.to, Budget: backwardBytes, Scan: w.scan}
	return err
}

// next returns the next older item. If retention has moved the log start, it continues with what is left.
func (w *backwardWalk) next() (item backwardItem, ok bool, err error) {
	for {
		item, ok, err = w.items.Next()
		if interrupted := w.interrupted(); interrupted != nil {
			return item, false, interrupted
		}
		if !errors.Is(err, ErrOffsetOutOfRange) || w.log.logStart() <= w.items.From {
			return item, ok, err
		}
		w.items.From = w.log.logStart()
	}
}

// interrupted returns the reason why the records that were read ahead must not be yielded, or nil.
func (w *backwardWalk) interrupted() error {
	if w.log.closed() {
		return w.log.errClosed()
	}
	if cut := w.log.truncatedSince(w.generation); cut < w.to {
		return &TruncationError{Offset: w.to, TruncatedTo: cut, End: w.log.writes.End()}
	}
	return waiting.Err(w.ctx)
}

// scan reads one step. It always continues after damage, because the records after it come first.
func (w *backwardWalk) scan(from, to int64) (bytes int, _ error) {
	opts := w.opts
	opts.To = to
	opts.SkipDamaged = true
	next := from
	for r, err := range w.log.Records(w.ctx, from, &opts) {
		if err != nil {
			var damage *CorruptionError
			if !errors.As(err, &damage) || errors.Is(err, replay.ErrOutcomeUnknown) {
				return bytes, err
			}
			w.items.Keep(backwardItem{damage: damage}, next, 0)
			continue
		}
		size := lookup.MemoryOf(&r)
		w.items.Keep(backwardItem{record: r.Clone()}, r.Offset, size)
		bytes += size
		next = r.Offset + 1
	}
	return bytes, nil
}

// isNew reports whether damage lies before the damage that was yielded last. Several steps can meet the same.
func (w *backwardWalk) isNew(damage *CorruptionError) bool {
	last := w.reported
	return last == nil || damage.BaseOffset != last.BaseOffset || damage.Position < last.Position
}
