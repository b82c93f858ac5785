package consumer

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// replicate gives the topic "orders" a high watermark of its own.
func (h *house) replicate() {
	h.topics = map[string]seglog.Options{"orders": {Replicated: true, SegmentIndexBytes: 64 << 10}}
	h.reopen()
	h.topic("orders", 1)
}

func (h *house) setWatermark(offset int64) {
	h.t.Helper()
	got, err := h.log(orders).SetHighWatermark(offset)
	require.NoError(h.t, err)
	require.Equal(h.t, offset, got)
}

// pollAll polls until nothing more arrives.
func pollAll(t *testing.T, c *Consumer) (all []string) {
	for got := poll(t, c); len(got) > 0; got = poll(t, c) {
		all = append(all, got...)
	}
	return all
}

func TestALoweredWatermarkDelaysRecordsAndSkipsNone(t *testing.T) {
	ten := []string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9"}
	for _, perBatch := range []int{1, 2, 10} {
		for lowered := range int64(11) {
			t.Run(fmt.Sprintf("batches of %d, watermark %d", perBatch, lowered), func(t *testing.T) {
				turned(t, func(t *testing.T, h *house) {
					h.replicate()
					for i := 0; i < len(ten); i += perBatch {
						h.write(orders, ten[i:i+perBatch]...)
					}
					h.transaction(orders, 1, nil, "open")
					h.setWatermark(11)
					c := h.assigned(h.grouped(Options{OffsetReset: Earliest, Isolation: seglog.ReadCommitted, MaxPollRecords: 2}), orders)
					defer h.closeConsumer(c)
					got := poll(t, c)
					h.setWatermark(lowered)
					got = append(got, pollAll(t, c)...)
					require.NoError(t, c.CommitSync(t.Context(), nil))
					require.EqualValues(t, len(got), h.committed(orders))
					require.Equal(t, ten[:max(2, lowered)], got)
					h.setWatermark(11)
					require.Equal(t, ten, append(got, pollAll(t, c)...))
				})
			})
		}
	}
}

// A consumer that spins never lets the clock of the bubble advance, so this test then hangs.
func TestAConsumerWaitsForAMarkerAboveTheWatermarkAfterAReopen(t *testing.T) {
	for _, watermark := range []int64{4, 2} {
		turned(t, func(t *testing.T, h *house) {
			h.replicate()
			commit := seglog.Commit
			h.transaction(orders, 1, &commit, "0", "1", "2", "3")
			h.setWatermark(watermark)
			h.reopen()
			c := h.assigned(Options{OffsetReset: Earliest, Isolation: seglog.ReadCommitted}, orders)
			defer h.closeConsumer(c)
			require.Empty(t, poll(t, c))
			h.setWatermark(5)
			require.Equal(t, []string{"0", "1", "2", "3"}, poll(t, c))
		})
	}
}

// A group can have committed offsets above the watermark, because the watermark can go down.
func TestATruncationAboveTheWatermarkLowersCommits(t *testing.T) {
	for name, truncate := range map[string]func(*seglog.Log, int64) error{
		"the end": (*seglog.Log).TruncateTo,
		"fully":   (*seglog.Log).TruncateFullyAndStartAt,
	} {
		t.Run(name, func(t *testing.T) {
			turned(t, func(t *testing.T, h *house) {
				h.replicate()
				h.write(orders, "kept", "old", "old")
				h.setWatermark(3)
				c := h.assigned(h.grouped(Options{OffsetReset: Earliest}), orders)
				require.Len(t, pollAll(t, c), 3)
				h.closeConsumer(c)
				require.EqualValues(t, 3, h.committed(orders))

				h.setWatermark(1)
				require.NoError(t, truncate(h.log(orders), 1))
				require.EqualValues(t, 1, h.committed(orders))
				h.write(orders, "a", "b", "c")
				h.setWatermark(4)
				c = h.assigned(h.grouped(Options{OffsetReset: Earliest}), orders)
				defer h.closeConsumer(c)
				require.Equal(t, []string{"a", "b", "c"}, pollAll(t, c))
			})
		})
	}
}
