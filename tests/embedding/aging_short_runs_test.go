package embedding_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

func TestShortRunsKeepTheStartCheap(t *testing.T) {
	effort.Slow(t)
	for pause, limit := range map[time.Duration]int64{day: 12, time.Second: 200} {
		t.Run(pause.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, path, o := newStore(), t.TempDir(), logOptions()
				o.Remote.Store = store
				var gets []int64
				for range 100 {
					store.gets.Store(0)
					l := testkit.OpenLog(t, path, o)
					put(t, l, "key", "value")
					require.NoError(t, l.Close())
					gets = append(gets, store.gets.Load())
					time.Sleep(pause)
				}
				t.Logf("GETs of run 10: %d, of run 100: %d, at most: %d", gets[9], gets[99], slices.Max(gets))
				require.LessOrEqual(t, slices.Max(gets), limit)
			})
		})
	}
}

func TestEachShortRunOffloadsAPartOfABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, path, o := newStore(), t.TempDir(), logOptions()
		store.Latency = 0
		store.SlowBy = 500 * time.Millisecond
		client := store.Client()
		o.Remote.Store = client
		o.Tiered = true
		o.LocalRetentionBytes = 1
		l := testkit.OpenLog(t, path, o)
		for n := range 60 {
			testkit.Roll(t, l)
			put(t, l, "key", fmt.Sprint(n))
			require.NoError(t, l.Ship(t.Context())) // so that the sealed segment needs an upload of its own
		}
		client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.SlowAnswer })
		for local := 60; local > 1; {
			began := time.Now()
			require.NoError(t, l.Close())
			require.Less(t, time.Since(began), 30*time.Second)
			left := strings.Count(strings.Join(testkit.Names(t, path), " "), ".log ")
			require.Less(t, left, local)
			local = left
			l = testkit.OpenLog(t, path, o)
		}
		require.Len(t, testkit.ReadAll(t, l, 0), 60)
	})
}

func TestAnUploadThatHangsDoesNotStopTheCleanUpOfShortRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, path, o := newStore(), t.TempDir(), logOptions()
		client := store.Client()
		client.SetFaults(func(r simstore.Request) simstore.Fault {
			if r.Verb == "create" && strings.HasSuffix(r.Key, ".log") {
				return simstore.Hang
			}
			return simstore.None
		})
		o.Remote.Store = client
		for n := range int64(10) {
			l := testkit.OpenLog(t, path, o)
			put(t, l, "key", fmt.Sprint("value ", n))
			require.NoError(t, l.Ship(t.Context()))
			testkit.Roll(t, l)
			testkit.DeleteBefore(t, l, n)
			began := time.Now()
			require.NoError(t, l.Close())
			require.Less(t, time.Since(began), 30*time.Second)
			time.Sleep(day)
		}
		require.False(t, store.has("value 3"))
		require.True(t, store.has("value 9"))
		_, err := seglog.VerifyBackup(t.Context(), store, seglog.VerifyBackupOptions{})
		require.NoError(t, err)
	})
}
