package producerstate

import (
	"errors"
	"fmt"
)

// The reasons for which a batch is rejected; see Error.
var (
	// ErrOutOfOrderSequence means that the batch's sequence does not follow the producer's last
	// batch. Either the batch arrived early, or it is a retry that is too old to be detected as a
	// duplicate.
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrInvalidProducerEpoch means that a newer instance of the producer has taken over.
	ErrInvalidProducerEpoch = errors.New("producer epoch is no longer valid")
	// ErrInvalidTxnState means that a producer with an open transaction sent a non-transactional
	// batch.
	ErrInvalidTxnState = errors.New("a transaction is open")
	// ErrCoordinatorFenced means that another transaction coordinator has taken over.
	ErrCoordinatorFenced = errors.New("transaction coordinator is fenced")
	// ErrTooManyProducers means that the log has reached its limit of producers.
	ErrTooManyProducers = errors.New("too many producers")
	// ErrInvalidRecord means that clients may not write such a batch.
	ErrInvalidRecord = errors.New("clients may not write such a batch")
)

// An Error says why a batch was rejected. It matches its Reason with errors.Is. A rejected batch does
// not change the state.
type Error struct {
	Reason        error // one of the errors above
	ProducerID    int64
	ProducerEpoch int16 // the producer epoch in the batch
	BaseOffset    int64 // the base offset that the batch would have had

	// Got and Expected depend on Reason. For ErrOutOfOrderSequence they are the actual and the
	// expected base sequence. For ErrInvalidProducerEpoch and ErrCoordinatorFenced they are the
	// actual epoch and the lowest valid epoch. For ErrInvalidTxnState they are -1 and the first
	// offset of the open transaction. For ErrTooManyProducers they are the number of producers and
	// the limit. For ErrInvalidRecord both are -1.
	Got, Expected int64
}

func (e *Error) Error() string {
	what := fmt.Sprintf("producer %d, epoch %d: %v", e.ProducerID, e.ProducerEpoch, e.Reason)
	switch e.Reason {
	case ErrOutOfOrderSequence:
		return fmt.Sprintf("%s: %d, want %d", what, e.Got, e.Expected)
	case ErrInvalidProducerEpoch:
		return fmt.Sprintf("%s: want %d or above", what, e.Expected)
	case ErrInvalidTxnState:
		return fmt.Sprintf("%s since offset %d, and the batch is not part of it", what, e.Expected)
	case ErrCoordinatorFenced:
		return fmt.Sprintf("%s: coordinator epoch %d, want %d or above", what, e.Got, e.Expected)
	case ErrTooManyProducers:
		return fmt.Sprintf("%s: the limit for a partition is %d within 15 minutes (MaxProducers, seglog.max.producers); reuse producers", what, e.Expected)
	}
	return what
}

// Unwrap returns the Reason.
func (e *Error) Unwrap() error { return e.Reason }

// KafkaError returns the code that a broker would answer with (Errors.java):
// OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE,
// TRANSACTION_COORDINATOR_FENCED, POLICY_VIOLATION or INVALID_RECORD. None of them is retriable.
func (e *Error) KafkaError() int16 {
	switch e.Reason {
	case ErrOutOfOrderSequence:
		return 45
	case ErrInvalidProducerEpoch:
		return 47
	case ErrInvalidTxnState:
		return 48
	case ErrCoordinatorFenced:
		return 52
	case ErrTooManyProducers:
		return 44
	case ErrInvalidRecord:
		return 87
	}
	return -1 // UNKNOWN_SERVER_ERROR
}

func (b *Batch) refused(reason error, got, expected int64) *Error {
	return &Error{
		Reason: reason, ProducerID: b.ProducerID, ProducerEpoch: b.ProducerEpoch, BaseOffset: b.BaseOffset,
		Got: got, Expected: expected,
	}
}
