package remote_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

func startedWithTiers(t *testing.T, seed uint64) *world {
	w := newWorld(t, seed, nil)
	w.tiered = true
	require.NoError(t, w.open())
	return w
}

// advance makes and ships random changes, and appends a confirmed point for each.
func (w *world) advance(confirmed []confirmedPoint, steps int) []confirmedPoint {
	for range steps {
		w.step()
		want := w.view()
		w.ship()
		confirmed = append(confirmed, confirmedPoint{time.Now(), want})
		advanceClock(4*time.Second + time.Millisecond)
	}
	return confirmed
}

// finish makes a last change, and checks the Dir and the store after the clean-up.
func (w *world) finish() {
	w.Helper()
	w.write(w.log("last", 0), 1) // a failed upload is cleaned up only after another change
	want := w.view()
	advanceClock(3 * window)
	w.requireCleanedUp(want)
}

// continueFrom returns another machine that has restored a point without its tiered segments.
func (w *world) continueFrom(p confirmedPoint) *world {
	next := w.other()
	_, err := seglog.RestoreFrom(w.Context(), next.client, "data", seglog.RestoreFromOptions{At: p.at, FS: next.disk.FS(), KeepRemote: true})
	require.NoError(w, err)
	return next
}

// Each writer takes over from one that is idle but still runs its clean-up. An earlier point uses
// segments that retention or a deletion has since dropped.
func TestConfirmedPointsOfTieredTopicsSurviveTakeOvers(t *testing.T) {
	effort.Slow(t)
	for seed := range level.Seeds(effort.Size(1, 40)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startedWithTiers(t, seed)
				confirmed := w.advance(nil, 8)
				for range 3 {
					kept := slices.DeleteFunc(slices.Clone(confirmed), func(p confirmedPoint) bool { return time.Since(p.at) >= window })
					from := confirmed[len(confirmed)-1]
					if len(kept) > 0 && w.rand.IntN(3) > 0 {
						from = kept[w.rand.IntN(len(kept))/2]
						w = w.continueFrom(from)
					} else {
						w = w.other()
					}
					_, err := seglog.TakeOver(t.Context(), w.client, "data", seglog.RestoreFromOptions{FS: w.disk.FS()})
					require.NoError(t, err)
					advanceClock([]time.Duration{0, 0, 2 * window}[w.rand.IntN(3)])
					require.NoError(t, w.open())
					require.Equal(t, from.want, w.view())
					confirmed = w.advance(confirmed, 1+w.rand.IntN(10))
					requireRestorable(t, w.store, confirmed)
					requireValidBackup(t, w.store)
				}
				w.finish()
			})
		})
	}
}

// droppedSegments returns a writer that has deleted its offloaded segments, and a point before that.
func droppedSegments(t *testing.T) (*world, confirmedPoint) {
	w := startedWithTiers(t, 1)
	l := w.tieredLog("cold", 0)
	w.write(l, 60)
	require.NoError(t, l.Offload(t.Context()))
	w.ship()
	require.Positive(t, l.Tiers().OffloadedSegments)
	before := confirmedPoint{time.Now(), w.view()}
	advanceClock(time.Second)
	require.NoError(t, l.DeleteBefore(l.Offsets().End))
	advanceClock(window / 2)
	return w, before
}

// A writer that cannot ship still cleans up. Until it ships its first point, only its local files list
// the segments that it needs.
func TestCleanUpKeepsTheSegmentsOfARestoredButUnshippedPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, before := droppedSegments(t)
		w := old.continueFrom(before)
		_, err := seglog.TakeOver(t.Context(), w.client, "data", seglog.RestoreFromOptions{FS: w.disk.FS()})
		require.NoError(t, err)
		var entries atomic.Int64
		w.client.SetFaults(func(r simstore.Request) simstore.Fault {
			if r.Verb == "create" && strings.HasPrefix(r.Key, "entries/") && entries.Add(1) > 1 { // all but the claim
				return simstore.Fail
			}
			return simstore.None
		})
		require.NoError(t, w.open())
		advanceClock(4 * window)
		require.Error(t, w.RemoteStats().Err)
		w.client.SetFaults(nil)
		require.Equal(t, before.want, w.view())
		w.finish()
	})
}

