package seglog

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/record"
)

// This file finds the transactions at which a read would stop for ever.

// HangingTransactionError is the error of a read that has reached a transaction which nothing will end: it began before
// the log was opened, its producer has not continued it since, and no coordinator of this process knows it. End it with
// [Log.AbortTransaction] or [Log.EndTransaction]. If it belongs to a coordinator, open that instead, because it may have
// committed the transaction in other partitions. The error matches ErrTransactionOpen.
//
// A read-only log and one with Options.Replicated never return it, because their writer or leader may end the transaction.
type HangingTransactionError struct {
	Transaction
	// Dir is the directory of the log.
	Dir string

	mayHaveCoordinator bool // the log directory has one, which is not open
}

func (e *HangingTransactionError) Error() string {
	remedy := "to discard its records,"
	if e.mayHaveCoordinator {
		remedy = "if a coordinator has begun it, open the log directory with embedded.Open or txn.Open, which ends it; otherwise, " + remedy
	}
	return fmt.Sprintf("the transaction of producer %[1]d at offset %[2]d began before the log was opened, and no coordinator will end it; "+
		"%[3]s call Log.AbortTransaction(%[1]d, nil), or stop the program and run: logtool transactions %[4]s --abort %[1]d --yes",
		e.ProducerID, e.FirstOffset, remedy, fault.ShellWord(e.Dir))
}

// Unwrap returns ErrTransactionOpen.
func (e *HangingTransactionError) Unwrap() error { return ErrTransactionOpen }

// inheritedBelow returns the offset after the batches that were written before this process opened the partition.
func (l *Log) inheritedBelow() int64 { return min(l.inherited.Load(), l.truncatedSince(0)) }

// CheckHanging returns a *HangingTransactionError if such a transaction keeps the last stable offset below `to`.
func (l logHooks) CheckHanging(to int64) error {
	first := l.unstable.Load()
	if first >= min(to, l.inherited.Load()) {
		return nil
	}
	return l.findHanging(func(t Transaction) bool { return t.FirstOffset == first })
}

// explainOpen returns a *HangingTransactionError if the record at offset belongs to such a transaction.
func (l *Log) explainOpen(offset int64) error {
	if l.unstable.Load() >= l.inherited.Load() {
		return nil
	}
	producer, err := l.reader.ProducerAt(offset)
	if err != nil {
		return err
	}
	return l.findHanging(func(t Transaction) bool { return t.ProducerID == producer && t.FirstOffset <= offset })
}

// explained adds the remedy to the error of a get in a hanging transaction.
func (l *Log) explained(err error, offset int64) error {
	var hanging *HangingTransactionError
	if errors.Is(err, ErrTransactionOpen) && errors.As(l.explainOpen(offset), &hanging) {
		return fmt.Errorf("get offset %d: %w", offset, hanging)
	}
	return err
}

// findHanging returns the error for the chosen transaction, if it hangs.
func (l *Log) findHanging(chosen func(Transaction) bool) error {
	t, found := l.findAbandoned(chosen)
	if !found {
		return nil
	}
	running, willEnd := false, false
	if l.owner != nil {
		running, willEnd = l.owner.askCoordinator(t)
	}
	// The coordinator may have ended it, and forgotten it, since the first search.
	if _, found := l.findAbandoned(func(now Transaction) bool { return now == t }); willEnd || !found {
		return nil
	}
	stored, err := l.files.HasCoordinators()
	return &HangingTransactionError{Transaction: t, Dir: l.files.Path, mayHaveCoordinator: !running && (stored || err != nil)}
}

// findAbandoned returns the chosen open transaction, if all its records are inherited.
func (l *Log) findAbandoned(chosen func(Transaction) bool) (_ Transaction, found bool) {
	l.append.Lock()
	defer l.append.Unlock()
	if copied := l.append.replicated; copied.First < copied.Next { // the marker will be copied too
		return Transaction{}, false
	}
	for open := range l.producers.OpenTransactions() {
		if t := transactionOf(open); chosen(t) {
			p, _ := l.producers.Producer(t.ProducerID)
			return t, max(t.FirstOffset, p.LastOffset) < l.inheritedBelow()
		}
	}
	return Transaction{}, false
}

// checkAbandonedLocked refuses the records of a restarted producer while its inherited transaction is open, because the
// next marker would commit that too. The server leaves this to its coordinator, as Kafka does.
func (l *Log) checkAbandonedLocked(b record.Batch) error {
	if l.unstable.Load() >= l.inherited.Load() || b.IsControl() {
		return nil
	}
	p, known := l.producers.Producer(b.ProducerID())
	abandoned := known && p.CurrentTxnFirstOffset >= 0 && p.LastOffset < l.inheritedBelow() && p.ProducerEpoch < b.ProducerEpoch()
	if !abandoned || l.owner != nil && l.owner.served() {
		return nil
	}
	return fmt.Errorf("producer %[1]d: %[2]w since offset %[3]d, from its earlier epoch %[4]d; to discard those records, call Log.AbortTransaction(%[1]d, nil)",
		b.ProducerID(), ErrInvalidTxnState, p.CurrentTxnFirstOffset, p.ProducerEpoch)
}
