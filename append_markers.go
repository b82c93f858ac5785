package seglog

import (
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog/record"
)

// This file has the appends that end a transaction.

// TransactionResult is how a transaction ends.
type TransactionResult int8

const (
	// Abort hides the records of the transaction from readers of committed records.
	Abort TransactionResult = iota
	// Commit makes the records of the transaction visible to readers of committed records.
	Commit
)

func (r TransactionResult) String() string {
	switch r {
	case Abort:
		return "abort"
	case Commit:
		return "commit"
	}
	return fmt.Sprintf("TransactionResult(%d)", int8(r))
}

// EndTransaction writes the marker that ends the open transaction of producer p, and returns the
// marker's offset. Only p.ID and p.Epoch are used. As on a broker, the marker is written even if no
// transaction is open. The call is refused if the producer was fenced by a newer epoch, or if a
// coordinator with a newer epoch has already written a marker for the producer.
func (l *Log) EndTransaction(p Producer, result TransactionResult, opts *AppendOptions) (AppendResult, error) {
	marker, err := l.endMarker(p.ID, p.Epoch, result, opts.coordinatorEpoch())
	if err == nil {
		err = l.settings().batchFits(marker)
	}
	var at AppendResult
	if err == nil {
		at, err = l.admitAndWrite(context.Background(), false, marker, opts)
	}
	if err != nil {
		return at, fmt.Errorf("%s transaction of producer %d: %w", result, p.ID, err)
	}
	return at, nil
}

// endMarker builds the batch that ends a transaction. It gets the append time like any other batch
// (LogValidator.assignOffsetsNonCompressed).
func (l *Log) endMarker(id int64, epoch int16, result TransactionResult, coordinatorEpoch int32) (record.Batch, error) {
	m := record.EndTxnMarker{CoordinatorEpoch: coordinatorEpoch}
	switch result {
	case Abort:
		m.Type = record.Abort
	case Commit:
		m.Type = record.Commit
	default:
		return record.Batch{}, invalid(fmt.Errorf("a transaction ends with %d or %d", Abort, Commit))
	}
	if id < 0 || epoch < 0 || coordinatorEpoch < 0 {
		return record.Batch{}, invalid(fmt.Errorf("producer %d, epoch %d, coordinator epoch %d: want 0 or above", id, epoch, coordinatorEpoch))
	}
	bytes, err := record.AppendEndTxnMarker(nil, record.EndTxnBatch{
		Timestamp: time.Now().UnixMilli(), ProducerID: id, ProducerEpoch: epoch, Marker: m,
	})
	if err != nil {
		return record.Batch{}, invalid(err)
	}
	b, err := record.Parse(bytes)
	if err == nil && l.settings().TimestampType == record.LogAppendTime {
		err = b.SetMaxTimestamp(record.LogAppendTime, b.MaxTimestamp())
	}
	return b, err
}

// AbortTransaction aborts a hanging transaction, which would otherwise block ReadCommitted readers
// for ever. First make sure that no producer or coordinator is going to end the transaction.
// AbortTransaction returns ErrNoTransaction if the producer has no open transaction.
func (l *Log) AbortTransaction(producerID int64, opts *AppendOptions) (AppendResult, error) {
	t := l.newTicket()
	err := l.retryWrite(context.Background(), false, func() (size int, err error) {
		l.append.Lock()
		defer l.append.Unlock()
		t.AppendResult, err = l.abortTransactionLocked(producerID, opts)
		return 0, err // MaxBytes does not apply to a marker
	})
	if err == nil {
		l.notifyReplicaChanged()
		err = l.finishAppend(&t, opts)
	}
	if err != nil {
		return t.AppendResult, fmt.Errorf("abort transaction of producer %d: %w", producerID, err)
	}
	return t.AppendResult, nil
}

// abortTransactionLocked writes the ABORT marker. It uses the producer's last coordinator epoch,
// unless opts has a newer coordinator epoch.
func (l *Log) abortTransactionLocked(producerID int64, opts *AppendOptions) (AppendResult, error) {
	if err := l.writableLocked(); err != nil {
		return AppendResult{}, err
	}
	known, found := l.producers.Producer(producerID)
	if !found || !known.HasOpenTxn() {
		return AppendResult{}, ErrNoTransaction
	}
	marker, err := l.endMarker(producerID, known.ProducerEpoch, Abort, max(opts.coordinatorEpoch(), known.CoordinatorEpoch))
	if err != nil {
		return AppendResult{}, err
	}
	return l.admitAndWriteLocked(marker, opts, nil)
}
