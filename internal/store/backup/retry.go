package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

const (
	// DefaultTimeout is how long a request may go without progress before it is cancelled.
	DefaultTimeout = 30 * time.Second

	firstBackoff = 10 * time.Millisecond
	maxBackoff   = 2 * time.Second

	// bytesPerTimeout is the fewest bytes that the network is assumed to carry within one timeout. With a
	// timeout of 10 seconds, that is 4 KiB a second.
	bytesPerTimeout = 40 << 10
	// maxDoublings is the most times that the timeout of an attempt is doubled. It prevents an overflow.
	maxDoublings = 14
)

var (
	errStalled = errors.New("the store does not answer")
	// errNoProgress is the cause with which a stalled attempt is cancelled; see remote.Store.
	errNoProgress = fmt.Errorf("%w: %w", errStalled, context.DeadlineExceeded)
)

// request describes a request to the store, which client.do may attempt several times.
type request struct {
	verb, key string
	size      int64 // the most bytes that the request transfers
	// position, if not nil, measures progress across attempts. Its result grows whenever an attempt has
	// completed work that the next attempt need not repeat.
	position func() int
}

// attempt makes one request. It must call alive whenever it transfers bytes, to reset the stall timer.
type attempt func(ctx context.Context, alive func()) error

// link adapts the timeout of attempts to the speed of the network connection to the store.
//
// An attempt stalls if it shows no progress for the timeout. But a slow transfer also shows no progress if a
// proxy buffers the whole request or response. To let such a transfer finish, each stall doubles the timeout.
// The doubling stops once the timeout is long enough to transfer all bytes in flight at the slowest assumed
// rate (see bytesPerTimeout). The doubled timeout also applies to later requests, because they use the same
// network.
type link struct {
	mu        sync.Mutex
	doublings int
	inFlight  int64
}

// begin registers an attempt that transfers `size` bytes. `doublings` is how many times to double the
// attempt's timeout. `limit` is the most doublings allowed: enough to transfer all bytes in flight at the
// slowest assumed rate.
func (l *link) begin(size int64) (doublings, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight += size
	for limit < maxDoublings && bytesPerTimeout<<limit < l.inFlight {
		limit++
	}
	return min(l.doublings, limit), limit
}

// end records the outcome of an attempt that begin has registered. Later attempts get a longer timeout if
// this attempt has stalled, and a shorter timeout if it was quick.
func (l *link) end(size int64, doublings int, stalled, quick bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight -= size
	switch {
	case stalled:
		l.doublings = max(l.doublings, doublings+1)
	case quick:
		l.doublings = min(l.doublings, doublings-1)
	}
}

// do retries a request with exponential backoff until the request succeeds, fails permanently, or has
// been failing without progress for c.patience.
func (c *client) do(ctx context.Context, r request, try attempt) error {
	if r.position == nil {
		r.position = func() int { return 0 }
	}
	var giveUp time.Time
	backoff := waiting.Backoff{First: firstBackoff, Max: maxBackoff}
	for {
		if err := waiting.Err(ctx); err != nil {
			return err
		}
		position := r.position()
		longer, err := c.once(ctx, r.size, try)
		var local localError
		switch {
		case err == nil, errors.Is(err, remote.ErrExists):
			return err
		case errors.As(err, &local):
			return local.error
		case ctx.Err() != nil:
			return waiting.Err(ctx)
		case errors.Is(err, remote.ErrNotFound):
			return &DamageError{r.key, remote.ErrNotFound}
		}
		c.failures.Add(1)
		err = fmt.Errorf("%s: %w", strings.TrimSpace(r.verb+" "+r.key), err)
		if c.failed != nil {
			c.failed(err)
		}
		if c.patience == 0 || errors.Is(err, remote.ErrRefused) {
			return err
		}
		switch {
		case r.position() != position:
			giveUp = time.Now().Add(c.patience)
			backoff.Reset()
		case giveUp.IsZero():
			giveUp = time.Now().Add(c.patience)
		case time.Now().After(giveUp) && !(longer && c.answers(ctx)):
			return err
		}
		pause := backoff.Next()
		if ended := waiting.Sleep(ctx, pause/2+rand.N(pause/2)); ended != nil {
			return fmt.Errorf("%w; before that: %v", ended, err)
		}
	}
}

// once makes one attempt. The result `longer` is true if the attempt has stalled and the next attempt will
// get a longer timeout.
func (c *client) once(ctx context.Context, size int64, try attempt) (longer bool, err error) {
	c.requests.Add(1)
	size = min(size, bytesPerTimeout<<maxDoublings)
	doublings, limit := c.link.begin(size)
	timeout := max(c.timeout, c.timeout<<doublings)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(timeout, func() { cancel(errNoProgress) })
	defer watchdog.Stop()
	began := time.Now()
	err = try(ctx, func() { watchdog.Reset(timeout) })
	stalled := err != nil && errors.Is(context.Cause(ctx), errStalled)
	longer = stalled && doublings < limit
	// A quick attempt shortens the timeout of later attempts. An attempt is quick if it has succeeded within an
	// eighth of its timeout. It must also have been large, because a small request does not show how long a
	// large one needs. The condition doublings < limit checks the size: link.begin raises `limit` as more bytes
	// are in flight.
	quick := err == nil && doublings > 0 && doublings < limit && time.Since(began) < timeout/8
	c.link.end(size, doublings, longer, quick)
	if stalled {
		err = fmt.Errorf("%w for %v", errStalled, timeout)
	}
	return longer, err
}

// answers reports whether the store answers a small request. The result distinguishes a slow network from an
// outage.
func (c *client) answers(ctx context.Context) bool {
	_, err := c.once(ctx, 0, func(ctx context.Context, _ func()) error {
		r, err := c.store.Read(ctx, yieldKey(0), 0, 1)
		if err == nil {
			_ = r.Close()
		}
		return err
	})
	return err == nil || errors.Is(err, remote.ErrNotFound)
}
