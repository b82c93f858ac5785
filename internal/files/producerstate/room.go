package producerstate

import (
	"math"
	"time"
)

// longestRetry is an upper bound on how long a client keeps retrying a batch. Clients give up much
// sooner: the Java client after 2 minutes, and librdkafka after 5.
const longestRetry = 15 * time.Minute

func (m *Manager) retryWindow() time.Duration {
	return time.Duration(min(longestRetry.Milliseconds(), m.opts.ProducerIDExpiration)) * time.Millisecond
}

// MakeRoom rejects the batch of a new producer if there are already `limit` producers, even after
// evicting idle producers. It never evicts a producer that wrote recently, because a retry from that
// producer would then be stored twice. A limit of 0 means no limit. Transactional producers are
// exempt, because the transaction coordinator limits their number.
func (m *Manager) MakeRoom(b Batch, limit int) error {
	if limit <= 0 || len(m.all) < limit || b.Transactional || m.producers[b.ProducerID] != nil {
		return nil
	}
	if running := time.Since(m.began); running >= m.searched {
		m.searched = running + time.Second // search at most once a second, so that rejections stay cheap
		// For a producer loaded from a snapshot, only the record timestamp is known, and it may be in
		// the future. So use timestamps only until the Manager has run for a whole retry window.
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
