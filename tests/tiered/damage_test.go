package tiered_test

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

func flipped(data []byte, at int) []byte {
	data = bytes.Clone(data)
	data[at] ^= 0x10
	return data
}

var objectDamages = map[string]func([]byte) []byte{
	"missing":   func([]byte) []byte { return nil },
	"empty":     func([]byte) []byte { return []byte{} },
	"truncated": func(b []byte) []byte { return b[:30] },
	"flipped":   func(b []byte) []byte { return flipped(b, 65) },
}

func TestBadIndexesAreRebuiltFromTheirSegment(t *testing.T) {
	for name, damage := range objectDamages {
		w := newTwins(t, 1, 10_000)
		w.write(100, 1_000)
		w.offload()
		for _, key := range keysWith(w.store, ".indexes") {
			w.store.Set(key, damage(w.store.Objects()[key]))
		}
		w.reopen()
		w.requireSameReads(w.tiered)
		require.NoError(t, w.tiered.RemoteStats().Damage, name)

		w.offload()
		require.NoError(t, w.tiered.Ship(t.Context()))
		report, err := seglog.VerifyBackup(t.Context(), w.client, seglog.VerifyBackupOptions{})
		require.NoError(t, err)
		require.Empty(t, report.Damage, name)
		w.reopen()
		w.requireSameReads(w.tiered)
	}
}

func TestReadingACorruptObjectReturnsAnErrorWithItsKey(t *testing.T) {
	w := newTwins(t, 1, 30_000)
	w.both(func(l *seglog.Log) error { testkit.Plain(t, l, 1); return nil })
	w.write(200, 2_000)
	w.offload()
	s := testkit.Segments(t, w.tiered)[1]
	key := s.Object
	for name, damage := range objectDamages {
		good := w.store.Objects()[key]
		w.store.Set(key, damage(good))
		w.reopen()
		require.NoError(t, w.tiered.RemoteStats().Damage)
		_, getErr := w.tiered.Get(s.BaseOffset)
		_, readErr := w.tiered.Read(s.BaseOffset, 1<<20, nil)
		for _, err := range []error{getErr, readErr, w.tiered.RemoteStats().Damage} {
			var bad *seglog.CorruptionError
			require.ErrorAs(t, err, &bad, "%s %s", name, key)
			require.Equal(t, key, bad.File)
			require.NotErrorIs(t, err, seglog.ErrOffsetOutOfRange)
		}

		found, skipped := testkit.OffsetsFrom(t, w.tiered, 0)
		all, _ := testkit.OffsetsFrom(t, w.local, 0)
		inside := func(offset int64) bool { return s.BaseOffset <= offset && offset < s.NextOffset }
		require.NotEmpty(t, skipped, name)
		require.Equal(t, slices.DeleteFunc(all, inside), slices.DeleteFunc(found, inside), "the other segments are readable")

		report, err := seglog.VerifyBackup(t.Context(), w.client, seglog.VerifyBackupOptions{})
		require.NoError(t, err)
		require.Len(t, report.Damage, 1)
		require.Equal(t, key, report.Damage[0].Object)
		w.store.Set(key, good)
	}
	require.Error(t, w.tiered.RemoteStats().Damage)
	require.NoError(t, w.tiered.DeleteBefore(s.NextOffset))
	require.NoError(t, w.tiered.RemoteStats().Damage)
}

func TestNoFlippedBitGivesAWrongRecord(t *testing.T) {
	effort.Slow(t)
	w := newTwins(t, 2, 3_000)
	w.write(60, 300)
	w.offload()
	s := testkit.Segments(t, w.tiered)[0]
	good, want := w.store.Objects()[s.Object], contents(t, w.local, 0, seglog.ReadUncommitted)
	for at := 0; at < len(good); at += 1 + at/100 {
		w.store.Set(s.Object, flipped(good, at))
		l, err := seglog.Open(w.tiered.Dir(), seglog.Options{ReadOnly: true, Remote: w.opts.Remote})
		require.NoError(t, err)
		var got []string
		damaged := false
		for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{SkipDamaged: true, Isolation: seglog.ReadUncommitted}) {
			if damaged = damaged || err != nil; err == nil {
				got = append(got, describe(r))
			} else {
				require.ErrorContains(t, err, s.Object)
			}
		}
		require.Subset(t, want, got, "position %d", at)
		require.True(t, damaged || len(got) == len(want), "position %d: records are missing without an error", at)
		require.NoError(t, l.Close())
	}
}

func TestLostObjectIsUploadedAgainBeforeLocalFilesAreRemoved(t *testing.T) {
	for _, suffix := range []string{".log", ".indexes"} {
		w := newTwins(t, 3, 20_000)
		w.opts.LocalRetentionBytes = -1
		w.reopen()
		w.write(200, 2_000)
		require.Zero(t, w.offload().OffloadedSegments)
		w.opts.LocalRetentionBytes = 1
		w.opts.RemoteCopyDisabled = true
		w.reopen()
		require.Zero(t, w.offload().OffloadedSegments)
		w.opts.RemoteCopyDisabled = false
		require.NoError(t, w.tiered.Close())
		w.store.Set(keysWith(w.store, suffix)[1], nil)
		w.reopen()
		require.Equal(t, len(testkit.Segments(t, w.tiered))-1, w.offload().OffloadedSegments, suffix)
		w.requireSameReads(w.tiered)
	}
}

