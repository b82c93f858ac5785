package consumer

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
)

func TestAConsumerSkipsNothingWhileAnotherProcessCompacts(t *testing.T) {
	effort.Slow(t)
	for seed := range level.Seeds(effort.Size(5, 30)) {
		t.Run("", func(t *testing.T) {
			writer, fsys := testkit.Lockstep(t, "/dir/orders-0", 8, seed)
			source := testkit.OpenDir(t, "/dir", seglog.DirOptions{FS: fsys, ReadOnly: true})
			opts := AppOptions("g", newHouse(t).store)
			opts.RefreshInterval, opts.MaxPollRecords = time.Nanosecond, 1 // so it refreshes while it lags
			c, err := New(source, opts)
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			require.NoError(t, c.Assign(t.Context(), orders))
			const last = 47 // of the first eight segments
			found := []int64{-1}
			for found[len(found)-1] < last {
				batches, err := c.Poll(t.Context())
				require.NoError(t, err)
				for _, b := range batches {
					found = append(found, testkit.OffsetsOf(b.Records)...)
				}
			}
			kept := writer.Kept()
			for kept[len(kept)-1] > last {
				kept = kept[:len(kept)-1]
			}
			require.NoError(t, testkit.Complete(found, kept))
		})
	}
}
