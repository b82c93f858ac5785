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
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return Err(ctx)
	}
}
