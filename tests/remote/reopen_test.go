package remote_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// reopens has every way in which orders-0 gets a new Log. Each returns the world that then has it.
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
		w.abandon()
		require.NoError(w, w.open())
		return w
	},
	"power cut": func(w *world) *world {
		require.NoError(w, w.log("orders", 0).Sync())
		synctest.Wait()
		w.abandon()
		for disk := range w.disk.States(1, 1) {
			w.disk = disk
		}
		require.NoError(w, w.open())
		return w
	},
	"lost disk": func(w *world) *world {
		w.ship()
		w.abandon()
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

func TestTheLastFiveBatchesSurviveEveryReopen(t *testing.T) {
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
						pass(time.Millisecond)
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
				pass(16 * time.Minute)
				w = reopen(w)
				require.False(t, send(), "no client retries for so long, and the producer has expired")
			})
		})
	}
}
