package waiting

import (
	"context"
	"sync"
	"sync/atomic"
)

// ForEach calls do(i) for each i in [0, n), on at most limit goroutines, and waits for all calls.
func ForEach(limit, n int, do func(i int)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(limit, n) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				do(i)
			}
		})
	}
	wg.Wait()
}

// InParallel is ForEach for calls that can fail. The first error cancels the running calls, and no
// further call starts.
func InParallel(ctx context.Context, limit, n int, do func(ctx context.Context, i int) error) error {
	ctx, stop := WithStop(ctx)
	defer stop(nil)
	ForEach(limit, n, func(i int) {
		if ctx.Err() != nil {
			return
		}
		if err := do(ctx, i); err != nil {
			stop(err)
		}
	})
	return Err(ctx)
}
