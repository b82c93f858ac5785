package remote_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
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

// runHistory changes and ships a directory for longer than the window. After a kill it restarts with the
// same disk or an empty one. At the end it checks every confirmed point, and that the clean-up leaves
// only the objects that the last one needs. It returns the number of requests that the first process
// made.
func runHistory(t *testing.T, seed uint64, steps int, tiered, losesDisk bool, faults func(simstore.Request) simstore.Fault) int {
	return runHistoryOf(newWorld(t, seed, nil), steps, tiered, losesDisk, faults)
}

func runHistoryOf(w *world, steps int, tiered, losesDisk bool, faults func(simstore.Request) simstore.Fault) int {
	t := w.T
	w.store.Page, w.tiered = 3, tiered
	testkit.InitStore(t, w.store.Client())
	first := w.client
	first.SetFaults(faults)
	var confirmed []confirmedPoint
	var tried view // the view at the last call of Ship, even if that call failed
	restart := func() {
		w.killProcess()
		requireRestorable(t, w.store, confirmed)
		if losesDisk {
			w.disk = logtest.NewDisk(logtest.DiskOptions{})
		}
		require.NoError(t, w.takeOver())
		if got := w.view(); len(confirmed) > 0 {
			require.Contains(t, []view{confirmed[len(confirmed)-1].want, tried}, got)
		}
		tried = w.view()
	}
	if err := w.open(); err != nil {
		require.True(t, first.Killed(), err)
		restart()
	}
	for range steps {
		w.step()
		tried = w.view()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		err := w.Ship(ctx)
		cancel()
		if err == nil {
			confirmed = append(confirmed, confirmedPoint{time.Now(), tried})
		} else {
			require.True(t, w.client.Killed(), err)
		}
		if advanceClock(5*time.Second + time.Millisecond); tiered {
			require.Equal(t, tried, w.view(), "tiering changes nothing that a program sees")
		}
		if w.client.Killed() {
			restart()
		}
	}
	requests := len(first.Requests())
	first.SetFaults(nil)
	if w.client.Killed() {
		restart()
	}
	w.ship()
	confirmed = append(confirmed, confirmedPoint{time.Now(), w.view()})
	requireRestorable(t, w.store, confirmed)
	requireValidBackup(t, w.store)

	w.write(w.log("last", 0), 1) // a failed upload is cleaned up only after another change
	last := w.view()
	advanceClock(4 * window)
	w.requireCleanedUp(last)
	return requests
}

// requireCleanedUp checks that only one point remains, and that both it and the Dir match want.
func (w *world) requireCleanedUp(want view) {
	w.Helper()
	stats := w.RemoteStats()
	require.NoError(w, cmp.Or(stats.Err, stats.CleanupErr, stats.TierErr))
	require.Equal(w, want, w.view())
	requireRestorable(w.T, w.store, []confirmedPoint{{want: want}})
	requireOnlyNeeded(w.T, w.store)
}

// requireOnlyNeeded checks that a restore of the only point that is left reads every object, apart
// from the small entries that fence a killed writer.
func requireOnlyNeeded(t *testing.T, store *simstore.Store) {
	t.Helper()
	require.EqualValues(t, 1, requireValidBackup(t, store).Points)
	reader, unread := store.Client(), store.Objects()
	restored(t, reader, time.Time{})
	for _, r := range reader.Requests() {
		stem := strings.TrimSuffix(r.Key, ".log") // a tiered segment has two more objects
		delete(unread, r.Key)
		delete(unread, stem+".indexes")
		delete(unread, stem+".rsm-manifest")
	}
	require.LessOrEqual(t, len(unread), 6)
	for key, data := range unread {
		require.Regexp(t, `^entries/\d+$`, key)
		require.Less(t, len(data), 400, key)
	}
}

func TestConfirmedPointsSurviveAFaultAtAnyRequest(t *testing.T) {
	effort.Slow(t)
	failEachRequest(t, 14, false, effort.Size(211, 1))
}

func TestConfirmedPointsOfTieredTopicsSurviveAFaultAtAnyRequest(t *testing.T) {
	effort.Slow(t)
	failEachRequest(t, 8, true, effort.Size(601, 3)) // two or three kinds of faults at each request
}

func TestCleanUpRemovesAnInterruptedFirstSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runHistory(t, 1, 14, false, true, func(r simstore.Request) simstore.Fault {
			if r.Verb == "create" && strings.HasPrefix(r.Key, "snapshots/") {
				return simstore.Kill
			}
			return simstore.None
		})
	})
}

func failEachRequest(t *testing.T, steps int, tiered bool, every int) {
	var requests int
	synctest.Test(t, func(t *testing.T) { requests = runHistory(t, 1, steps, tiered, false, nil) })
	require.Greater(t, requests, 100)
	kinds := []simstore.Fault{simstore.Fail, simstore.FailAfter, simstore.OwnConflict, simstore.Late, simstore.Hang, simstore.Kill, simstore.KillAfter}
	for i := 0; i < requests*len(kinds); i += every {
		at, kind := i/len(kinds), kinds[i%len(kinds)]
		t.Run(fmt.Sprintf("request %d fault %d", at, kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runHistory(t, 1, steps, tiered, at%2 == 0, func(r simstore.Request) simstore.Fault {
					if r.N == at {
						return kind
					}
					return simstore.None
				})
			})
		})
	}
}

