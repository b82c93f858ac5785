package waiting

import (
	"context"
	"time"
)

// Sleep waits for a time, or until ctx ends: then it returns Err.
func Sleep(ctx context.Context, wait time.Duration) error {
	if wait <= 0 {
		return Err(ctx)
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return Err(ctx)
	}
}
