package producerstate

import "time"

// retryWindow is how long a producer is safe from MakeRoom. Clients give up on a batch far
// sooner: Java's after 2 minutes, librdkafka after 5.
const retryWindow = 15 * time.Minute

// MakeRoom refuses the batch of a new producer if there are limit others. It first forgets
// those that are idle. It keeps those with recent timestamps, because their retries would
// be stored twice. A limit of 0 is none. Coordinators limit transactional producers.
func (m *Manager) MakeRoom(b Batch, limit int) error {
	if limit <= 0 || len(m.all) < limit || b.Transactional || m.producers[b.ProducerID] != nil {
		return nil
	}
	if now := time.Now(); now.Unix() != m.searched { // a flood of refusals must stay cheap
		m.searched = now.Unix()
		idle := now.UnixMilli() - min(retryWindow.Milliseconds(), m.opts.ProducerIDExpiration)
		for i := len(m.all) - 1; i >= 0; i-- {
			if p := m.all[i]; !p.open() && p.lastTimestamp <= idle {
				m.remove(p)
			}
		}
	}
	if len(m.all) >= limit {
		return b.refused(ErrTooManyProducers, int64(len(m.all)), int64(limit))
	}
	return nil
}
