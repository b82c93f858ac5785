package tiered_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

func TestATakeOverLeavesTieredSegmentsInTheStore(t *testing.T) {
	effort.Slow(t)
	w := newTwins(t, 1, 100_000)
	w.opts.LocalRetentionBytes = 300_000
	w.reopen()
	w.write(600, 8_000)
	before := w.offload()
	require.Greater(t, before.RemoteSegments, before.OffloadedSegments)
	require.Positive(t, before.OffloadedSegments)

	path := filepath.Join(t.TempDir(), "orders-0")
	point, err := seglog.TakeOver(t.Context(), w.client, path, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	require.Less(t, point.Copied, int64(110_000))
	require.NoError(t, w.tiered.Close(), "the store has all records")
	w.tiered = testkit.OpenLog(t, path, w.opts)
	require.Equal(t, before.RemoteSegments, w.tiered.Tiers().OffloadedSegments)
	w.requireSameReads(w.tiered)

	w.write(200, 8_000) // with the sequence numbers that the producers have reached
	w.offload()
	w.requireSameReads(w.tiered)
	report, err := seglog.VerifyBackup(t.Context(), w.client, seglog.VerifyBackupOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Damage)
}

func TestRestoredCopiesDoNotNeedTheStore(t *testing.T) {
	w := newTwins(t, 2, 100_000)
	w.write(400, 8_000)
	start := w.offload().LocalStart / 3
	w.both(func(l *seglog.Log) error { return l.DeleteBefore(start) })
	require.NoError(t, w.tiered.Ship(t.Context()))

	restored, saved, unpacked := t.TempDir(), t.TempDir(), t.TempDir()
	_, err := seglog.RestoreFrom(t.Context(), w.client, restored, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	_, err = w.tiered.Backup(t.Context(), saved)
	require.NoError(t, err)
	_, err = seglog.Restore(t.Context(), saved, unpacked, nil)
	require.NoError(t, err)
	for _, dir := range []string{restored, unpacked} {
		w.requireSameReads(testkit.OpenLog(t, dir, seglog.Options{}))
	}
}

func TestBackupAcceptsSegmentsThatWerePackedAndThenOffloaded(t *testing.T) {
	w := newTwins(t, 2, 4_000)
	w.opts.Tiered = false
	w.reopen()
	for range 200 {
		_, err := w.tiered.Append(w.records(1, 20), nil)
		require.NoError(t, err)
	}
	want := contents(t, w.tiered, 0, seglog.ReadCommitted)
	saved, restored := t.TempDir(), t.TempDir()
	_, err := w.tiered.Backup(t.Context(), saved)
	require.NoError(t, err)

	packed, err := w.tiered.Pack(t.Context(), nil)
	require.NoError(t, err)
	require.NotEmpty(t, packed.Segments)
	w.opts.Tiered = true
	w.reopen()
	require.Positive(t, w.offload().OffloadedSegments)

	_, err = w.tiered.Backup(t.Context(), saved)
	require.NoError(t, err)
	_, err = seglog.Restore(t.Context(), saved, restored, nil)
	require.NoError(t, err)
	require.Equal(t, want, contents(t, testkit.OpenLog(t, restored, seglog.Options{}), 0, seglog.ReadCommitted))
}

func TestLogAcceptsACloneOfItsStoreAndRejectsOtherStores(t *testing.T) {
	w := newTwins(t, 3, 20_000)
	w.write(100, 2_000)
	w.offload()
	require.NoError(t, w.tiered.Close())

	other, opts := simstore.New(), w.opts
	opts.Remote.Store = other.Client()
	require.NoError(t, testkit.OpenLog(t, t.TempDir(), opts).Close())
	_, err := seglog.Open(w.tiered.Dir(), opts)
	require.ErrorIs(t, err, seglog.ErrInvalidBackup)
	require.ErrorContains(t, err, "only in another store")

	w.opts.Remote.Store = w.store.Clone().Client()
	w.client.Kill()
	w.reopen()
	w.write(100, 2_000)
	w.offload()
	w.requireSameReads(w.tiered)
}
