package waiting

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// Pending is a set of running operations. Unlike with a sync.RWMutex, a caller that waits for them delays no new one,
// and can give up. The zero value is empty.
type Pending struct {
	mu      sync.Mutex
	running map[chan struct{}]bool
}

// Begin adds an operation, which runs until the first call of the returned function.
func (p *Pending) Begin() (end func()) {
	ended := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running == nil {
		p.running = map[chan struct{}]bool{}
	}
	p.running[ended] = true
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.running, ended)
		close(ended)
	})
}

// Wait returns when the operations that began before the call have ended, or with the error of ctx.
func (p *Pending) Wait(ctx context.Context) error {
	p.mu.Lock()
	running := slices.Collect(maps.Keys(p.running))
	p.mu.Unlock()
	for _, ended := range running {
		select {
		case <-ended:
		case <-ctx.Done():
			return Err(ctx)
		}
	}
	return nil
}
