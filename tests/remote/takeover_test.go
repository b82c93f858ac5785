package remote_test

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/remote"
)

func syncRemote(o *seglog.DirOptions) { o.Remote.Sync, o.Log.Sync = true, seglog.SyncAlways }

func TestAnEmptyOrForeignDirectoryIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.step()
		advanceClock(3 * window) // until the writer has nothing left to do
		before := w.store.Objects()

		empty := w.other()
		require.ErrorIs(t, empty.open(), seglog.ErrInvalidBackup)
		names, err := empty.disk.ReadDir("data")
		require.NoError(t, err)
		require.Equal(t, []string{".lock"}, names, "a restore still finds it empty")

		foreign := started(t, nil)
		foreign.step()
		foreign.killProcess()
		foreign.client = w.store.Client()
		require.ErrorContains(t, foreign.open(), "holds the backup of")
		require.ErrorContains(t, foreign.takeOver(), "holds the backup of")
		require.Equal(t, before, w.store.Objects())

		used := newWorld(t, 1, nil)
		used.store.Set("photos/cat.jpg", []byte("x"))
		require.ErrorContains(t, used.open(), "photos/cat.jpg")
	})
}

func TestAStoreWithoutConditionalWritesIsRefused(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.store.Unconditional = true
	err := w.open()
	require.ErrorIs(t, err, remote.ErrRefused)
	require.ErrorContains(t, err, "conditional writes")
	require.Empty(t, w.store.Objects())
}

func TestATakeOverReadsALongHistoryOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const points = 300
		old := started(t, nil)
		l := old.log("orders", 0)
		for range points {
			old.write(l, 1)
			old.ship()
		}
		next, began := old.other(), time.Now()
		old.store.Latency = time.Millisecond
		require.NoError(t, next.takeOver())
		require.Less(t, time.Since(began), 55*old.store.Latency, "round trips, on the fake clock")
		reads := map[string]int{}
		for _, r := range next.client.Requests() {
			if r.Verb == "read" {
				reads[r.Key]++
			}
		}
		var often int // an entry is read for its header, and for its records
		for _, n := range reads {
			often += min(1, max(0, n-2))
		}
		require.Greater(t, len(reads), points)
		// The first shipment checks entries in the background, 64 at a time, and may have begun two rounds.
		require.Less(t, often, points/2)
		want := viewOf(t, old.Dir)
		advanceClock(5 * window)
		require.Equal(t, want, restored(t, next.client, time.Time{}))
		requireValidBackup(t, next.store)
	})
}

// The old writer may stay idle until the clean-up has removed the new writer's claim.
func TestTheOldWriterAddsNothingAfterATakeOver(t *testing.T) {
	for _, idle := range []time.Duration{0, 5 * window} {
		synctest.Test(t, func(t *testing.T) {
			old := started(t, syncRemote)
			l := old.log("orders", 0)
			old.write(l, 30)
			advanceClock(4 * window)
			next := old.other()
			require.NoError(t, next.takeOver())
			require.Equal(t, viewOf(t, old.Dir), viewOf(t, next.Dir))
			next.write(next.log("orders", 0), 30)
			advanceClock(idle)

			durable := l.Offsets().Durable
			for range 2 {
				_, err := l.Append(old.records(1), nil)
				require.ErrorIs(t, err, seglog.ErrTakenOver)
			}
			require.Equal(t, durable, l.Offsets().Durable)
			require.ErrorIs(t, l.WaitDurable(t.Context(), durable+1), seglog.ErrTakenOver)
			require.ErrorIs(t, old.Ship(t.Context()), seglog.ErrTakenOver)
			require.ErrorContains(t, old.RemoteStats().Err, "claimed it at")
			require.ErrorIs(t, old.Close(), seglog.ErrNotShipped)
			require.ErrorIs(t, old.open(), seglog.ErrTakenOver)
			require.ErrorIs(t, old.takeOver(), seglog.ErrTakenOver, "a stale directory never wins the store back")

			next.write(next.log("orders", 0), 1)
			require.Equal(t, viewOf(t, next.Dir), restored(t, next.store.Client(), time.Time{}))
			requireValidBackup(t, next.store)
		})
	}
}

// A fenced writer that has not noticed still cleans up. That must not harm the new one's history.
func TestOldWritersCleanUpPreservesTheNewHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := started(t, nil)
		for range 20 {
			old.step()
			advanceClock(time.Second)
		}
		advanceClock(5 * time.Second)
		next := old.other()
		require.NoError(t, next.takeOver())
		requests := len(old.client.Requests())
		var confirmed []confirmedPoint
		for range 20 {
			next.step()
			next.ship()
			confirmed = append(confirmed, confirmedPoint{time.Now(), viewOf(t, next.Dir)})
			advanceClock(3 * time.Second)
		}
		require.Greater(t, len(old.client.Requests()), requests)
		requireRestorable(t, next.store, confirmed)
		requireValidBackup(t, next.store)
	})
}

func TestRacingWritersLoseNoAcknowledgedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := newWorld(t, 1, syncRemote)
		require.NoError(t, seglog.InitStore(t.Context(), first.client))
		first.store.Latency = time.Millisecond
		var mu sync.Mutex
		acknowledged := map[int64]string{}
		var racers sync.WaitGroup
		for i := range 12 {
			w := first.other()
			racers.Go(func() {
				time.Sleep(time.Duration(i/2*(20+i/2*9)) * time.Millisecond) // pairs start together, while others write
				err := w.takeOver()
				var l *seglog.Log
				if err == nil {
					l, err = w.EnsurePartition("orders", 0)
				}
				for n := 0; err == nil && n < 100; n++ {
					records := w.records(1)
					var at seglog.AppendResult
					if at, err = l.Append(records, nil); err == nil {
						mu.Lock()
						assert.NotContains(t, acknowledged, at.BaseOffset)
						acknowledged[at.BaseOffset] = string(records[0].Value)
						mu.Unlock()
					}
				}
				assert.True(t, err == nil || errors.Is(err, seglog.ErrTakenOver), err)
			})
		}
		racers.Wait()
		require.Greater(t, len(acknowledged), 100)
		records := restored(t, first.store.Client(), time.Time{})["orders-0"].Records
		require.Len(t, records, len(acknowledged))
		for _, r := range records {
			require.Equal(t, acknowledged[r.Offset], string(r.Value))
		}
	})
}

func TestContinuingFromAnEarlierPointKeepsTheLaterHistory(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		var confirmed []confirmedPoint
		advance := func(w *world, steps int) {
			for range steps {
				w.step()
				w.ship()
				confirmed = append(confirmed, confirmedPoint{time.Now(), viewOf(t, w.Dir)})
				advanceClock(time.Second)
			}
		}
		advance(w, 20)
		earlier, stale := w.other(), w.other()
		_, err := seglog.RestoreFrom(t.Context(), earlier.client, "data", seglog.RestoreFromOptions{At: confirmed[7].at, FS: earlier.disk.FS()})
		require.NoError(t, err)
		_, err = seglog.RestoreFrom(t.Context(), stale.client, "data", seglog.RestoreFromOptions{FS: stale.disk.FS()})
		require.NoError(t, err)
		advance(w, 2) // a restore does not disturb the writer

		require.ErrorContains(t, stale.takeOver(), "restore it again")
		require.ErrorContains(t, earlier.open(), "take the store over")
		require.NoError(t, earlier.takeOver())
		require.Equal(t, confirmed[7].want, viewOf(t, earlier.Dir))
		advance(earlier, 15)
		requireRestorable(t, w.store, confirmed)
		requireValidBackup(t, w.store)
	})
}

func TestARestoredCopyContinuesAnUnchangedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.write(w.log("orders", 0), 200)
		advanceClock(3 * time.Second) // until each sealed segment has its own object
		require.NoError(t, w.Close())
		next := w.other()
		point, err := seglog.RestoreFrom(t.Context(), next.client, "data", seglog.RestoreFromOptions{FS: next.disk.FS()})
		require.NoError(t, err)
		require.NoError(t, next.open())
		next.ship()
		require.Less(t, next.RemoteStats().UploadedBytes, point.Bytes/20)
		next.write(next.log("orders", 0), 1)
		next.ship()
		require.Equal(t, viewOf(t, next.Dir), restored(t, w.store.Client(), time.Time{}))
		require.ErrorIs(t, w.open(), seglog.ErrTakenOver)
	})
}

func TestAnOldCopyOfTheDirectoryIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.step()
		require.NoError(t, w.Close())
		clone := w.other()
		clone.disk = w.disk.Kill()
		require.NoError(t, w.open())
		require.ErrorIs(t, clone.open(), seglog.ErrTakenOver)
	})
}

// The directory must recognize its own claim, whether the kill came before or after it.
func TestAKillDuringTheStartDoesNotLockTheDirectoryOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, syncRemote)
		w.step()
		w.ship()
		for _, kind := range []simstore.Fault{simstore.Kill, simstore.KillAfter} {
			for at := 0; ; at++ {
				w.killProcess()
				var writes atomic.Int64
				w.client.SetFaults(func(r simstore.Request) simstore.Fault {
					if r.Verb != "read" && writes.Add(1) == int64(at+1) {
						return kind
					}
					return simstore.None
				})
				err := w.open()
				if err == nil {
					require.Greater(t, at, 7)
					break
				}
				require.True(t, w.client.Killed(), err)
			}
		}
	})
}

