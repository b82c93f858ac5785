package remote_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

// reopens lists every way to reopen orders-0. Each function returns the world that has the new Log.
var reopens = map[string]func(*world) *world{
	"reindex": func(w *world) *world {
		_, err := w.Reindex(w.Context(), "orders", 0, seglog.ReindexOptions{})
		require.NoError(w, err)
		return w
	},
	"close": func(w *world) *world {
		require.NoError(w, w.log("orders", 0).Close())
		return w
	},
	"restart": func(w *world) *world {
		require.NoError(w, w.Close())
		require.NoError(w, w.open())
		return w
	},
	"kill": func(w *world) *world {
		synctest.Wait()
		w.killProcess()
		require.NoError(w, w.open())
		return w
	},
	"power cut": func(w *world) *world {
		require.NoError(w, w.log("orders", 0).Sync())
		synctest.Wait()
		w.killProcess()
		for disk := range w.disk.States(1, 1) {
			w.disk = disk
		}
		require.NoError(w, w.open())
		return w
	},
	"lost disk": func(w *world) *world {
		w.ship()
		w.killProcess()
		o := w.other()
		require.NoError(w, o.takeOver())
		return o
	},
	"backup of the closed directory": func(w *world) *world {
		require.NoError(w, w.Close())
		require.NoError(w, w.disk.FS().Remove("data/seglog.remote"))
		o := newWorld(w.T, 2, w.change)
		_, err := seglog.BackupTo(w.Context(), "data", o.client, seglog.BackupOptions{FS: w.disk.FS()})
		require.NoError(w, err)
		require.NoError(w, o.takeOver())
		return o
	},
}

func TestProducersLastFiveBatchesAreDeduplicatedAfterEveryReopen(t *testing.T) {
	// Each change removes the batches from the active segment, and most remove them from the log.
	changes := map[string]func(*world, *seglog.Log){
		"nothing": func(*world, *seglog.Log) {},
		"roll":    func(w *world, l *seglog.Log) { testkit.Roll(w, l) },
		"trim": func(w *world, l *seglog.Log) {
			testkit.Roll(w, l)
			testkit.DeleteBefore(w, l, l.Offsets().End)
		},
		"compact": func(w *world, l *seglog.Log) {
			testkit.Roll(w, l)
			require.NoError(w, w.StoreTopicSettings("orders", map[string]string{"cleanup.policy": "compact"}))
			_, err := l.Compact(w.Context(), nil)
			require.NoError(w, err)
		},
		"pack": func(w *world, l *seglog.Log) {
			testkit.Roll(w, l)
			_, err := l.Pack(w.Context(), nil)
			require.NoError(w, err)
		},
	}
	for name, reopen := range reopens {
		for what, change := range changes {
			t.Run(name+"/"+what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := started(t, nil)
					send := func(batch int32) (seglog.AppendResult, error) {
						records := []seglog.Record{{Key: []byte("k"), Value: []byte("a")}, {Key: []byte("k"), Value: []byte("b")}}
						return w.log("orders", 0).Append(records, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Sequence: 2 * batch}})
					}
					var stored []seglog.AppendResult
					for batch := range int32(7) {
						at, err := send(batch)
						require.NoError(t, err)
						at.Duplicate = true
						stored = append(stored, at)
						advanceClock(time.Millisecond)
					}
					for range 2 {
						change(w, w.log("orders", 0))
						w = reopen(w)
						for batch := int32(2); batch < 7; batch++ {
							at, err := send(batch)
							require.NoError(t, err, "batch %d", batch)
							require.Equal(t, stored[batch], at)
						}
						_, err := send(1)
						require.ErrorIs(t, err, seglog.ErrOutOfOrderSequence)
						require.EqualValues(t, 14, w.log("orders", 0).Offsets().End)
					}
				})
			})
		}
	}
}

func TestARetryWithOldTimestampsIsRecognizedAfterEveryReopen(t *testing.T) {
	effort.Slow(t)
	for name, reopen := range reopens {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := started(t, nil)
				old := []seglog.Record{{Value: []byte("a"), Timestamp: time.Now().AddDate(-1, 0, 0).UnixMilli()}}
				send := func() bool {
					at, err := w.log("orders", 0).Append(old, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7}})
					require.NoError(t, err)
					return at.Duplicate
				}
				require.False(t, send())
				testkit.Roll(t, w.log("orders", 0))
				w = reopen(w)
				require.True(t, send())
				advanceClock(16 * time.Minute)
				w = reopens["restart"](w)
				require.False(t, send(), "no client retries for so long, and the producer has expired")
			})
		})
	}
}

