package waiting

import (
	"context"
	"errors"
)

// Err returns the error that a call should return when ctx is done, or nil if ctx is not done. The
// error matches both ctx.Err() and context.Cause(ctx). If ctx has no separate cause, the error is
// ctx.Err() itself.
func Err(ctx context.Context) error {
	err := ctx.Err()
	if err == nil {
		return nil
	}
	cause := context.Cause(ctx)
	if s, ok := cause.(stopped); ok {
		return s.error
	}
	if errors.Is(cause, err) {
		return cause
	}
	return &ended{cause, err}
}

// ended wraps both a context's cause and its Err. Its message is the message of the cause.
type ended struct{ cause, err error }

func (e *ended) Error() string   { return e.cause.Error() }
func (e *ended) Unwrap() []error { return []error{e.cause, e.err} }

// WithStop is like context.WithCancelCause, but is for cancellations that seglog initiates, such as a
// Close. Err then returns only the cause, which does not match context.Canceled, because the user did
// not cancel anything.
func WithStop(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	return ctx, func(reason error) {
		if reason != nil {
			reason = stopped{reason}
		}
		cancel(reason)
	}
}

type stopped struct{ error }

func (s stopped) Unwrap() error { return s.error }
