package compaction

import (
	"cmp"
	"errors"
	"slices"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// transactions follows the transactions of a log while it is read from front to back,
// across segments and groups of them. It says which batches belong to aborted ones and
// which markers have nothing left to mark. Kafka: CleanedTransactionMetadata.
type transactions struct {
	aborted []segment.AbortedTxn  // that have not begun yet, by first offset
	open    map[int64]*abortedTxn // by producer, those that have
	// committed holds the producers that have written batches of a non-aborted transaction since their
	// last marker. The value is true if one of those batches is readable.
	committed map[int64]bool
	start     int64 // the log start offset; batches below it are not readable
}

type abortedTxn struct {
	segment.AbortedTxn
	observed bool // one of its batches still exists, even if empty
}

// errUnlisted stops the cleaning of a log that lost its transaction index. Without the index, aborted
// records would appear committed and supersede records that really are.
var errUnlisted = errors.New("the transaction that the marker aborts is not in the transaction index")

// newTransactions takes the aborted transactions of a log whose markers are at from or
// above, and its log start. It keeps no part of txns.
func newTransactions(txns []segment.AbortedTxn, from, start int64) *transactions {
	t := &transactions{open: map[int64]*abortedTxn{}, committed: map[int64]bool{}, start: start}
	for _, a := range txns {
		if a.LastOffset >= from {
			t.aborted = append(t.aborted, a)
		}
	}
	slices.SortFunc(t.aborted, func(a, b segment.AbortedTxn) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return t
}

// begin opens the aborted transactions that start at or below offset.
func (t *transactions) begin(offset int64) {
	for len(t.aborted) > 0 && t.aborted[0].FirstOffset <= offset {
		a := t.aborted[0]
		t.aborted = t.aborted[1:]
		if o := t.open[a.ProducerID]; o == nil || o.LastOffset < a.FirstOffset {
			t.open[a.ProducerID] = &abortedTxn{AbortedTxn: a}
		}
	}
}

// data processes a data batch and reports whether it belongs to an aborted transaction.
func (t *transactions) data(b record.Batch) (aborted bool) {
	if !b.IsTransactional() {
		return false
	}
	t.begin(b.LastOffset())
	if a := t.open[b.ProducerID()]; a != nil && b.BaseOffset() >= a.FirstOffset && b.LastOffset() <= a.LastOffset {
		a.observed = true
		return true
	}
	t.committed[b.ProducerID()] = t.committed[b.ProducerID()] || b.LastOffset() >= t.start
	return false
}

// control processes a control batch of the given kind; none is true if the batch was emptied. done
// means that the batch is no longer needed and may eventually be removed. For an ABORT marker whose
// batches still exist, keep is its entry for the transaction index.
func (t *transactions) control(b record.Batch, kind record.ControlType, none bool) (done bool, keep *segment.AbortedTxn, err error) {
	t.begin(b.LastOffset())
	if none {
		return true, nil, nil
	}
	id := b.ProducerID()
	readable, committed := t.committed[id]
	switch kind {
	case record.Abort:
		a := t.open[id]
		delete(t.open, id)
		switch {
		case a != nil && a.observed:
			return false, &a.AbortedTxn, nil
		case a == nil && readable:
			return false, nil, errUnlisted
		}
		return true, nil, nil
	case record.Commit:
		delete(t.committed, id)
		return !committed, nil, nil
	}
	return false, nil, nil
}
