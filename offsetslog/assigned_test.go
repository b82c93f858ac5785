package offsetslog

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAReaderThatStartsDuringAResetGetsTheNewOffset(t *testing.T) {
	h := newHarness(t, Options{})
	h.topic(orders, 10)
	h.commit("g", orders, 7)
	starting := Target{"to the start", func(timeSearch, Lag) (int64, error) {
		t.Cleanup(h.HoldOffsets("g"))
		require.ErrorIs(t, h.fetch("g", orders, true).Err, ErrUnstable)
		return 0, nil
	}}
	_, err := h.Reset(ctx, ResetRequest{Group: "g", To: starting, Execute: true})
	require.NoError(t, err)
	require.NoError(t, h.fetch("g", orders, true).Err)
	require.Zero(t, h.fetch("g", orders, true).Offset)
	_, err = h.Reset(ctx, ResetRequest{Group: "g", To: ToLatest()})
	require.ErrorIs(t, err, ErrAssigned)
}
