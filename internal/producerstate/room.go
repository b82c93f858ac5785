package producerstate

import (
	"math"
	"time"
)

// longestRetry bounds the time in which a client sends a batch again. Clients give up far
// sooner: Java's after 2 minutes, librdkafka after 5.
const longestRetry = 15 * time.Minute

func (m *Manager) retryWindow() time.Duration {
	return time.Duration(min(longestRetry.Milliseconds(), m.opts.ProducerIDExpiration)) * time.Millisecond
}

// MakeRoom refuses a new producer's batch if there are already limit producers. It first evicts
// idle ones. It keeps those that wrote recently, because their retries would be stored twice. A
// limit of 0 means no limit. Transactional producers are exempt: coordinators limit them.
func (m *Manager) MakeRoom(b Batch, limit int) error {
	if limit <= 0 || len(m.all) < limit || b.Transactional || m.producers[b.ProducerID] != nil {
		return nil
	}
	if running := time.Since(m.began); running >= m.searched {
		m.searched = running + time.Second // a flood of refusals must stay cheap
		// Of a producer from a snapshot only the timestamp is known, which may lie in the future.
		idle := int64(math.MaxInt64)
		if running < m.retryWindow() {
			idle = time.Now().Add(-m.retryWindow()).UnixMilli()
		}
		for i := len(m.all) - 1; i >= 0; i-- {
			if p := m.all[i]; !p.open() && p.safeUntil <= running && p.lastTimestamp <= idle {
				m.remove(p)
			}
		}
	}
	if len(m.all) >= limit {
		return b.refused(ErrTooManyProducers, int64(len(m.all)), int64(limit))
	}
	return nil
}
