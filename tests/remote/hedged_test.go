package remote_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// failOnce injects the fault into the next matching request.
func failOnce(c *simstore.Client, verb, prefix string, fault simstore.Fault) (fired *atomic.Bool) {
	fired = new(atomic.Bool)
	c.SetFaults(func(r simstore.Request) simstore.Fault {
		if r.Verb == verb && strings.HasPrefix(r.Key, prefix) && !fired.Swap(true) {
			return fault
		}
		return simstore.None
	})
	return fired
}

func TestParallelUploadSurvivesAFaultOfOnePack(t *testing.T) {
	faults := []simstore.Fault{simstore.Slow, simstore.FailAfter, simstore.SlowAnswer, simstore.OwnConflict, simstore.Hang}
	for _, fault := range faults[:effort.Size(2, len(faults))] {
		t.Run(fmt.Sprint(fault), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := started(t, func(o *seglog.DirOptions) {
					o.Remote.Sync = true
					o.Log.SegmentBytes = 6 << 20
				})
				w.write(w.log("t", 0), 1)
				w.ship()
				synctest.Wait()
				value := testkit.Noise(1e6)
				for i := range 10 {
					_, err := w.log("t", int32(i/8)).Append([]seglog.Record{{Value: value[i:]}}, nil)
					require.NoError(t, err)
				}
				fired := failOnce(w.client, "create", "packs/", fault)
				began := time.Now()
				w.ship()
				require.True(t, fired.Load())
				require.Less(t, time.Since(began), 200*time.Millisecond)
				want := w.view()
				requireRestorable(t, w.store, []confirmedPoint{{want: want}})
				advanceClock(4 * window)
				w.requireCleanedUp(want)
			})
		})
	}
}

func TestEntryThatArrivesAfterItsCleanUpChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, syncsRemotely)
		w.store.SlowBy = 5 * window
		require.NoError(t, w.open())
		synctest.Wait() // for the first background shipment
		failOnce(w.client, "create", "entries/", simstore.Slow)
		w.write(w.log("t", 0), 3)
		w.ship()
		var key string
		for _, r := range w.client.Requests() {
			if r.Verb == "create" && strings.HasPrefix(r.Key, "entries/") {
				key = r.Key
			}
		}
		require.Contains(t, w.store.Objects(), key)
		advanceClock(4 * window)
		require.NotContains(t, w.store.Objects(), key)
		advanceClock(2 * window)
		w.write(w.log("t", 0), 3)
		w.ship()
		require.Contains(t, w.store.Objects(), key)
		requireValidBackup(t, w.store)

		next := w.other()
		require.NoError(t, next.takeOver())
		require.Equal(t, w.view(), next.view())
		advanceClock(4 * window)
		require.NotContains(t, w.store.Objects(), key)
	})
}

func TestHedgedEntryOfAReplacedWriterIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, syncsRemotely)
		l := w.log("t", 0)
		w.ship()
		synctest.Wait()
		next := w.other()
		require.NoError(t, next.takeOver())
		failOnce(w.client, "create", "entries/", simstore.Slow)
		always := seglog.SyncAlways
		_, err := l.Append(oneRecord("value"), &seglog.AppendOptions{Sync: &always})
		require.ErrorIs(t, err, seglog.ErrTakenOver)
		require.ErrorIs(t, err, seglog.ErrUnconfirmed)
		advanceClock(2 * time.Second)
		require.Zero(t, restored(t, w.store.Client(), time.Time{})["t-0"].End)
	})
}

func TestSlowHeartbeatsKeepTheWriterConfirmed(t *testing.T) {
	for verb, prefix := range map[string]string{"create": "heartbeats/", "read": "entries/"} {
		synctest.Test(t, func(t *testing.T) {
			m := firstWriter(t, 1)
			s := m.standby()
			advanceClock(2 * timeout)
			for range 4 { // one request of each heartbeat hangs
				fired := failOnce(m.client, verb, prefix, simstore.Hang)
				for range heartbeat / poll {
					advanceClock(poll)
					require.True(t, m.Heartbeat().Confirmed, verb)
				}
				require.True(t, fired.Load())
			}
			require.False(t, s.isWriter())
		})
	}
}

func TestMinIntervalMustLeaveTimeForTheUpload(t *testing.T) {
	for _, interval := range []time.Duration{-1, 16 * time.Second} {
		opts := dirOptions(logtest.NewDisk(logtest.DiskOptions{}), simstore.New().Client())
		opts.Remote.MinInterval = interval
		_, err := seglog.OpenDir("data", opts)
		require.ErrorIs(t, err, seglog.ErrOption)
		require.ErrorContains(t, err, "Remote.MinInterval")
	}
}