func synced(o *seglog.DirOptions) { o.Remote.Sync, o.Log.Sync = true, seglog.SyncAlways }

func (w *world) outage(fault simstore.Fault) {
	w.client.SetFaults(func(simstore.Request) simstore.Fault { return fault })
}

func TestAHoldSurvivesAReopen(t *testing.T) {
	for name, reopen := range map[string]func(*world) *world{"reindex": reopens["reindex"], "close": reopens["close"], "repair": func(w *world) *world {
		w.damageFirstBatch(w.log("orders", 0))
		_, err := w.Repair(w.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
		require.NoError(w, err)
		return w
	}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := started(t, nil)
				w.write(w.log("orders", 0), 60)
				hold, err := w.log("orders", 0).Hold("reader", 5, 0)
				require.NoError(t, err)
				l := reopen(w).log("orders", 0)
				require.Equal(t, []seglog.HoldInfo{{Name: "reader", Offset: 5}}, l.Holds())
				require.NoError(t, w.StoreTopicSettings("orders", map[string]string{"retention.bytes": "1"}))
				w.ship()
				require.NoError(t, w.Maintain(t.Context()))
				require.Zero(t, l.Offsets().Start)
				hold.Advance(l.Offsets().End)
				require.NoError(t, w.Maintain(t.Context()))
				require.Positive(t, l.Offsets().Start)
			})
		})
	}
}

func TestAppendWaitingForTheStoreSurvivesAReindex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, synced)
		l := w.log("orders", 0)
		w.write(l, 1)
		w.outage(simstore.Fail)
		done := make(chan error, 2)
		go func() {
			_, err := l.Append([]seglog.Record{{Value: []byte("a")}}, nil)
			done <- err
		}()
		ticket, err := l.AppendAsync([]seglog.Record{{Value: []byte("b")}})
		require.NoError(t, err)
		go func() { done <- ticket.Durable(t.Context()) }()
		advanceClock(time.Second)
		for range 2 {
			began := time.Now()
			reopens["reindex"](w)
			require.Zero(t, time.Since(began), "the reindex does not wait for the store")
			advanceClock(time.Second)
			require.Empty(t, done)
		}
		w.outage(simstore.None)
		require.NoError(t, <-done)
		require.NoError(t, <-done)
		require.Equal(t, l.Offsets().End, restored(t, w.store.Client(), time.Time{})["orders-0"].End)
	})
}

func TestARepairWaitsForTheStoreWhileThePartitionIsOnline(t *testing.T) {
	effort.Slow(t)
	for _, sync := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, func(o *seglog.DirOptions) { o.Remote.Sync = sync })
			l := w.log("orders", 0)
			w.write(l, 60)
			w.ship()
			w.outage(simstore.Hang)
			w.write(l, 3)
			w.damageFirstBatch(l)
			done := make(chan error, 1)
			go func() {
				_, err := w.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
				done <- err
			}()
			for ; len(done) == 0; advanceClock(100 * time.Millisecond) {
				_, err := w.Partition("orders", 0)
				require.NoError(t, err)
			}
			require.ErrorIs(t, <-done, seglog.ErrRemoteUnavailable)
		})
	}
}

func TestAPartitionIsShippedWhileItIsReindexed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l := w.log("orders", 0)
		w.outage(simstore.Fail)
		w.write(l, 60)
		resume, done := make(chan struct{}), make(chan error, 1)
		go func() {
			_, err := w.Reindex(t.Context(), "orders", 0, seglog.ReindexOptions{Progress: func(int64, int64) { <-resume }})
			done <- err
		}()
		advanceClock(time.Minute)
		w.outage(simstore.None)
		w.ship()
		during := restored(t, w.store.Client(), time.Time{})["orders-0"].End
		close(resume)
		require.NoError(t, <-done)
		require.Equal(t, l.Offsets().End, during)
	})
}
