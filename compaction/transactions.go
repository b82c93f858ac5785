package compaction

import (
	"cmp"
	"errors"
	"slices"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// transactions tracks the transactions of a log while the log is read from front to back, across
// segments and groups. It determines which batches belong to aborted transactions, and which markers
// end a transaction that has no batches left. Kafka: CleanedTransactionMetadata.
type transactions struct {
	aborted []segment.AbortedTxn  // aborted transactions not reached yet, by first offset
	open    map[int64]*abortedTxn // aborted transactions in progress, by producer id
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
// records would appear committed, and would supersede records that really are committed.
var errUnlisted = errors.New("the transaction that the marker aborts is not in the transaction index")

// newTransactions returns a tracker for a pass that begins at the offset `from`. It copies the aborted
// transactions in txns whose marker offset is >= from. `start` is the log start offset.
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

// control processes a control batch of the given kind. The argument `none` is true if the batch has no
// records. The result `done` means that the batch is no longer needed and may eventually be removed.
// If b is an ABORT marker and batches of its transaction still exist, `keep` is the entry for the
// transaction index.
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
