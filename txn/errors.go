package txn

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// RetryError says: make the same call again later. A full disk causes it, for example.
type RetryError struct{ Err error }

// AbortError says: the transaction cannot commit. Call Abort, and begin a new one.
type AbortError struct{ Err error }

// FatalError says: stop using this producer. Another one has taken its id, the
// coordinator is closed, a log has failed, or the call was a mistake of the program.
type FatalError struct{ Err error }

func (e *RetryError) Error() string { return e.Err.Error() + " (try again)" }
func (e *AbortError) Error() string { return e.Err.Error() + " (abort the transaction)" }
func (e *FatalError) Error() string { return e.Err.Error() + " (stop this producer)" }

// Unwrap returns the cause.
func (e *RetryError) Unwrap() error { return e.Err }

// Unwrap returns the cause.
func (e *AbortError) Unwrap() error { return e.Err }

// Unwrap returns the cause.
func (e *FatalError) Unwrap() error { return e.Err }

// Causes, for errors.Is. Errors of a log and of offsetslog are passed on as causes too.
var (
	ErrFenced          = coded(90, "PRODUCER_FENCED", "a newer producer has taken the transactional id")
	ErrUnknownProducer = coded(49, "INVALID_PRODUCER_ID_MAPPING", "the producer id does not belong to the transactional id")
	ErrInvalidState    = coded(48, "INVALID_TXN_STATE", "the call is not valid in the transaction's current state")
	ErrInvalidTimeout  = coded(50, "INVALID_TRANSACTION_TIMEOUT", "invalid transaction timeout")
	ErrInvalidID       = coded(42, "INVALID_REQUEST", "a transactional id needs 1 to 32767 bytes of UTF-8")
	ErrTooManyIDs      = coded(44, "POLICY_VIOLATION", "the limit of transactional ids is reached (Options.MaxIDs), and each has an open transaction")
	ErrInternalTopic   = coded(17, "INVALID_TOPIC_EXCEPTION", "only coordinators write to this topic")
	ErrNotFound        = coded(105, "TRANSACTIONAL_ID_NOT_FOUND", "no such transactional id")
	ErrNotAdded        = coded(120, "TRANSACTION_ABORTABLE", "the partition is not part of the transaction")
	ErrNotDurable      = coded(120, "TRANSACTION_ABORTABLE", "records of the transaction did not reach the disk")
	ErrConcurrent      = retriable(51, "CONCURRENT_TRANSACTIONS", "the previous transaction is not complete")
	ErrNotAvailable    = retriable(15, "COORDINATOR_NOT_AVAILABLE", "the transaction coordinator is not available")
	// ErrAborted reaches a producer whose transaction ended without it.
	ErrAborted = errors.New("the transaction was aborted by its timeout or by an operator")
)

var errClosed = fmt.Errorf("%w: %w", ErrNotAvailable, seglog.ErrClosed)

type codedError struct {
	kafka seglog.KafkaError
	text  string
}

func (e *codedError) Error() string { return e.text }

func coded(code int16, name, text string) error {
	return &codedError{seglog.KafkaError{Code: code, Name: name}, text}
}

func retriable(code int16, name, text string) error {
	return &codedError{seglog.KafkaError{Code: code, Name: name, Retriable: true}, text}
}

// lateError is ErrAborted. Kafka has no code for that, and answers with that of another error.
type lateError struct{ answer error }

func (lateError) Error() string { return ErrAborted.Error() }
func (lateError) Unwrap() error { return ErrAborted }

// KafkaErrorOf returns what a broker answers for an error of this package, of offsetslog
// or of a log.
func KafkaErrorOf(err error) seglog.KafkaError {
	if err == nil {
		return seglog.KafkaErrorOf(nil)
	}
	var late lateError
	if errors.As(err, &late) {
		err = late.answer
	}
	var e *codedError
	if errors.As(err, &e) {
		return e.kafka
	}
	return offsetslog.KafkaErrorOf(err)
}

func unavailable(err error) error { return fmt.Errorf("%w: %w", ErrNotAvailable, err) }

func isAny(err error, targets ...error) bool {
	for _, target := range targets {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}

// isFatal reports whether neither waiting nor a new transaction helps.
func isFatal(err error) bool {
	if isAny(err, ErrNotAvailable, ErrConcurrent) {
		return !errors.Is(err, seglog.ErrOffline) && isAny(err, seglog.ErrClosed, seglog.ErrFailed, seglog.ErrCorrupt, seglog.ErrTakenOver, errUnusable, errElsewhere)
	}
	return isAny(err, ErrFenced, ErrUnknownProducer, ErrInvalidState, ErrInvalidTimeout, ErrInvalidID, ErrTooManyIDs)
}

// advise gives an error the type that says what to do next.
func advise(err error) error {
	switch {
	case err == nil:
		return nil
	case isAny(err, ErrAborted, ErrNotDurable):
		return &AbortError{err}
	case isFatal(err):
		return &FatalError{err}
	}
	return &RetryError{err}
}

// definiteError matches all that its cause matches, except seglog.ErrUnconfirmed. It is for a call that has
// written nothing, and fails because of another call's write.
type definiteError struct{ cause error }

func (e definiteError) Error() string { return e.cause.Error() }

func (e definiteError) Is(target error) bool {
	return target != seglog.ErrUnconfirmed && errors.Is(e.cause, target)
}

func (e definiteError) As(target any) bool {
	_, unconfirmed := target.(**seglog.UnconfirmedError)
	return !unconfirmed && errors.As(e.cause, target)
}

func definite(err error) error {
	if errors.Is(err, seglog.ErrUnconfirmed) {
		return definiteError{err}
	}
	return err
}

// unconfirmed wraps an error that has followed the write of a decision at offset. It returns nil for nil.
func unconfirmed(log *seglog.Log, offset int64, err error) error {
	if err == nil {
		return nil
	}
	wait := func(ctx context.Context) error { return unconfirmed(log, offset, log.WaitDurable(ctx, offset+1)) }
	return &seglog.UnconfirmedError{BaseOffset: offset, LastOffset: offset, Err: err, Wait: wait}
}
