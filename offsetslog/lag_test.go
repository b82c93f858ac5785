package offsetslog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// The log holds offsets [100, 130), so the lag is at most 30, however old the committed offset is.
func TestLagCountsOnlyRemainingRecords(t *testing.T) {
	h := newHarness(t, quiet)
	log := h.topic(orders, 130)
	require.NoError(t, log.DeleteBefore(100))
	for _, tt := range []struct {
		committed, want int64
		outOfRange      bool
	}{
		{0, 30, true}, {5, 30, true}, {99, 30, true}, {100, 30, false}, {101, 29, false}, {130, 0, false}, {131, 0, true},
	} {
		h.commit("g", orders, tt.committed)
		lags, err := h.Lags(ctx, "g")
		require.NoError(t, err)
		require.EqualValues(t, 100, lags[0].Start)
		require.EqualValues(t, 130, lags[0].End)
		require.Equal(t, tt.want, lags[0].Lag, "committed %d", tt.committed)
		require.Equal(t, tt.outOfRange, lags[0].OutOfRange, "committed %d", tt.committed)
		rows, err := h.Reset(ctx, ResetRequest{Group: "g", To: ToCurrent(), Clamp: true})
		require.NoError(t, err)
		require.Equal(t, tt.want, rows[0].Before.Lag)
		require.Equal(t, tt.want, rows[0].Lag)
	}
}

func TestLagIsZeroAfterAllRecordsAreDeleted(t *testing.T) {
	h := newHarness(t, quiet)
	log := h.topic(orders, 10)
	require.NoError(t, log.DeleteBefore(10))
	require.Equal(t, seglog.Offsets{Start: 10, Durable: 10, End: 10}, log.Offsets())
	h.commit("g", orders, 3)
	lags, err := h.Lags(ctx, "g")
	require.NoError(t, err)
	require.Zero(t, lags[0].Lag)
	require.True(t, lags[0].OutOfRange)
}
