package tiered_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/record"
)

func TestANegativeLimitReadsOneOffloadedBatch(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), tieredOptions(simstore.New().Client(), 1<<20))
	seal(t, l, 2, 10)
	require.NoError(t, l.Offload(t.Context()))
	res, err := l.Read(0, -1, nil)
	require.NoError(t, err)
	require.Equal(t, int64(1), res.NextOffset)
}

func TestASearchByKeyStopsAtTheOffloadedSegmentWithTheKey(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), tieredOptions(simstore.New().Client(), 1<<20))
	seal(t, l, 20, 10)
	require.NoError(t, l.Offload(t.Context()))
	last, _, err := l.LatestByKey(t.Context(), []byte("17"))
	require.NoError(t, err)
	require.Equal(t, int64(17), last.Offset)
	for first, err := range l.RecordsByKey(t.Context(), []byte("1"), nil) {
		require.NoError(t, err)
		require.Equal(t, int64(1), first.Offset)
		break
	}
	require.LessOrEqual(t, l.RemoteStats().Reads.Requests, int64(4))
}

func TestATakeOverDownloadsASegmentThatWasUploadedAgain(t *testing.T) {
	store := simstore.New()
	client := store.Client()
	opts := tieredOptions(client, 1<<20)
	opts.LocalRetentionBytes = -1
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
	seal(t, l, 4, 10)
	require.NoError(t, l.Offload(t.Context()))
	require.NoError(t, client.Delete(t.Context(), testkit.Segments(t, l)[1].Object))
	l = testkit.Reopen(t, l, opts) // a start finds the lost object, and ships the file again
	require.NoError(t, l.Close())

	path := filepath.Join(t.TempDir(), "orders-0")
	_, err := seglog.TakeOver(t.Context(), client, path, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, 3), testkit.OffsetsOf(testkit.ReadAll(t, testkit.OpenLog(t, path, opts), 0)))
}

func TestAnEmptyFirstSegmentIsOffloadedWithoutMovingTheStart(t *testing.T) {
	client := simstore.New().Client()
	opts := tieredOptions(client, 1<<20)
	dir := t.TempDir()
	testkit.WriteLog(t, dir, 0)
	testkit.WriteLog(t, dir, 5, testkit.PlainBatch(t, 5, 6))
	testkit.WriteLog(t, dir, 7, testkit.PlainBatch(t, 7, 8))
	l := testkit.OpenLog(t, dir, opts)
	require.NoError(t, l.Offload(t.Context()))
	require.Equal(t, int64(7), l.Tiers().LocalStart)
	start := l.Offsets().Start
	require.NoError(t, l.Ship(t.Context()))
	for _, keep := range []bool{false, true} {
		_, err := seglog.RestoreFrom(t.Context(), client, t.TempDir(), seglog.RestoreFromOptions{KeepRemote: keep})
		require.NoError(t, err)
	}
	require.Equal(t, start, testkit.Reopen(t, l, opts).Offsets().Start)
}

func TestAnotherProgramMayRewriteSegmentsThatAreTieredAndLocal(t *testing.T) {
	opts := tieredOptions(simstore.New().Client(), 1<<20)
	opts.LocalRetentionBytes = -1
	l := testkit.OpenLog(t, t.TempDir(), opts)
	seal(t, l, 3, 10)
	require.NoError(t, l.Offload(t.Context()))
	require.NoError(t, l.Close())

	// Simulate a broker that truncates the log and then replicates other records from its leader.
	testkit.WriteLog(t, l.Dir(), 2, testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 2}, testkit.At(2, 1, "other")))
	testkit.WriteLog(t, l.Dir(), 3, testkit.PlainBatch(t, 3, 4))
	testkit.WriteFile(t, filepath.Join(l.Dir(), "..", "bootstrap.checkpoint"), nil)
	testkit.RemoveState(t, l.Dir())
	opts.LocalRetentionBytes = 1
	l = testkit.OpenLog(t, l.Dir(), opts)
	require.NoError(t, l.Offload(t.Context()))
	require.Equal(t, int64(3), l.Tiers().LocalStart)
	r, err := l.Get(2)
	require.NoError(t, err)
	require.Equal(t, "other", string(r.Value))
}

// Offloading removes a segment before its producer snapshot, and a shipment may come in between.
func TestAProducerSnapshotOfAnOffloadedSegmentIsNotShipped(t *testing.T) {
	w := newTwins(t, 1, 2000)
	w.write(50, 500)
	w.offload()
	const content = "a snapshot that is about to be removed"
	require.NoError(t, os.WriteFile(filepath.Join(w.tiered.Dir(), "00000000000000000001.snapshot"), []byte(content), 0o644))
	w.write(50, 500)
	require.NoError(t, w.tiered.Ship(t.Context()))
	for key, data := range w.store.Objects() {
		require.NotContains(t, string(data), content, key)
	}
}
