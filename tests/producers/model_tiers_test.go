package producers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog/internal/testkit"
)

// A tiered log must match the same model as a local log. Transactions span segments of both tiers.
func TestProducersOfATieredLogMatchTheModel(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := tieredProducers{newProducersModel(t, root, testkit.NewRemote(rapid.Uint64().Draw(t, "faults")))}
			defer m.clear()
			m.Grow(t)
			t.Repeat(rapid.StateMachineActions(m))
			m.Reopen(t)
			m.Check(t)
			m.remote.RequireTidy(t, m.log)
		})
	})
}

// tieredProducers adds the actions that only a tiered log has.
type tieredProducers struct{ *producersModel }

// Grow writes a few segments, and ends most transactions so that the segments can be tiered.
func (m tieredProducers) Grow(t *rapid.T) {
	for range rapid.IntRange(1, 3).Draw(t, "segments") {
		m.Append(t)
		m.EndTransaction(t)
		m.Append(t)
		m.Roll(t)
	}
	for range 4 {
		m.AbortTransaction(t)
	}
	if m.opts.Replicated {
		m.SetHighWatermark(t)
	}
	m.Offload(t)
}

func (m tieredProducers) Offload(t *rapid.T) {
	before := m.log.Tiers().RemoteEnd
	require.NoError(t, m.log.Offload(t.Context()))
	_, stable := m.stable()
	require.LessOrEqual(t, m.log.Tiers().RemoteEnd, max(before, stable), "an open transaction is not tiered")
}

// Wait lets the background work tier, offload and clean up.
func (m tieredProducers) Wait(t *rapid.T) {
	testkit.Pass(rapid.SampledFrom([]time.Duration{2 * time.Second, 2 * testkit.RemoteWindow}).Draw(t, "time"))
}

// hasEpochsOfTheStore reports whether a log that has lost its checkpoint has the right epoch for every offset again.
// That needs a store with all its records. The store may still lack a last epoch without records.
func (m *producersModel) hasEpochsOfTheStore() bool {
	if m.remote == nil || m.log.LeaderEpoch() > m.leader {
		return false
	}
	for offset := m.start; offset < m.end; offset++ {
		want := int32(-1)
		for _, e := range m.epochs {
			if e.start <= offset {
				want = e.epoch
			}
		}
		if m.log.LeaderEpochAt(offset) != want {
			return false
		}
	}
	return true
}
