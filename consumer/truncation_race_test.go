package consumer

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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

// A Poll that waited for the truncation would wait for ever here, so a timer of the real clock ends the test.
func TestAPollDuringATruncationEndsWithItsContext(t *testing.T) {
	h := newHouse(t)
	h.writeN(orders, 0, 4)
	c := h.assigned(h.grouped(Options{}), orders)
	defer h.closeConsumer(c)
	require.Len(t, values(mustPoll(t, c)), 4)
	log := h.log(orders)
	var begun atomic.Bool
	h.disk.OnOp(func(logtest.Op) {
		if log.Offsets().End != 2 || begun.Swap(true) {
			return
		}
		ended := make(chan error, 1)
		go func() {
			_, err := tryPoll(c)
			ended <- err
		}()
		select {
		case err := <-ended:
			assert.ErrorIs(t, err, context.DeadlineExceeded)
		case <-time.After(time.Minute):
			t.Error("the Poll waits for the truncation")
		}
	})
	require.NoError(t, log.TruncateTo(2))
	h.disk.OnOp(nil)
	require.True(t, begun.Load())
	h.write(orders, "a", "b", "c")
	require.Equal(t, []string{"a", "b", "c"}, values(mustPoll(t, c)))
}
