package reading

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

const (
	// backwardBytes limits the memory for the records that RecordsBackward has read but not yet yielded.
	backwardBytes = 8 << 20
	// A step in local segments has about stepRecords records, which stay in the CPU's cache until they are yielded.
	// It has at least stepBatches batches, because the batch at each boundary is read twice.
	stepRecords, stepBatches = 256, 8
	// sharedBytes is the size of an allocation that small records share.
	sharedBytes = 2 << 10
)

// Backward is the iteration of seglog.Log.RecordsBackward.
func (l *Reader) Backward(ctx context.Context, from int64, opts IterOptions, yield func(record.Record, error) bool) {
	w := backwardWalks.Get().(*backwardWalk)
	defer w.release()
	w.log, w.ctx, w.opts = l, ctx, opts
	if err := w.run(from, yield); err != nil {
		yield(record.Record{}, fmt.Errorf("backward: %w", err))
	}
}

// backwardWalk is one iteration of RecordsBackward.
type backwardWalk struct {
	log  *Reader
	ctx  context.Context
	opts IterOptions

	to         int64 // the iteration began below this offset
	generation int64
	items      lookup.Backward[backwardItem]
	reported   *segment.CorruptionError // the damage that was yielded last
	spare      []byte                   // the unused part of the last shared allocation
}

var backwardWalks = sync.Pool{New: func() any { return new(backwardWalk) }}

func (w *backwardWalk) release() {
	w.items.Reset()
	*w = backwardWalk{items: w.items, spare: w.spare}
	backwardWalks.Put(w)
}

// backwardItem is a record, or the damage that takes the place of records.
type backwardItem struct {
	record record.Record
	damage *segment.CorruptionError
}

func (w *backwardWalk) run(from int64, yield func(record.Record, error) bool) error {
	if err := w.start(from); err != nil {
		return err
	}
	for {
		item, err := w.next()
		switch {
		case err != nil:
			return err
		case item == nil && from != FromStart && w.items.To > from:
			return w.log.overtaken(from)
		case item == nil:
			return nil
		case item.damage == nil:
			if !yield(item.record, nil) {
				return nil
			}
		case !w.opts.SkipDamaged:
			return item.damage
		case w.isNew(item.damage):
			w.reported = item.damage
			if !yield(record.Record{}, fmt.Errorf("backward: %w", item.damage)) {
				return nil
			}
		}
	}
}

// start takes the bounds that a forward iteration would have.
func (w *backwardWalk) start(from int64) error {
	if w.opts.Follow {
		return &fault.OptionError{Field: "Follow", Value: "true", Want: "false when reading backwards"}
	}
	forward := w.log.walk(w.ctx, from, w.opts)
	defer walks.Put(forward)
	err := forward.start()
	w.to = forward.to
	w.generation = forward.generation
	w.items.From, w.items.To = forward.from, forward.to
	w.items.Budget, w.items.Stride, w.items.Scan = backwardBytes, firstPage, w.scan
	return err
}

// next returns the next older item. If retention has moved the log start, it continues with what is left.
func (w *backwardWalk) next() (*backwardItem, error) {
	for {
		item, err := w.items.NextInPlace()
		if interrupted := w.interrupted(); interrupted != nil {
			return nil, interrupted
		}
		if err == nil || !errors.Is(err, fault.ErrOffsetOutOfRange) || w.log.logStart() <= w.items.From {
			return item, err
		}
		w.items.From = w.log.logStart()
	}
}

// interrupted returns the reason why the records that were read ahead must not be yielded, or nil.
func (w *backwardWalk) interrupted() error {
	if err := w.log.Log.Closed(); err != nil {
		return err
	}
	if err := w.log.truncatedBelow(w.to, w.generation); err != nil {
		return err
	}
	return waiting.Err(w.ctx)
}

// scan reads one step. It always continues after damage, because the records after it come first.
func (w *backwardWalk) scan(from, to int64) (bytes int, failed error) {
	step := w.opts
	step.To = to
	step.SkipDamaged = true
	forward := w.log.walk(w.ctx, from, step)
	defer walks.Put(forward)
	next := from
	w.items.Enough = stepRecords
	forward.yieldAll(func(r record.Record, err error) bool {
		if err != nil {
			failed = w.keepDamage(err, next)
			return failed == nil
		}
		if next == from { // the first batch of a step is never one of yieldSingles
			w.items.Enough = max(stepRecords, stepBatches*min(int(forward.batch.Count()), backwardBytes))
		}
		size := lookup.MemoryOf(&r)
		w.clone(&w.items.KeepInPlace(r.Offset, size).record, &r, size)
		bytes += size
		next = r.Offset + 1
		return true
	})
	if w.log.View.Load().IsOffloaded(from) { // each step costs a request
		w.items.Enough = math.MaxInt
	}
	return bytes, failed
}

// keepDamage holds err in the place of offset, or returns it if the iteration cannot continue.
func (w *backwardWalk) keepDamage(err error, offset int64) error {
	var damage *segment.CorruptionError
	if !errors.As(err, &damage) || errors.Is(err, replay.ErrOutcomeUnknown) {
		return err
	}
	w.items.Keep(backwardItem{damage: damage}, offset, 0)
	return nil
}

// clone copies r, which has at most `size` bytes, into a zero record.
func (w *backwardWalk) clone(into, r *record.Record, size int) {
	if size > sharedBytes/4 || r.Headers != nil {
		*into = r.Clone()
		return
	}
	if len(w.spare) <= size {
		w.spare = make([]byte, sharedBytes)
	}
	into.Offset, into.Timestamp = r.Offset, r.Timestamp
	into.Key = w.share(r.Key)
	into.Value = w.share(r.Value)
}

// share copies b into w.spare. An append to the copy cannot reach another record.
func (w *backwardWalk) share(b []byte) []byte {
	if b == nil {
		return nil
	}
	n := copy(w.spare, b)
	b, w.spare = w.spare[:n:n], w.spare[n:]
	return b
}

// isNew reports whether damage lies before the damage that was yielded last. Several steps can meet the same.
func (w *backwardWalk) isNew(damage *segment.CorruptionError) bool {
	last := w.reported
	return last == nil || damage.BaseOffset != last.BaseOffset || damage.Position < last.Position
}
