package remote_test

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
)

// readHookStore calls a function once after each listing of the snapshots, before the next read of a key
// with the prefix.
type readHookStore struct {
	remote.Store
	prefix string
	turn   chan bool // holds true while a call is pending
	call   func()
}

func (o readHookStore) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	o.turn <- <-o.turn || prefix == "snapshots/"
	return o.Store.List(ctx, prefix, after)
}

func (o readHookStore) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	due := <-o.turn
	if due && strings.HasPrefix(key, o.prefix) {
		o.call()
		due = false
	}
	o.turn <- due
	return o.Store.Read(ctx, key, position, length)
}

func TestReadingTheNewestPointSurvivesAConcurrentCleanUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l := w.log("a", 0)
		write := func() {
			for range 30 {
				w.write(l, 1)
				advanceClock(window / 12)
			}
			w.write(l, 1)
			w.ship()
		}
		write()
		store := readHookStore{w.store.Client(), "entries/", make(chan bool, 1), sync.OnceFunc(write)}
		store.turn <- false
		point, err := seglog.RestoreFrom(t.Context(), store, "copy", seglog.RestoreFromOptions{DryRun: true, FS: w.other().disk.FS(), Timeout: time.Hour})
		require.NoError(t, err)
		require.Equal(t, l.Offsets().End, point.Logs["a-0"].End)
	})
}

func TestVerifyFinishesWhileCleanUpsKeepRemovingPoints(t *testing.T) {
	for _, prefix := range []string{"entries/", "segments/"} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, nil)
			l := w.log("a", 0)
			work := func(steps int) {
				for range steps {
					w.write(l, 10)
					require.NoError(t, l.DeleteBefore(max(0, l.Offsets().End-200)))
					advanceClock(window / 12)
				}
			}
			work(24)
			var cleanUps int
			store := readHookStore{w.store.Client(), prefix, make(chan bool, 1), func() {
				cleanUps++
				work(4)
			}}
			store.turn <- false
			report, err := seglog.VerifyBackup(t.Context(), store, seglog.VerifyBackupOptions{Timeout: time.Hour})
			require.NoError(t, err)
			require.Empty(t, report.Damage)
			require.Positive(t, cleanUps)
			require.NotEmpty(t, restored(t, w.store.Client(), report.Oldest))

			var newest string
			for key := range w.store.Objects() {
				if strings.HasPrefix(key, "segments/") {
					newest = max(newest, key)
				}
			}
			store.call = sync.OnceFunc(func() {
				work(4)
				w.store.Set(newest, nil)
			})
			report, err = seglog.VerifyBackup(t.Context(), store, seglog.VerifyBackupOptions{Timeout: time.Hour})
			require.NoError(t, err)
			require.Len(t, report.Damage, 1)
			require.Equal(t, newest, report.Damage[0].Object)
		})
	}
}
