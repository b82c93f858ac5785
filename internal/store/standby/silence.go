package standby

import (
	"time"

	"github.com/seglog/seglog/internal/store/backup"
)

// maxHeartbeat bounds the interval that a claim can announce.
const maxHeartbeat = 24 * time.Hour

// heartbeatOf returns the time between two heartbeats of the newest writer, or 0 if it sends none.
func heartbeatOf(s *backup.State) time.Duration {
	return time.Duration(min(max(s.Claim.HeartbeatMillis, 0), maxHeartbeat.Milliseconds())) * time.Millisecond
}

// silence measures, on the local monotonic clock, how long the store has answered without a sign of the writer.
type silence struct {
	length time.Duration
	last   time.Time // the end of the last poll that counts; zero after a reset
	probed bool      // the store has taken a write in the second half of the timeout
}

func (s *silence) reset() { *s = silence{} }

// skip leaves out the time since the last poll. A request has failed in it, so the writer's may have failed too.
func (s *silence) skip() { s.last = time.Time{} }

// observe records a successful poll. The time since the previous one counts only up to a sixth of the timeout,
// because a stalled store or a paused standby says nothing about the writer.
func (s *silence) observe(now time.Time, alive bool, timeout time.Duration) {
	if alive {
		s.reset()
	} else if !s.last.IsZero() {
		s.length += min(now.Sub(s.last), timeout/6)
	}
	s.last = now
}

// noteWrite records that the store has taken a write. The second half of the timeout begins with a write.
func (s *silence) noteWrite(now time.Time, timeout time.Duration) {
	if s.length >= timeout/2 && !s.probed {
		*s = silence{length: timeout / 2, last: now, probed: true}
	}
}
