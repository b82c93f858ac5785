package waiting

import (
	"context"
	"errors"
)

// Err is the error that a call returns once ctx has ended, and nil before. It matches both
// ctx.Err() and context.Cause(ctx). Without a cause of its own it is ctx.Err() itself.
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

// ended has the text of the cause.
type ended struct{ cause, err error }

func (e *ended) Error() string   { return e.cause.Error() }
func (e *ended) Unwrap() []error { return []error{e.cause, e.err} }

// WithStop is context.WithCancelCause for a reason of seglog's own, such as a Close. Err
// returns that reason alone, because the caller has canceled nothing.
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
