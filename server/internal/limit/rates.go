package limit

import (
	"maps"
	"sync"
	"time"
)

// maxDelay fits the protocol's throttle time.
const maxDelay = 24 * time.Hour

// Rates meters the bytes of each user. A user may be one second ahead of the rate.
type Rates struct {
	mu     sync.Mutex
	meters map[string]meter
}

type meter struct {
	ahead, rate float64 // bytes, and bytes per second
	at          time.Time
}

func (m meter) aheadAt(now time.Time) float64 { return max(0, m.ahead-m.rate*now.Sub(m.at).Seconds()) }

// Add counts n bytes, and returns how long the user must pause. A rate of 0 is no limit.
func (r *Rates) Add(user string, n int, rate float64) time.Duration {
	if rate == 0 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.meters == nil {
		r.meters = map[string]meter{}
	}
	now := time.Now()
	ahead := r.meters[user].aheadAt(now) + float64(n)
	r.meters[user] = meter{ahead, rate, now}
	return time.Duration(min(max(0, ahead/rate-1), maxDelay.Seconds()) * float64(time.Second))
}

// Sweep forgets the users who are not ahead.
func (r *Rates) Sweep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(r.meters, func(_ string, m meter) bool { return m.aheadAt(now) == 0 })
}
