package producerstate

// Resendable maps each producer id to the last offset of the producer's oldest remembered batch.
// Check detects a retry of that batch, or of any later batch, as a duplicate.
func (m *Manager) Resendable() map[int64]int64 {
	oldest := make(map[int64]int64, len(m.all))
	for _, p := range m.all {
		if p.known > 0 {
			oldest[p.id] = p.batches[0].lastOffset
		}
	}
	return oldest
}