func TestClientsOfAnEarlierPointSeeAHigherLeaderEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		require.NoError(t, w.disk.WriteFile("data/seglog.server", []byte(`{"version":1}`)))
		l := w.log("orders", 0)
		w.write(l, 3)
		w.ship()
		at := time.Now()
		advanceClock(time.Second)
		require.NoError(t, l.SetLeaderEpoch(7))
		w.ship()
		o := w.other()
		_, err := seglog.RestoreFrom(t.Context(), o.client, "data", seglog.RestoreFromOptions{At: at, FS: o.disk.FS()})
		require.NoError(t, err)
		require.NoError(t, o.takeOver())
		require.Greater(t, o.log("orders", 0).LeaderEpoch(), int32(7))
	})
}

// The old writer begins each entry as soon as the one before is stored.
func TestATakeOverSucceedsAgainstAWriterThatNeverPauses(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		old := newWorld(t, 1, func(o *seglog.DirOptions) { syncRemote(o); defaultSizes(o) })
		old.store.Latency = 30 * time.Millisecond
		require.NoError(t, old.open())
		l, record := old.log("orders", 0), old.records(1)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var acknowledged int64
		var writer sync.WaitGroup
		writer.Go(func() {
			for ctx.Err() == nil {
				if _, err := l.Append(record, nil); err != nil {
					assert.ErrorIs(t, err, seglog.ErrTakenOver)
					return
				}
				acknowledged++
			}
		})
		advanceClock(5 * time.Second)
		next := old.other()
		point, err := seglog.TakeOver(ctx, next.client, "data", seglog.RestoreFromOptions{FS: next.disk.FS()})
		writer.Wait()
		require.NoError(t, err)
		require.Greater(t, acknowledged, int64(100))
		require.Equal(t, acknowledged, point.Logs["orders-0"].End)
	})
}

// The clean-up frees the number that the claim is about to take, and the newest snapshot has that very number.
func TestAClaimDoesNotTakeTheNumberOfARemovedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := started(t, nil)
		l := old.log("orders", 0)
		old.write(l, 1)
		advanceClock(3 * window)
		next := old.other()
		var once sync.Once
		next.client.SetFaults(func(r simstore.Request) simstore.Fault {
			if r.Verb == "create" && strings.HasPrefix(r.Key, "entries/") {
				once.Do(func() {
					require.NoError(t, l.DeleteBefore(1)) // one entry without file data
					time.Sleep(3 * window)                // the claim's pause, on the fake clock
					objects := old.store.Objects()
					require.Contains(t, strings.Join(slices.Collect(maps.Keys(objects)), " "), "snapshots/"+path.Base(r.Key))
					require.NotContains(t, objects, r.Key)
				})
			}
			return simstore.None
		})
		_, err := seglog.TakeOver(t.Context(), next.client, "data", seglog.RestoreFromOptions{FS: next.disk.FS(), Timeout: time.Hour})
		require.NoError(t, err)
		old.write(l, 1)
		require.ErrorIs(t, old.Ship(t.Context()), seglog.ErrTakenOver)
	})
}

// The old writer takes the claim's number, and its clean-up removes that entry before the claim has read it.
func TestClaimIsRetriedIfTheConflictingEntryIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := started(t, nil)
		l := old.log("orders", 0)
		old.write(l, 2)
		advanceClock(3 * window)
		next := old.other()
		var contested atomic.Value
		var take, remove sync.Once
		next.client.SetFaults(func(r simstore.Request) simstore.Fault {
			if r.Verb == "create" && strings.HasPrefix(r.Key, "entries/") {
				take.Do(func() {
					require.NoError(t, l.DeleteBefore(1)) // one entry without file data
					require.NoError(t, old.Ship(t.Context()))
					require.Contains(t, old.store.Objects(), r.Key)
					contested.Store(r.Key)
				})
			} else if r.Key == contested.Load() {
				remove.Do(func() {
					time.Sleep(3 * window) // the claim's pause, on the fake clock
					require.NotContains(t, old.store.Objects(), r.Key)
				})
			}
			return simstore.None
		})
		point, err := seglog.TakeOver(t.Context(), next.client, "data", seglog.RestoreFromOptions{FS: next.disk.FS(), Timeout: time.Hour})
		require.NoError(t, err)
		remove.Do(func() { t.Error("the claim has not read the entry that took its number") })
		require.EqualValues(t, 1, point.Logs["orders-0"].Start)
		require.Equal(t, l.Offsets().End, point.Logs["orders-0"].End)
		old.write(l, 1)
		require.ErrorIs(t, old.Ship(t.Context()), seglog.ErrTakenOver)
	})
}
