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
		w := started(t, defaults)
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
					require.Equal(t, pictureOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
					require.Empty(t, w.HealthProblems())
					require.NoError(t, w.Close())
				}
			})
		}
	}
}

func TestALostEntryDoesNotLetAnOutdatedDirectoryShip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, defaults)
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
