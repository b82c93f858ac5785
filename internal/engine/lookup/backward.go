package lookup

import (
	"cmp"
	"math"

	"github.com/seglog/seglog/record"
)

const (
	// firstStride is the number of offsets in the first step. It is small, because many callers want only
	// the last few records.
	firstStride = 64
	// maxStepBytes is the amount of log above which the steps stop growing, even if they keep nothing.
	maxStepBytes = 16 << 20
	// itemOverhead is the estimated memory of an item, without its keys and values.
	itemOverhead = 200
	// headerOverhead is the memory of a record.Header.
	headerOverhead = 40
)

// Backward returns the items of a range of offsets, newest first. An item is a record, or whatever the caller
// makes of one. A log can only be read forwards, so Backward steps back one range at a time, and holds the
// items of that range. The ranges grow until their items fill the budget.
type Backward[T any] struct {
	// From and To bound the offsets [From, To) that are not read yet.
	From, To int64
	// Budget is the number of bytes that the held items may take. A single item may be larger.
	Budget int
	// Scan reads the offsets [from, to) forwards, and calls Keep for each item. It returns the number of
	// bytes that it has read.
	Scan func(from, to int64) (bytes int, err error)

	stride   int64         // the number of offsets in the next step, or 0 before the first
	held     []heldItem[T] // oldest first
	left     int           // held[:left] are not returned yet
	heldFrom int64         // held has all items of the current step from this offset on
	size     int           // of held, during a step
}

type heldItem[T any] struct {
	item   T
	offset int64
	size   int
}

// Next returns the newest item that it has not returned yet. ok is false at the end, and with an error.
func (b *Backward[T]) Next() (item T, ok bool, err error) {
	for b.left == 0 {
		if b.To <= b.From {
			return item, false, nil
		}
		if err := b.step(); err != nil {
			return item, false, err
		}
	}
	b.left--
	return b.held[b.left].item, true, nil
}

// step reads the range below To. After an error it can be called again.
func (b *Backward[T]) step() error {
	clear(b.held)
	b.held = b.held[:0]
	b.heldFrom = max(b.From, b.To-cmp.Or(b.stride, firstStride))
	b.size = 0
	scanned, err := b.Scan(b.heldFrom, b.To)
	if err != nil {
		return err
	}
	b.left = len(b.held)
	b.stride = b.To - b.heldFrom
	b.To = b.heldFrom
	if b.size < b.Budget/2 && scanned < maxStepBytes && b.stride < math.MaxInt64/2 {
		b.stride *= 2
	}
	return nil
}

// Keep holds an item that refers to size bytes. If that exceeds the budget, it drops the oldest items, and
// the next step reads them again. Only Scan may call it.
func (b *Backward[T]) Keep(item T, offset int64, size int) {
	b.held = append(b.held, heldItem[T]{item, offset, itemOverhead + size})
	b.size += itemOverhead + size
	for b.size > b.Budget && len(b.held) > 1 && b.held[1].offset < b.To {
		b.size -= b.held[0].size
		b.held[0] = heldItem[T]{}
		b.held = b.held[1:]
		b.heldFrom = b.held[0].offset
	}
}

// MemoryOf estimates the bytes that a clone of r refers to.
func MemoryOf(r *record.Record) int {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return size
}
