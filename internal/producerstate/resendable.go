package producerstate

// Resendable returns, by producer id, the last offset of the oldest remembered batch. From that
// batch on, Check detects a retry as a duplicate.
func (m *Manager) Resendable() map[int64]int64 {
	oldest := make(map[int64]int64, len(m.all))
	for _, p := range m.all {
		if p.known > 0 {
			oldest[p.id] = p.batches[0].lastOffset
		}
	}
	return oldest
}
