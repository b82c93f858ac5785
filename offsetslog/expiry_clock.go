package offsetslog

import (
	"slices"
	"sync"
	"time"
)

// expiryClock is the clock for offset expiry. It follows the wall clock, but subtracts recent forward
// jumps of the wall clock. Without this correction, an offset committed before a jump would expire
// early, and consumers would reread records.
type expiryClock struct {
	began time.Time // has a monotonic clock reading

	mu     sync.Mutex
	origin int64 // wall clock minus time.Since(c.began), at the last reading
	steps  []clockStep
}

type clockStep struct {
	millis int64
	seen   time.Duration // when the jump was seen, relative to expiryClock.began
}

// leastStep is the smallest forward change of the wall clock that counts as a jump. It is far larger
// than normal clock drift between two rounds of Expire.
const leastStep = time.Minute

func (c *expiryClock) start() {
	c.began = time.Now()
	c.origin = c.began.UnixMilli()
}

// now returns the corrected time in milliseconds since 1970. A forward jump is subtracted only until
// `retention` has elapsed, because by then the offsets committed before the jump have expired anyway.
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