func TestADamagedLocalSegmentIsNotTiered(t *testing.T) {
	w := newTwins(t, 4, 20_000)
	w.opts.RemoteCopyDisabled = true // or the segment may be tiered before it is damaged
	w.reopen()
	w.write(200, 2_000)
	bad := testkit.Segments(t, w.tiered)[2]
	require.NoError(t, w.tiered.Close())
	testkit.Edit(t, testkit.SegmentFile(w.tiered.Dir(), bad.BaseOffset, ".log"), func(b []byte) []byte { return flipped(b, 65) })
	w.opts.RemoteCopyDisabled = false
	w.reopen()
	for range 2 {
		// If the segment was shipped before the damage, the merge finds the damage before tiering does.
		if err := w.tiered.Offload(t.Context()); !errors.Is(err, seglog.ErrCorrupt) {
			require.ErrorContains(t, err, "differs from its copy in the store")
		}
	}
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.Regexp(t, "repair|logtool verify", w.tiered.RemoteStats().TierErr)
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, bad.BaseOffset, w.tiered.Tiers().LocalStart)
}

func TestOffloadedLogDoesNotOpenWithoutItsStoreOrTierList(t *testing.T) {
	store, path := simstore.New().Client(), t.TempDir()
	opts := seglog.DirOptions{Log: tieredOptions(store, 2_000), Remote: seglog.RemoteOptions{Store: store}}
	opts.Log.Remote = seglog.RemoteOptions{}
	d := testkit.OpenDir(t, path, opts)
	l := testkit.Create(t, d, "orders", 0)
	for range 10 {
		testkit.Plain(t, l, 50)
	}
	require.NoError(t, l.Offload(t.Context()))
	require.NoError(t, d.Close())

	before := testkit.Traces(t, l.Dir())
	for _, readOnly := range []bool{false, true} {
		_, dirErr := seglog.OpenDir(path, seglog.DirOptions{ReadOnly: readOnly})
		_, logErr := seglog.Open(l.Dir(), seglog.Options{ReadOnly: readOnly})
		for _, err := range []error{dirErr, logErr} {
			var needs *seglog.NeedsStoreError
			require.ErrorAs(t, err, &needs)
			require.Equal(t, store.String(), needs.Store)
			require.ErrorContains(t, err, "--remote")
		}
	}
	other := simstore.New()
	_, err := seglog.BackupTo(t.Context(), path, other.Client(), seglog.BackupOptions{})
	require.Error(t, err)
	require.Empty(t, other.Objects())
	testkit.RequireUntouched(t, l.Dir(), before)

	list := filepath.Join(l.Dir(), "seglog.tiers")
	good := testkit.ReadFile(t, list)
	for _, damage := range []func(){
		func() { testkit.WriteFile(t, list, flipped(good, len(good)/2)) },
		func() { testkit.WriteFile(t, list, nil) },
		func() { require.NoError(t, os.Remove(list)) },
	} {
		damage()
		_, err := seglog.Open(l.Dir(), seglog.Options{ReadOnly: true, Remote: seglog.RemoteOptions{Store: store}})
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		require.ErrorContains(t, err, "seglog.tiers")

		writer := testkit.OpenLog(t, l.Dir(), seglog.Options{Remote: seglog.RemoteOptions{Store: store, NoShipping: true}})
		require.Len(t, testkit.ReadAll(t, writer, 0), 500, "a writer fetches the list")
		require.NoError(t, writer.Close())
	}
}

func TestCorruptCacheFilesAreDownloadedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t, 5, 30_000)
		w.write(200, 2_000)
		w.offload()
		want := contents(t, w.local, 0, seglog.ReadUncommitted)
		for _, damage := range []func(name string) error{
			os.Remove,
			func(name string) error { return os.Truncate(name, 10) },
			func(name string) error { return os.WriteFile(name, flipped(testkit.ReadFile(t, name), 65), 0o600) },
		} {
			require.Equal(t, want, contents(t, w.tiered, 0, seglog.ReadUncommitted))
			time.Sleep(time.Minute) // a range that was downloaded just now is not downloaded again
			files, err := filepath.Glob(filepath.Join(w.tiered.Dir(), "remote-log-index-cache", "*"))
			require.NotEmpty(t, files)
			for _, name := range files {
				err = errors.Join(err, damage(name))
			}
			require.NoError(t, err)
			require.Equal(t, want, contents(t, w.tiered, 0, seglog.ReadUncommitted))
		}
	})
}

// A crash can leave an indexes object that differs from the one which the next run makes.
func TestOffloadUploadsEverySegmentOrFailsIfTheStoreHasOtherIndexes(t *testing.T) {
	for _, conflicts := range []int64{1, 2, 5, math.MaxInt64} {
		w := newTwins(t, 3, 1<<20)
		var met atomic.Int64
		w.client.SetFaults(func(r simstore.Request) simstore.Fault {
			if r.Verb == "create" && filepath.Ext(r.Key) == ".indexes" && met.Add(1) <= conflicts {
				w.store.Set(r.Key, []byte("of an earlier run"))
			}
			return simstore.None
		})
		testkit.Plain(t, w.tiered, 3)
		testkit.Roll(t, w.tiered)
		if conflicts == math.MaxInt64 {
			require.ErrorContains(t, w.tiered.Offload(t.Context()), "16 attempts to upload a segment have failed")
			w.client.SetFaults(nil)
		}
		require.Equal(t, 1, w.offload().RemoteSegments, conflicts)
	}
}
