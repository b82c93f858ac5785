package waiting

import (
	"context"
	"time"
)

// Sleep waits for the given duration. If ctx is done first, Sleep returns Err(ctx).
func Sleep(ctx context.Context, wait time.Duration) error {
	if wait <= 0 {
		return Err(ctx)
	}
	select {
	case <-time.After(wait):
		return nil
	case <-ctx.Done():
		return Err(ctx)
	}
}

// Backoff gives the pauses between the attempts of a retry loop. They double from First up to Max.
type Backoff struct {
	First, Max time.Duration
	last       time.Duration
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(b.First, 2*b.last), b.Max)
	return b.last
}

// Reset makes the next pause First again.
func (b *Backoff) Reset() { b.last = 0 }
