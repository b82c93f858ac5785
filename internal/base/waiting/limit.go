package waiting

import (
	"context"
	"time"
)

// Limit bounds the waits for something that may be away for long, such as a remote store. A nil
// Limit bounds nothing.
type Limit struct {
	timeout time.Duration
	reason  error
	ended   context.Context
	end     context.CancelFunc
}

// NewLimit returns a Limit that ends each wait after timeout. Err of the wait's context then
// returns reason.
func NewLimit(timeout time.Duration, reason error) *Limit {
	l := &Limit{timeout: timeout, reason: reason}
	l.ended, l.end = context.WithCancel(context.Background())
	return l
}

// Bound returns the context for a wait that begins now. The caller calls release after the wait.
func (l *Limit) Bound(parent context.Context) (ctx context.Context, release func()) {
	if l == nil {
		return parent, func() {}
	}
	ctx, stop := WithStop(parent)
	expire := func() { stop(l.reason) }
	timer, unwatch := time.AfterFunc(l.timeout, expire), context.AfterFunc(l.ended, expire)
	return ctx, func() {
		timer.Stop()
		unwatch()
		stop(nil)
	}
}

// EndAfter ends all present and future waits once grace has passed.
func (l *Limit) EndAfter(grace time.Duration) {
	if l != nil {
		time.AfterFunc(grace, l.end)
	}
}
