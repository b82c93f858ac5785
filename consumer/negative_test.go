package consumer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/offsetslog"
)

// A client of the same group may have committed -1 or -2 to reset its position.
func TestANegativeCommitCountsAsNone(t *testing.T) {
	for _, offset := range []int64{-1, -2} {
		h := newHouse(t)
		h.writeN(orders, 0, 3)
		commit := offsetslog.Commit{TopicPartition: orders, Offset: offset}
		require.NoError(t, h.store.Commit(ctx, offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{commit}}))

		strict := h.assigned(h.grouped(Options{OffsetReset: None}), orders)
		_, err := tryPoll(strict)
		require.ErrorIs(t, err, ErrNoOffset)
		h.closeConsumer(strict)
		require.Equal(t, offset, h.committed(orders))

		c := h.assigned(h.grouped(Options{OffsetReset: Earliest}), orders)
		require.Equal(t, []string{"0", "1", "2"}, poll(t, c))
		finish(t, c)
		require.EqualValues(t, 3, h.committed(orders))
	}
}
