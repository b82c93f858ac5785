package consumer

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/logtest"
)

// A truncation lowers the log end before it tells the consumers. This test polls in between. It uses the real clock,
// because the clock of a bubble does not advance while a goroutine waits for a mutex.
func TestAPollDuringATruncationContinuesAtItsOffset(t *testing.T) {
	h := &house{t: t, disk: logtest.NewDisk(logtest.DiskOptions{})}
	h.open()
	defer h.close()
	h.topic("orders", 1)
	h.write(orders, "kept", "kept")
	h.write(orders, "cut", "cut")
	c := h.assigned(Options{OffsetReset: Earliest}, orders)
	defer h.closeConsumer(c)
	require.NoError(t, c.Seek(orders, 4))

	short, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var polling sync.WaitGroup
	var batches []Batch
	var err error
	log, begun := h.log(orders), false
	h.disk.OnOp(func(logtest.Op) {
		if !begun && log.Offsets().End == 2 {
			begun = true
			polling.Go(func() { batches, err = c.Poll(short) })
			time.Sleep(100 * time.Millisecond) // nothing shows that the Poll is waiting for the truncation
		}
	})
	require.NoError(t, log.TruncateTo(2))
	h.disk.OnOp(nil)
	require.True(t, begun)
	h.write(orders, "a", "b", "c")
	polling.Wait()
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, values(batches))
}
