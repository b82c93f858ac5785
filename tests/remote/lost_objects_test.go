package remote_test

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestAnIntactDirectoryShipsAgainAfterAnyBadObject(t *testing.T) {
	build := func(t *testing.T) (*world, []string) {
		w := started(t, defaultSizes)
		for range 3 {
			w.write(w.log("orders", 0), 3)
			w.write(w.log("other", 0), 1)
			w.ship()
		}
		require.NoError(t, w.Close())
		return w, slices.Sorted(maps.Keys(w.store.Objects()))
	}
	flip := func(data []byte, at int) []byte {
		data = bytes.Clone(data)
		data[at] ^= 1
		return data
	}
	var objects int
	synctest.Test(t, func(t *testing.T) {
		_, keys := build(t)
		objects = len(keys)
	})
	for name, damage := range map[string]func([]byte) []byte{
		"lost":    func([]byte) []byte { return nil },
		"header":  func(b []byte) []byte { return flip(b, 24) },
		"payload": func(b []byte) []byte { return flip(b, len(b)-1) },
	} {
		for i := range objects {
			synctest.Test(t, func(t *testing.T) {
				w, keys := build(t)
				key := keys[i%len(keys)]
				t.Log(name, key)
				w.store.Set(key, damage(w.store.Objects()[key]))
				for range 2 {
					require.NoError(t, w.open())
					w.write(w.log("orders", 0), 1)
					w.ship()
					require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
					require.Empty(t, w.HealthProblems())
					require.NoError(t, w.Close())
				}
			})
		}
	}
}

func TestALostEntryDoesNotLetAnOutdatedDirectoryShip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, defaultSizes)
		w.write(w.log("orders", 0), 3)
		require.NoError(t, w.Close())
		before := w.store.Objects()
		successor := w.other()
		require.NoError(t, successor.takeOver())
		successor.write(successor.log("orders", 0), 3)
		successor.ship()
		require.NoError(t, successor.Close())
		for key, data := range w.store.Objects() {
			if before[key] == nil && strings.HasPrefix(key, "entries/") {
				w.store.Set(key, nil)
				require.ErrorIs(t, w.open(), seglog.ErrTakenOver, key)
				w.store.Set(key, data)
			}
		}
	})
}

func TestVerifyFindsABatchThatWasDamagedBeforeItWasShipped(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, func(o *seglog.DirOptions) { o.Remote = seglog.RemoteOptions{} })
			l := w.log("orders", 0)
			w.write(l, 5)
			if sealed {
				testkit.Roll(t, l)
			}
			require.NoError(t, w.Close())
			w.damageFirstBatch(l)
			_, err := seglog.BackupTo(t.Context(), "data", w.client, seglog.BackupOptions{FS: w.disk.FS()})
			require.NoError(t, err)
			report, err := seglog.VerifyBackup(t.Context(), w.client, seglog.VerifyBackupOptions{})
			require.NoError(t, err)
			require.Len(t, report.Damage, 1)
			require.ErrorContains(t, report.Damage[0], "damaged before it was shipped: orders-0/00000000000000000000.log")
		})
	}
}

func TestALostEntryIsFoundWhileShipping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Log.SegmentBytes = 1 << 30 })
		_, err := w.log("orders", 0).Append([]seglog.Record{{Value: make([]byte, 500_000)}}, nil) // too large to be moved to a pack
		require.NoError(t, err)
		w.ship()
		for key, data := range w.store.Objects() {
			if len(data) > 500_000 {
				w.store.Set(key, nil)
			}
		}
		w.outliveWindow()
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
		require.Empty(t, w.HealthProblems())
	})
}

func TestATakeOverNeedsNoIndexesObject(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, seed, nil)
			require.NoError(t, w.open())
			l := w.log("cold", 0)
			require.NoError(t, w.StoreTopicSettings("cold", map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "1"}))
			for range 6 {
				testkit.Roll(t, l)
				for range 3 {
					w.transact(l)
				}
			}
			require.NoError(t, l.Offload(t.Context()))
			want := viewOf(t, w.Dir)
			require.NoError(t, w.Close())
			for key := range w.store.Objects() {
				if strings.HasSuffix(key, ".indexes") {
					w.store.Set(key, nil)
				}
			}
			require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
			successor := w.other()
			require.NoError(t, successor.takeOver())
			got := viewOf(t, successor.Dir)
			require.Equal(t, want["cold-0"].Committed, got["cold-0"].Committed, "seed %d", seed)
			require.Equal(t, want["cold-0"].Producers, got["cold-0"].Producers, "seed %d", seed)
			require.Equal(t, want, got)
			successor.outliveWindow()
			requireValidBackup(t, w.store)
		})
	}
}

func TestALostEntryLosesNoOffloadedSegment(t *testing.T) {
	for _, suffix := range []string{"2", "3", "4", "5", "6", ""} { // the last case loses all entries
		synctest.Test(t, func(t *testing.T) {
			w, want := withOffloadedTopic(t)
			for key := range w.store.Objects() {
				if strings.HasPrefix(key, "entries/") && strings.HasSuffix(key, suffix) {
					w.store.Set(key, nil)
				}
			}
			require.NoError(t, w.open(), suffix)
			w.outliveWindow()
			require.Equal(t, want["cold-0"], viewOf(t, w.Dir)["cold-0"], suffix)
			require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}), suffix)
			require.Empty(t, w.HealthProblems(), suffix)
			requireValidBackup(t, w.store)
		})
	}
}

func TestRunningWriterRepairsALostEntryWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, defaultSizes)
		for range 3 {
			w.write(w.log("orders", 0), 3)
			w.ship()
		}
		keys := slices.DeleteFunc(slices.Sorted(maps.Keys(w.store.Objects())), func(key string) bool { return !strings.Contains(key, "entries/") })
		w.store.Set(keys[len(keys)-1], nil)
		for range 7 {
			w.write(w.log("orders", 0), 1)
			advanceClock(10 * time.Second)
		}
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
		require.Empty(t, w.HealthProblems())
	})
}

// That is how a store looks after a start without the wrapper that has encrypted its objects.
func TestAStoreWithoutAReadableEntryIsRefusedAndLeftAsItIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, defaultSizes)
		w.write(w.log("orders", 0), 3)
		w.ship()
		want := viewOf(t, w.Dir)
		require.NoError(t, w.Close())
		invert := func() {
			for key, data := range w.store.Objects() {
				data = bytes.Clone(data)
				for i := range data {
					data[i] ^= 0xff
				}
				w.store.Set(key, data)
			}
		}
		invert()
		before := w.store.Objects()
		err := w.open()
		require.ErrorIs(t, err, seglog.ErrInvalidBackup)
		require.ErrorContains(t, err, "none of the store's entries can be read")
		require.Equal(t, before, w.store.Objects())

		invert()
		require.NoError(t, w.open())
		require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
	})
}
