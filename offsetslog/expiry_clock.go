package offsetslog

import (
	"slices"
	"sync"
	"time"
)

// expiryClock is the wall clock without its recent steps forward. A commit that was stamped
// before such a step would otherwise expire early, and its records be read again.
type expiryClock struct {
	began time.Time // with a monotonic reading

	mu     sync.Mutex
	origin int64 // the wall clock minus the time since began, at the last reading
	steps  []clockStep
}

type clockStep struct {
	millis int64
	seen   time.Duration // since began
}

// leastStep is far above what a clock drifts between two rounds of Expire.
const leastStep = time.Minute

func (c *expiryClock) start() {
	c.began = time.Now()
	c.origin = c.began.UnixMilli()
}

// now returns milliseconds since the epoch. A forward step is subtracted for the duration retention:
// by then, offsets committed before it have expired anyway.
func (c *expiryClock) now(retention time.Duration) int64 {
	now := time.Now()
	return c.at(now.UnixMilli(), now.Sub(c.began), retention)
}

func (c *expiryClock) at(wall int64, running, retention time.Duration) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	origin := wall - running.Milliseconds()
	if step := origin - c.origin; step >= leastStep.Milliseconds() {
		c.steps = append(c.steps, clockStep{step, running})
	}
	c.origin = origin
	c.steps = slices.DeleteFunc(c.steps, func(s clockStep) bool { return running-s.seen >= retention })
	for _, s := range c.steps {
		wall -= s.millis
	}
	return wall
}
