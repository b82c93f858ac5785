package waiting

import (
	"context"
	"time"
)

// Pace limits reads and writes to a number of bytes per second, so that they do not starve other users
// of the disk. The zero value has no limit.
type Pace struct {
	BytesPerSecond int64
	due            time.Time // the time at which the bytes transferred so far no longer exceed the rate
}

const (
	// burst limits the credit for idle time, so that a pause is not followed by a flood.
	burst = 100 * time.Millisecond
	// nap is the shortest sleep worth taking.
	nap = 5 * time.Millisecond
)

// Take sleeps until the rate limit allows n more bytes. If ctx ends first, it returns the cause.
func (p *Pace) Take(ctx context.Context, n int) error {
	if p.BytesPerSecond <= 0 {
		return Err(ctx)
	}
	now := time.Now()
	if earliest := now.Add(-burst); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(time.Duration(float64(n) / float64(p.BytesPerSecond) * float64(time.Second)))
	wait := p.due.Sub(now)
	if wait < nap {
		return Err(ctx)
	}
	return Sleep(ctx, wait)
}
