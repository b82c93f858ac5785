package kafka

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Throttle tracks the pauses that a cluster's brokers request when a client exceeds a quota (KIP-219, KIP-599).
// A broker reads no request from the connection during such a pause. All timeouts of a Client therefore use the
// clock of its Throttle, which stops during the pauses. The zero value is ready to use.
type Throttle struct {
	// Notify, if not nil, is called from any goroutine with each pause.
	Notify func(pause time.Duration)

	mu    sync.Mutex
	until time.Time     // when the last pause ends
	total time.Duration // of all pauses up to that time; an overlap counts once
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (t *Throttle) OnBrokerThrottle(_ kgo.BrokerMetadata, pause time.Duration, afterResponse bool) {
	if afterResponse { // Kafka before 2.0 delays the response instead
		t.add(pause)
	}
	if t.Notify != nil {
		t.Notify(pause)
	}
}

func (t *Throttle) add(pause time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if more := pause - max(t.until.Sub(now), 0); more > 0 {
		t.until, t.total = now.Add(pause), t.total+more
	}
}

// Pauses returns the time that has passed in pauses, and the rest of the current pause.
func (t *Throttle) Pauses() (passed, remaining time.Duration) { return t.pausesAt(time.Now()) }

func (t *Throttle) pausesAt(now time.Time) (passed, remaining time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	remaining = max(t.until.Sub(now), 0)
	return t.total - remaining, remaining
}

// Now returns the time of a clock that stops during the pauses. Compare it only with other results of Now.
func (t *Throttle) Now() time.Time {
	now := time.Now()
	passed, _ := t.pausesAt(now)
	return now.Add(-passed)
}

// Since is like time.Since for a result of Now.
func (t *Throttle) Since(began time.Time) time.Duration { return t.Now().Sub(began) }

// timeLeft returns the real time until Now reaches `due` if no further pause comes, or 0 if it has reached it.
func (t *Throttle) timeLeft(due time.Time) time.Duration {
	left := due.Sub(t.Now())
	if left <= 0 {
		return 0
	}
	_, remaining := t.Pauses()
	return left + remaining
}

// withTimeout is like context.WithTimeout on the clock of Now. The context's error is context.Canceled.
func (t *Throttle) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	due := t.Now().Add(timeout)
	go func() {
		defer cancel()
		for left := timeout; left > 0; left = t.timeLeft(due) {
			select {
			case <-time.After(left):
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// throttledConn is a connection whose deadlines use the clock of a Throttle. franz-go waits for the end of a
// pause before it writes a request, but its deadlines ignore a pause that begins while a request is in flight.
type throttledConn struct {
	net.Conn
	read, write deadline
}

func (t *Throttle) wrap(conn net.Conn) net.Conn {
	return &throttledConn{conn, deadline{clock: t, apply: conn.SetReadDeadline}, deadline{clock: t, apply: conn.SetWriteDeadline}}
}

func (c *throttledConn) SetReadDeadline(at time.Time) error  { return c.read.set(at) }
func (c *throttledConn) SetWriteDeadline(at time.Time) error { return c.write.set(at) }

func (c *throttledConn) SetDeadline(at time.Time) error {
	return errors.Join(c.read.set(at), c.write.set(at))
}

func (c *throttledConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); n > 0 || !c.read.extend(err) {
			return n, err
		}
	}
}

func (c *throttledConn) Write(p []byte) (written int, err error) {
	for {
		n, err := c.Conn.Write(p[written:])
		if written += n; !c.write.extend(err) {
			return written, err
		}
	}
}

// deadline is the deadline of one direction of a throttledConn.
type deadline struct {
	clock *Throttle
	apply func(time.Time) error

	mu  sync.Mutex
	due time.Time // on the clock; zero if the deadline must not be extended
}

func (d *deadline) set(at time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.due = time.Time{}
	if left := time.Until(at); left > 0 { // a deadline in the past cancels a request
		d.due = d.clock.Now().Add(left)
	}
	return d.apply(at)
}

// extend reports whether err is a timeout that came early because of pauses. If so, it sets a later deadline.
func (d *deadline) extend(err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	left := d.clock.timeLeft(d.due)
	return left > 0 && d.apply(time.Now().Add(left)) == nil
}