// Faults come in bursts that exhaust the retries, so the writer gives up on an entry whose upload may
// still succeed.
func TestConfirmedPointsSurviveRandomFaults(t *testing.T) {
	effort.Slow(t)
	failRandomly(t, false, effort.Size(2, 200))
}

func TestConfirmedPointsOfTieredTopicsSurviveRandomFaults(t *testing.T) {
	effort.Slow(t)
	failRandomly(t, true, effort.Size(1, 40))
}

// With Remote.Sync, slow writes are hedged, so two copies of an entry are in flight when a fault comes.
func TestConfirmedPointsSurviveSlowAndDuplicatedRequests(t *testing.T) {
	kinds := []simstore.Fault{simstore.Slow, simstore.SlowAnswer, simstore.Doubled, simstore.Fail, simstore.FailAfter}
	for seed := range level.Seeds(effort.Size(2, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed, syncsRemotely)
				w.store.SlowBy = 120 * time.Millisecond
				runHistoryOf(w, 12, false, seed%2 == 0, func(r simstore.Request) simstore.Fault {
					switch n := rand.New(rand.NewPCG(seed, uint64(r.N))).IntN(100); {
					case r.N < 20 || r.Verb != "create":
					case n < 60:
						return kinds[n%len(kinds)]
					case n < 62:
						return simstore.KillAfter
					}
					return simstore.None
				})
			})
		})
	}
}

func failRandomly(t *testing.T, tiered bool, seeds int) {
	for seed := range level.Seeds(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				random, run := rand.New(rand.NewPCG(seed, 2)), 0
				runHistory(t, seed, 25, tiered, seed%2 == 0, func(r simstore.Request) simstore.Fault {
					mu.Lock()
					defer mu.Unlock()
					switch n := random.IntN(400); {
					case run > 0:
						run--
						return simstore.Fail
					case r.N > 60 && n < 8: // an outage during the first open would fail it
						run = 30
						return []simstore.Fault{simstore.FailAfter, simstore.Late}[n%2]
					case n < 60:
						return simstore.Fail + simstore.Fault(n%4)
					case n == 60:
						return simstore.KillAfter
					}
					return simstore.None
				})
			})
		})
	}
}

func TestARestoreSurvivesAFaultAtAnyRequest(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		for range 25 {
			w.step()
			advanceClock(700 * time.Millisecond)
		}
		w.ship()
		want, counting := viewOf(t, w.Dir), w.store.Client()
		w.killProcess()
		require.Equal(t, want, restored(t, counting, time.Time{}))
		for at := range counting.Requests() {
			for _, kind := range []simstore.Fault{simstore.Fail, simstore.FailAfter, simstore.Hang, simstore.Kill} {
				if !effort.Tries(at*4 + int(kind)) {
					continue
				}
				client, disk := w.store.Client(), logtest.NewDisk(logtest.DiskOptions{})
				client.SetFaults(func(r simstore.Request) simstore.Fault {
					if r.N == at {
						return kind
					}
					return simstore.None
				})
				opts := seglog.RestoreFromOptions{FS: disk.FS()}
				_, err := seglog.RestoreFrom(t.Context(), client, "copy", opts)
				if kind == simstore.Kill && err != nil {
					_, err = seglog.RestoreFrom(t.Context(), w.store.Client(), "copy", opts)
				}
				require.NoError(t, err)
				require.Equal(t, want, viewAt(t, disk, "copy"), "request %d, fault %d", at, kind)
			}
		}
	})
}

// After a power loss, the restored directory is either complete or fails to open. A second restore
// completes it.
func TestARestoreSurvivesAPowerLoss(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		for range 6 {
			w.step()
		}
		w.ship()
		want, disk := viewOf(t, w.Dir), logtest.NewDisk(logtest.DiskOptions{})
		var mu sync.Mutex
		var crashes []*logtest.Disk
		disk.OnCrash(1, 1, nil, func(c logtest.Crash) {
			mu.Lock()
			defer mu.Unlock()
			crashes = append(crashes, c.Disk)
		})
		_, err := seglog.RestoreFrom(t.Context(), w.store.Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()})
		require.NoError(t, err)
		for state := range disk.States(3, 1) {
			require.Equal(t, want, viewAt(t, state, "copy"))
		}
		require.Greater(t, len(crashes), 50)
		for i, crashed := range crashes {
			if !effort.Tries(i) {
				continue
			}
			if names, _ := crashed.ReadDir("copy"); len(names) > 0 {
				d, err := seglog.OpenDir("copy", dirOptions(crashed, nil))
				if err == nil {
					require.Equal(t, want, viewOf(t, d))
					require.NoError(t, d.Close())
					continue
				}
				require.ErrorContains(t, err, "restore")
			}
			_, err := seglog.RestoreFrom(t.Context(), w.store.Client(), "copy", seglog.RestoreFromOptions{FS: crashed.FS()})
			require.NoError(t, err)
			require.Equal(t, want, viewAt(t, crashed, "copy"))
		}
	})
}

// After a power loss the store may have more records than the disk, and their offsets are reused.
func TestShippingFollowsTheDirectoryAfterAPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		var confirmed []confirmedPoint
		for range effort.Size(4, 20) {
			for range 4 {
				w.step()
				w.ship()
				confirmed = append(confirmed, confirmedPoint{time.Now(), viewOf(t, w.Dir)})
				advanceClock(time.Second)
			}
			w.losePower()
			w.client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
			require.NoError(t, w.open())
			w.step()
			w.client.SetFaults(nil)
		}
		requireRestorable(t, w.store, confirmed)
		requireValidBackup(t, w.store)
	})
}
