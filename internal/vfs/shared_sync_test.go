package vfs

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// All sleeps in this file are on the test's own clock.

func TestASharedSyncBeginsAfterTheCallsThatWaitForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers, steps = 50, 10
		var written, durable, rounds atomic.Int64
		g := &SyncGroup{workers: workers, syncAll: func() error {
			covered := written.Load()
			time.Sleep(30 * time.Millisecond) // the duration of the sync, during which other workers write
			durable.Store(covered)
			rounds.Add(1)
			return nil
		}}
		var all sync.WaitGroup
		for w := range workers {
			all.Go(func() {
				defer g.AddWorkers(-1)
				for step := range steps {
					time.Sleep(time.Duration(w*w*(step%3)) * 40 * time.Microsecond) // some calls arrive during a round
					mine := written.Add(1)
					synced, err := g.wait()
					assert.NoError(t, err)
					assert.True(t, synced)
					assert.GreaterOrEqual(t, durable.Load(), mine)
				}
			})
		}
		all.Wait()
		require.LessOrEqual(t, rounds.Load(), int64(3*steps))
	})
}

func TestAFailedSharedSyncFailsEveryCallThatWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		g := &SyncGroup{workers: 4, syncAll: func() error { return broken }}
		var all sync.WaitGroup
		for range 3 { // the fourth worker never syncs
			all.Go(func() {
				_, err := g.wait()
				assert.ErrorIs(t, err, broken)
			})
		}
		all.Wait()
	})
}

func TestCallersSyncAloneAfterASlowSharedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		defer close(end)
		g, began := &SyncGroup{syncAll: func() error { <-end; return nil }}, time.Now()
		for range 3 {
			synced, err := g.wait()
			require.NoError(t, err)
			require.False(t, synced)
		}
		require.Equal(t, slowRound, time.Since(began), "only the first call waits")
	})
}
