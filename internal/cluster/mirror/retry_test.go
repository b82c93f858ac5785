package mirror

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
)

func TestAFailedPartitionIsTriedAgainAfterGrowingPauses(t *testing.T) {
	c, p := New(nil, nil, Options{Follow: true, Persist: true, Interval: time.Second}), &partition{active: true}
	var pauses []float64
	fail := func() {
		require.NoError(t, c.fail(t.Context(), seglog.ErrRemoteUnavailable, p))
		require.False(t, c.due(p))
		pauses = append(pauses, c.failures[p.TopicPartition].pause.Seconds())
	}
	for range 9 {
		fail()
	}
	c.succeed(p)
	fail()
	require.Equal(t, []float64{2, 4, 8, 16, 32, 64, 128, 150, 150, 2}, pauses)
}

func TestARepairOfTheSourceDoesNotStopAPartition(t *testing.T) {
	effort.Slow(t)
	c, p := New(nil, nil, Options{Follow: true, Persist: true}), &partition{active: true}
	require.NoError(t, c.fail(t.Context(), fmt.Errorf("records: %w", seglog.ErrOffline), p))
	require.Empty(t, c.failures)
	require.True(t, c.relist)
	require.True(t, c.due(p))
}
