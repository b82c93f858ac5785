package checker

import (
	"math/rand/v2"
	"sync"
	"time"
)

// pace limits the rate of the writers. They run at their full rate around each fault, start and command, and
// at a tenth of it while the schedule only waits or reads. At a constant rate, a slow read would make the logs
// longer, and with them every later read.
type pace struct {
	mu        sync.Mutex
	fullUntil time.Time
	raised    chan struct{} // closed by the next call of raise
}

func newPace() *pace { return &pace{raised: make(chan struct{})} }

// raise sets the full rate for the next half second.
func (p *pace) raise() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fullUntil = time.Now().Add(500 * time.Millisecond)
	close(p.raised)
	p.raised = make(chan struct{})
}

// pause waits between two writes.
func (p *pace) pause(random *rand.Rand) {
	length := time.Duration(random.IntN(20)) * time.Millisecond
	p.mu.Lock()
	raised := p.raised
	if time.Now().After(p.fullUntil) {
		length *= 10
	}
	p.mu.Unlock()
	select {
	case <-raised:
	case <-time.After(length):
	}
}
