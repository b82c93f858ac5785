package consumer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func TestAPollWaitsWhileItsPartitionIsOffline(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "a")
		c := h.subscribed(Options{OffsetReset: Earliest}, "orders")
		require.Equal(t, []string{"a"}, poll(t, c))
		done := make(chan error, 1)
		go func() {
			time.Sleep(time.Second)                                                                                                            // on the fake clock: the poll is waiting by then
			_, err := h.dir.Reindex(t.Context(), "orders", 0, seglog.ReindexOptions{Progress: func(int64, int64) { time.Sleep(time.Second) }}) // keeps the partition offline
			h.write(orders, "b")
			done <- err
		}()
		batches, err := c.Poll(t.Context())
		require.NoError(t, <-done)
		require.NoError(t, err)
		require.Equal(t, []string{"b"}, values(batches))
		require.NoError(t, c.Close())
	})
}