func TestACopyWhoseSegmentsHaveExpiredDoesNotTakeTheStoreOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, before := droppedSegments(t)
		w := old.continueFrom(before)
		advanceClock(2 * window)
		require.ErrorContains(t, w.takeOver(), "has expired")
		old.finish()
	})
}

// While a directory tiers, offloads and cleans up, it has no unsynced records. So a crash changes nothing.
func TestTieredTopicsSurviveAPowerLossAtEveryOperation(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		type crash struct {
			logtest.Crash
			store *simstore.Store
			want  view
		}
		var crashes []crash
		w := newWorld(t, 3, nil)
		// The clock stands still while the disk is copied, so no request that begins later has an effect yet.
		w.tiered, w.store.Latency = true, time.Millisecond
		require.NoError(t, w.open())
		for range effort.Size(5, 12) {
			w.step()
			for _, p := range w.Partitions() {
				if l, err := w.Partition(p.Topic, p.Partition); err == nil {
					require.NoError(t, l.Sync())
				}
			}
			var want view
			first := len(crashes)
			w.disk.OnCrash(1, 1, nil, func(c logtest.Crash) {
				if c.Before.N%effort.Size(29, 1) == 0 && !strings.Contains(c.Before.Name, "cache") {
					crashes = append(crashes, crash{c, w.store.Clone(), nil})
				}
			})
			want = w.view()
			advanceClock(window / 4)
			w.disk.OnOp(nil)
			for i := first; i < len(crashes); i++ {
				crashes[i].want = want
			}
		}
		w.killProcess()
		require.NotEmpty(t, crashes)
		for _, c := range crashes {
			w.disk, w.store, w.client = c.Disk, c.store, c.store.Client()
			requireWholeOrRefused(t, c.Disk.Kill(), c.want)
			require.NoError(t, w.open())
			require.Equal(t, c.want, w.view(), c.String())
			w.finish()
			w.killProcess()
		}
		t.Logf("%d disk states", len(crashes))
	})
}

// requireWholeOrRefused opens a directory without its store, and expects all records or ErrNeedsStore.
func requireWholeOrRefused(t *testing.T, disk *logtest.Disk, want view) {
	d, err := seglog.OpenDir("data", dirOptions(disk, nil))
	if err != nil {
		require.ErrorIs(t, err, seglog.ErrNeedsStore)
		return
	}
	defer d.Close()
	require.Equal(t, want, viewOf(t, d))
}

// The disk becomes full at one operation of tiering, and stays full until the clean-up has passed.
func TestTieredTopicsSurviveAFullDiskAtEveryOperation(t *testing.T) {
	effort.Slow(t)
	tried := 0
	for at, reached := 1, true; reached; at += effort.Size(17, 1) {
		synctest.Test(t, func(t *testing.T) {
			w := startedWithTiers(t, 1)
			l := w.tieredLog("cold", 0)
			w.write(l, 40)
			advanceClock(5 * time.Second)
			w.write(l, 40)
			want, disk := w.view(), w.disk
			var operations atomic.Int64
			disk.OnOp(func(logtest.Op) {
				if operations.Add(1) == int64(at) {
					disk.SetCapacity(1)
				}
			})
			advanceClock(5 * time.Second)
			reached = operations.Load() >= int64(at)
			advanceClock(2 * window)
			require.Equal(t, want, w.view(), "operation %d", at)
			if _, err := l.ApplyRetention(t.Context()); err != nil {
				require.True(t, testkit.Known(err), err)
			}
			want = w.view()
			advanceClock(2 * window)
			disk.OnOp(nil)
			if disk.SetCapacity(1 << 30); at%2 == 0 {
				w.killProcess()
				require.NoError(t, w.open())
			}
			require.Equal(t, want, w.view(), "operation %d", at)
			w.finish()
			tiers := w.log("cold", 0).Tiers()
			require.Positive(t, tiers.OffloadedSegments, "operation %d", at)
			tried++
		})
	}
	t.Logf("%d operations", tried)
}
