package limit

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Forty busy clients share room for four requests, and a round of them takes longer than patience.
func TestNoRequestStarvesWhileTheQueueMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const piece, pieces = 100_000, 4
		m := &Memory{Max: 4 * pieces * piece}
		var clients sync.WaitGroup
		for range 40 {
			clients.Go(func() {
				lease := m.Lease()
				for range 5 {
					for range pieces {
						assert.NoError(t, lease.Take(t.Context(), piece))
						assert.LessOrEqual(t, m.Used(), m.Max+pieces*piece)
						time.Sleep(100 * time.Millisecond) // the piece arrives, on the test's own clock
					}
					lease.Release()
				}
			})
		}
		clients.Wait()
		require.Zero(t, m.Used())
		require.Empty(t, m.queue)
	})
}

func TestARequestGivesUpIfTheQueueStands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Memory{Max: 1 << 20}
		hog, other, began := m.Lease(), m.Lease(), time.Now()
		require.NoError(t, hog.Take(t.Context(), 2<<20))
		require.NoError(t, other.Take(t.Context(), Small))
		require.ErrorIs(t, other.Take(t.Context(), 1), ErrMemory)
		require.Equal(t, patience, time.Since(began))
		hog.Release()
		require.NoError(t, other.Take(t.Context(), 1))
	})
}
