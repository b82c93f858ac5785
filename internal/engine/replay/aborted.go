package replay

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Aborted identifies the batches of aborted transactions in a range of offsets. The zero value has
// an empty range.
type Aborted struct {
	from, to int64
	found    []segment.AbortedTxn // sorted by byProducer
}

func byProducer(a, b segment.AbortedTxn) int {
	return cmp.Or(cmp.Compare(a.ProducerID, b.ProducerID), cmp.Compare(a.LastOffset, b.LastOffset))
}

// AbortedOf returns an Aborted whose method Holds knows the given transactions. Its range is empty.
func AbortedOf(txns []segment.AbortedTxn) Aborted {
	return Aborted{found: slices.SortedFunc(slices.Values(txns), byProducer)}
}

// Knows reports whether the collected range has the first offset of b, and all its offsets below until.
func (a *Aborted) Knows(b record.Batch, until int64) bool {
	return a.from <= b.BaseOffset() && b.BaseOffset() < a.to && min(b.NextOffset(), until) <= a.to
}

// Forget resets the range to empty, but keeps the allocated memory for reuse.
func (a *Aborted) Forget() { a.to = a.from }

// Holds reports whether a batch in the range belongs to an aborted transaction.
func (a *Aborted) Holds(b record.Batch) bool {
	return a.HoldsOffsets(b.ProducerID(), b.BaseOffset(), b.LastOffset())
}

// HoldsOffsets is like Holds, for a producer's batch with the offsets [first, last].
func (a *Aborted) HoldsOffsets(producerID, first, last int64) bool {
	i, _ := slices.BinarySearchFunc(a.found, segment.AbortedTxn{ProducerID: producerID, LastOffset: first}, byProducer)
	if i == len(a.found) {
		return false
	}
	t := a.found[i]
	return t.ProducerID == producerID && t.FirstOffset <= first && last <= t.LastOffset
}

// Collect loads the aborted transactions for the offset range [from, to), which must be below the
// last stable offset. The function `list` appends them to its argument, as Listed does.
func (a *Aborted) Collect(from, to int64, list func([]segment.AbortedTxn) ([]segment.AbortedTxn, error)) (err error) {
	a.Forget()
	a.found, err = list(a.found[:0])
	if err != nil {
		return err
	}
	slices.SortFunc(a.found, byProducer)
	a.from, a.to = from, to
	return nil
}

// Listed appends to dst the aborted transactions that have records in [from, to), according to the
// transaction indexes (UnifiedLog.collectAbortedTransactions). s must be the segment that contains
// the offset `from`, and the caller must have acquired s. If a later segment has been removed from
// the log, the error matches segment.ErrRetired.
func Listed(dst []segment.AbortedTxn, set *segmentset.Set, s *segment.Segment, from, to int64, acquire func(*segment.Segment) error) ([]segment.AbortedTxn, error) {
	dst, complete, err := ListedIn(dst, s, from, to)
	for err == nil && !complete {
		if s = set.After(s.Base()); s == nil {
			return dst, nil
		}
		if err = acquire(s); err == nil {
			dst, complete, err = ListedIn(dst, s, from, to)
			s.Release()
		}
	}
	return dst, err
}

// ListedIn is like s.Aborted, but returns an *UnlistedError unless a reader may rely on the transaction index.
func ListedIn(dst []segment.AbortedTxn, s *segment.Segment, from, to int64) (_ []segment.AbortedTxn, complete bool, err error) {
	if s.Hooks().Unchecked() {
		return dst, false, &UnlistedError{s}
	}
	if dst, complete, err = s.Aborted(dst, from, to); errors.Is(err, segment.ErrUnlisted) {
		err = &UnlistedError{s}
	}
	return dst, complete, err
}

// UnlistedError names a segment whose transaction index must be rebuilt or checked. The reader does that
// after it has released all segments.
type UnlistedError struct{ Segment *segment.Segment }

func (e *UnlistedError) Error() string { return e.Segment.Name() + ": " + segment.ErrUnlisted.Error() }

// Undecided is a transaction that was open where lost or damaged offsets begin. Only a read-only log opens with such a gap.
type Undecided struct {
	ProducerID  int64
	FirstOffset int64
	Lost        segment.OffsetRange
	Segment     int64 // base offset of the segment that had the lost offsets
}

// Overlaps reports whether the transaction may have records in [from, to) before the gap.
func (t Undecided) Overlaps(from, to int64) bool { return t.FirstOffset < to && from < t.Lost.First }

// Err returns the error for a reader of committed records that reaches the transaction.
func (t Undecided) Err() error {
	return &segment.CorruptionError{
		File: layout.LogName(t.Segment), BaseOffset: t.Segment,
		FirstOffset: t.Lost.First, LastOffset: t.Lost.Next - 1,
		Err: fmt.Errorf("a marker of producer %d may be lost with %v: %w", t.ProducerID, t.Lost, ErrOutcomeUnknown),
	}
}
