package remote_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

// Clients identify a record by its offset and leader epoch. No two records may ever share that pair, and
// the epoch must never decrease.
func TestNoLeaderEpochIsUsedTwice(t *testing.T) {
	effort.Slow(t)
	for seed := range level.Seeds(12) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 4))
			away, withoutStore := false, false
			w := newWorld(t, seed, func(o *seglog.DirOptions) {
				o.Served, o.Remote.Interval = true, time.Hour
				if withoutStore {
					o.Remote = seglog.RemoteOptions{}
				}
			})
			connect := func() {
				if away {
					w.client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
				}
			}
			require.NoError(t, w.open())
			require.NoError(t, w.disk.WriteFile("data/seglog.server", []byte(`{"version":1}`)))
			w.write(w.log("orders", 0), 1)
			w.ship()
			first := time.Now()

			type place struct {
				epoch int32
				end   int64
			}
			seen := map[int32]place{}
			for step := range 12 {
				w.killProcess()
				advanceClock(time.Second)
				action := random.IntN(5)
				if action > 1 {
					w = w.other()
				}
				away, withoutStore = random.IntN(3) > 0, withoutStore && action <= 1
				opts := seglog.RestoreFromOptions{FS: w.disk.FS()}
				switch action {
				case 2: // the store learns nothing of this copy
					withoutStore = true
					_, err := seglog.RestoreFrom(t.Context(), w.client, "data", opts)
					require.NoError(t, err)
				case 3:
					_, err := seglog.RestoreFrom(t.Context(), w.client, "data", seglog.RestoreFromOptions{FS: w.disk.FS(), At: first})
					require.NoError(t, err)
					fallthrough
				case 4:
					_, err := seglog.TakeOver(t.Context(), w.client, "data", opts)
					require.NoError(t, err)
				}
				connect()
				require.NoError(t, w.open())
				synctest.Wait()
				for n := range int32(1 + min(step/4, 1)) { // the second partition may never reach the store
					l := w.log("orders", n)
					if last, ok := seen[n]; ok {
						require.Greater(t, l.LeaderEpoch(), last.epoch, "seed %d, step %d, action %d", seed, step, action)
						require.LessOrEqual(t, l.EndOffsetForEpoch(last.epoch).EndOffset, l.Offsets().End)
					}
					w.write(l, 2)
					require.NoError(t, l.Sync())
					seen[n] = place{l.LeaderEpoch(), l.Offsets().End}
				}
			}
		})
	}
}

// No time passes here, so the epochs can be derived only from the claims in the store.
func TestEachTakeOverRaisesTheLeaderEpochWithoutAClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.write(w.log("orders", 0), 1)
		w.ship()
		for _, want := range []int32{10_000, 20_000, 30_000} {
			w.killProcess()
			w = w.other()
			w.change = func(o *seglog.DirOptions) { o.Remote = seglog.RemoteOptions{} }
			require.NoError(t, w.takeOver())
			require.Equal(t, want+1, w.log("orders", 0).LeaderEpoch(), "the recovery after the restore adds one")
			require.Equal(t, want, w.log("new", 0).LeaderEpoch())
		}
	})
}

func TestAProgramKeepsItsOwnLeaderEpochsAfterARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		require.NoError(t, w.log("chosen", 0).SetLeaderEpoch(5))
		w.write(w.log("chosen", 0), 1)
		w.write(w.log("later", 0), 1)
		end := w.log("later", 0).Offsets().End
		w.ship()
		w = w.other()
		require.NoError(t, w.takeOver())
		require.EqualValues(t, 5, w.log("chosen", 0).LeaderEpoch())
		later := w.log("later", 0)
		require.NoError(t, later.SetLeaderEpoch(2))
		require.ErrorIs(t, later.SetLeaderEpoch(1), seglog.ErrFencedLeaderEpoch)
		require.Equal(t, seglog.EpochEnd{Epoch: 0, EndOffset: end}, later.EndOffsetForEpoch(0))
		w.killProcess()
		require.NoError(t, w.open())
		require.EqualValues(t, 2, w.log("later", 0).LeaderEpoch())
	})
}

func TestTruncatingAServedLogStartsANewLeaderEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Served = true })
		l := w.log("orders", 0)
		w.write(l, 1)
		end := l.Offsets().End
		w.write(l, 1)
		require.NoError(t, l.TruncateTo(end))
		w.write(l, 5)
		require.Equal(t, seglog.EpochEnd{Epoch: 0, EndOffset: end}, l.EndOffsetForEpoch(0))
	})
}

func TestAnOlderCopyOfAPartitionContinuesTheEpochsOfTheStore(t *testing.T) {
	for i := range 32 {
		served, appends, copiedOpen, killed, outage := i&1 != 0, i&2 != 0, i&4 != 0, i&8 != 0, i&16 != 0
		if outage && !appends { // only the store knows of the newer epochs
			continue
		}
		name := fmt.Sprintf("served=%v,appends=%v,copiedOpen=%v,killed=%v,outage=%v", served, appends, copiedOpen, killed, outage)
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := started(t, func(o *seglog.DirOptions) { o.Served = served })
				w.write(w.log("plain", 0), 1)
				w.ship()
				if copiedOpen {
					w.killProcess()
				} else {
					require.NoError(t, w.Close())
				}
				w.copyPartition("plain-0", "older")
				require.NoError(t, w.open())
				for epoch := range int32(2) {
					if served {
						w.killProcess()
						require.NoError(t, w.open())
					} else {
						require.NoError(t, w.log("plain", 0).SetLeaderEpoch(5+epoch))
					}
					if appends {
						w.write(w.log("plain", 0), 1)
					}
				}
				epochsOfRecords := func() (all []int32) {
					for offset := range w.log("plain", 0).Offsets().End {
						all = append(all, w.log("plain", 0).LeaderEpochAt(offset))
					}
					return all
				}
				want, last := epochsOfRecords(), w.log("plain", 0).LeaderEpoch()
				w.ship()
				if killed {
					w.killProcess()
				} else {
					require.NoError(t, w.Close())
				}
				w.remove("data/plain-0")
				w.move("older", "data/plain-0")
				if outage {
					w.client.SetFaults(storeDown)
				}
				require.NoError(t, w.open())
				if outage {
					_, _ = w.Partition("plain", 0) // it opens unless the directory shows a loss
					w.client.SetFaults(nil)
					advanceClock(time.Minute)
				}
				require.Equal(t, want, epochsOfRecords())
				if served {
					require.GreaterOrEqual(t, w.log("plain", 0).LeaderEpoch(), last)
				} else {
					require.Equal(t, last, w.log("plain", 0).LeaderEpoch())
				}
			})
		})
	}
}
