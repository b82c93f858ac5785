package consumer

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecreatedPartitionIsReadFromItsStart(t *testing.T) {
	for _, reset := range []OffsetReset{Earliest, Latest, None} {
		h := newHouse(t)
		h.writeN(orders, 0, 2)
		var told error
		c, err := New(h.dir, Options{
			Group: "g", Coordinator: h.store, OffsetReset: reset, ManualCommit: true,
			Events: Events{Reset: func(_ tp, _, _ int64, cause error) { told = cause }},
		})
		require.NoError(t, err)
		require.NoError(t, c.Assign(t.Context(), orders))
		require.NoError(t, c.Seek(orders, 0))
		require.Len(t, poll(t, c), 2)
		require.NoError(t, h.log(orders).Close())
		h.write(orders, "reopened")
		require.Equal(t, []string{"reopened"}, poll(t, c), "a reopened log is the same partition")
		require.NoError(t, c.CommitSync(t.Context(), nil))

		require.NoError(t, h.dir.DeletePartition("orders", 0))
		h.write(orders, "a", "b", "c", "d")
		require.ErrorIs(t, c.CommitSync(t.Context(), nil), ErrStale)
		committed, err := c.Committed(t.Context(), orders)
		require.NoError(t, err)
		require.EqualValues(t, -1, committed[0].Offset)
		if reset == None {
			_, told = c.Poll(t.Context())
			require.NoError(t, c.SeekToBeginning(orders))
		}
		require.Equal(t, []string{"a", "b", "c", "d"}, poll(t, c))
		require.ErrorIs(t, told, ErrRecreated)
		require.NoError(t, c.CommitSync(t.Context(), nil))
		require.NoError(t, c.Close())
	}
}
