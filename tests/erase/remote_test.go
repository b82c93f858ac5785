package erase_test

import (
	"bytes"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// shipping returns options for a log on a simulated disk. The test must run on the fake clock.
func shipping(disk *logtest.Disk, client *simstore.Client) seglog.Options {
	opts := small
	opts.FS, opts.Remote = disk.FS(), seglog.RemoteOptions{Store: client, Window: testkit.RemoteWindow}
	return opts
}

// requireRestored compares the store's latest point with `want`.
func requireRestored(t *testing.T, store *simstore.Store, want []string) {
	t.Helper()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, err := seglog.RestoreFrom(t.Context(), store.Clone().Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()})
	require.NoError(t, err)
	requireGone(t, disk.FS(), "copy")
	require.Equal(t, want, stored(t, testkit.OpenLog(t, "copy", seglog.Options{FS: disk.FS(), ReadOnly: true})))
}

func objectsWith(store *simstore.Store, text string) (keys []string) {
	for key, data := range store.Objects() {
		if bytes.Contains(data, []byte(text)) {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestTheStoreBringsNoRecordBack(t *testing.T) {
	t.Parallel()
	for _, tiered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk, store := logtest.NewDisk(logtest.DiskOptions{}), simstore.New()
			opts := shipping(disk, store.Client())
			opts.Tiered = tiered
			l := testkit.OpenLog(t, "log", opts)
			for range 40 {
				fill(t, l, 1, 1, 15, 39)
				testkit.Pass(time.Second)
			}
			require.Equal(t, tiered, l.Tiers().RemoteEnd > 15)
			want := stored(t, l, 15, 39)

			res := erase(t, l, byKey(victim))
			require.Equal(t, []string{"sim://store"}, res.Remains.Stores)
			require.WithinRange(t, res.Remains.Until, time.Now().Add(testkit.RemoteWindow), time.Now().Add(testkit.RemoteWindow*5/4))
			requireRestored(t, store, want)

			// The rewritten segment is lost at once, and is fetched.
			lost, copied := disk.Kill(), store.Clone()
			require.NoError(t, lost.FS().Remove(testkit.SegmentFile("log", res.Segments[0].BaseOffset, ".log")))
			fetching := shipping(lost, copied.Client())
			fetching.Tiered = tiered
			fetched := testkit.OpenLog(t, "log", fetching)
			require.Equal(t, want, stored(t, fetched))
			requireGone(t, lost.FS(), "log")
			testkit.CloseLog(t, fetched)

			require.NotEmpty(t, objectsWith(store, secret), "earlier points have the records")
			testkit.Pass(time.Until(res.Remains.Until))
			require.Empty(t, objectsWith(store, secret))
			require.NoError(t, l.RemoteStats().Err)
			if tiered {
				opts.LocalRetentionBytes, opts.Remote.Store = 1, store.Client()
				l = testkit.Reopen(t, l, opts)
				require.NoError(t, l.Offload(t.Context()))
				require.Greater(t, l.Tiers().LocalStart, int64(15))
				require.Equal(t, want, stored(t, l))
			}
		})
	}
}

func TestASecondCallCompletesWhatAnOutageHasLeft(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			disk, store := logtest.NewDisk(logtest.DiskOptions{}), simstore.New()
			client, away := store.Client(), new(atomic.Bool)
			client.SetFaults(func(simstore.Request) simstore.Fault {
				if away.Load() {
					return simstore.Fail
				}
				return simstore.None
			})
			l := testkit.OpenLog(t, "log", shipping(disk, client))
			fill(t, l, 30, 1, 3)
			require.NoError(t, l.Ship(t.Context()))
			want := stored(t, l, 3)

			away.Store(true)
			for _, records := range []int64{1, 0} {
				res, err := l.Erase(t.Context(), byKey(victim))
				require.ErrorIs(t, err, seglog.ErrNotShipped)
				require.Equal(t, records, res.Records)
				requireGone(t, disk.FS(), "log")
			}
			if restart {
				store = store.Clone()
				l = testkit.OpenLog(t, "log", shipping(disk.Kill(), store.Client()))
			}
			away.Store(false)
			require.Zero(t, erase(t, l, byKey(victim)).Records)
			requireRestored(t, store, want)
		})
	}
}

func TestALogWithoutItsStoreIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		opts := shipping(logtest.NewDisk(logtest.DiskOptions{}), simstore.New().Client())
		l := testkit.OpenLog(t, "log", opts)
		fill(t, l, 3, 1, 1)
		opts.Remote = seglog.RemoteOptions{}
		requireRefused(t, testkit.Reopen(t, l, opts), byKey(victim), "ships to a remote store")
		opts.ReadOnly = true
		res := erase(t, testkit.OpenLog(t, "log", opts), dry(byKey(victim)))
		require.Equal(t, []string{"sim://store"}, res.Remains.Stores)
	})
}

func TestOnlyAMatchInAnOffloadedSegmentIsRefused(t *testing.T) {
	t.Parallel()
	for _, indexed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			store := simstore.New()
			opts := shipping(logtest.NewDisk(logtest.DiskOptions{}), store.Client())
			opts.Tiered, opts.LocalRetentionBytes, opts.KeyIndex = true, 1500, indexed
			l := testkit.OpenLog(t, "log", opts)
			fill(t, l, 60, 1, 45, 59)
			require.NoError(t, l.Offload(t.Context()))
			tiers := l.Tiers()
			require.True(t, 7 < tiers.LocalStart && tiers.LocalStart <= 45 && 45 < tiers.RemoteEnd, "%+v", tiers)
			for _, o := range []*seglog.EraseOptions{byKey(victim, "other-0"), byOffset(7, 59)} {
				require.ErrorIs(t, requireRefused(t, l, o, "is only in the remote store"), seglog.ErrOffloaded)
			}

			// Meanwhile the segment with the match comes to exceed the local limit.
			o, appended := byKey(victim), false
			o.Progress = func(seglog.EraseProgress) {
				if !appended {
					appended = true
					fill(t, l, 60, 1)
					testkit.Pass(time.Minute)
				}
			}
			require.Equal(t, []int64{45, 59}, offsetsOf(erase(t, l, o)))
			require.NoError(t, l.Offload(t.Context()))
			require.Greater(t, l.Tiers().LocalStart, int64(59))
			all := stored(t, l)
			require.Len(t, all, 118)
			require.False(t, slices.ContainsFunc(all, func(r string) bool { return bytes.Contains([]byte(r), []byte(secret)) }))
			requireRestored(t, store, all)
		})
	}
}
