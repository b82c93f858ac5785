package append_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// The model of a packed log is the same log before it was packed.
func TestPackingPreservesQueryResultsInRandomHistories(t *testing.T) {
	t.Parallel()
	for i := range uint64(max(2, *testkit.Histories/25)) {
		seed := *testkit.HistorySeeds + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, seed, func(o *seglog.Options) { o.KeyIndex, o.CleanupPolicy = true, seglog.CleanupCompactDelete })
			saved := int64(0)
			for round := range 3 {
				h.write(15)
				switch h.random.IntN(4) {
				case 0:
					h.compact()
				case 1:
					h.reopen()
				case 2:
					require.NoError(t, h.DeleteBefore(h.Offsets().Start+3))
				}
				if round == 2 {
					h.end(3)
					h.end(4)
				}
				saved += h.packAndCompare(fmt.Sprint("restored", round))
			}
			require.Positive(t, saved)
			h.requireSameWithoutSnapshots()
			h.truncateTwice()
			require.NoError(t, h.Close())
			requireVerified(t, h.disk, "")
		})
	}
}

// The model is a log without tiers that gets the same history. Pack replaces local segments that have a
// remote copy, and readers then move from the packed segments to that copy.
func TestPackingTieredLogPreservesQueryResults(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	for i := range uint64(max(1, *testkit.Histories/100)) {
		seed := *testkit.HistorySeeds + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				remote, local := testkit.NewRemote(seed), newHistory(t, seed, nil)
				h := newHistory(t, seed, func(o *seglog.Options) {
					o.Tiered, o.LocalRetentionBytes, o.RetentionTime = true, 3000, -1
					o.Pack, o.PackCompression = seed%2 == 0, record.Snappy
					remote.Connect(o)
				})
				random := rand.New(rand.NewPCG(seed, 2))
				for range 4 {
					// No time passes here, so the markers of both logs get the same timestamps.
					for _, h := range []*history{local, h} {
						h.write(15)
						h.end(3)
						h.end(4)
					}
					for _, action := range random.Perm(3) {
						switch action {
						case 0:
							require.NoError(t, h.Offload(ctx))
						case 1:
							must(h.Pack(ctx, &seglog.PackOptions{Active: true}))
						case 2:
							h.reopen()
						}
						require.Equal(t, answersOf(local.Log), answersOf(h.Log))
					}
					remote.RequireRestores(t, h.Log)
				}
				remote.RequireTidy(t, h.Log)
				require.Positive(t, h.Tiers().OffloadedSegments)
			})
		})
	}
}

// With a small index interval, the marker is a write of its own, and the last one of the packed segment.
func TestPackingKeepsAnAbortAtTheEndOfASegment(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{SegmentAge: math.MaxInt64, IndexIntervalBytes: 1})
	appendSingles(l, 20)
	producer := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	producer.Send(1)
	producer.End(seglog.Abort)
	require.Len(t, must(l.Segments()), 1)
	require.Len(t, must(l.Pack(ctx, &seglog.PackOptions{Active: true})).Segments, 1)
	require.Len(t, committed(l), 20)
}

func (h *history) packAndCompare(restoreTo string) (batchesSaved int64) {
	t, want := h.t, answersOf(h.Log)
	must(h.Backup(ctx, "backup"))
	readOnly := h.opts
	readOnly.ReadOnly = true
	other := must(seglog.Open("log", readOnly))
	defer other.Close()
	require.Equal(t, want.Committed, committed(other))

	o := seglog.PackOptions{DryRun: true, Active: h.oneIn(2), Compression: record.Codec(h.random.IntN(5)), BatchBytes: h.random.IntN(3) * 200}
	dry := must(h.Pack(ctx, &o))
	o.DryRun = false
	var done atomic.Bool
	var readers sync.WaitGroup
	readers.Go(func() {
		for !done.Load() && assert.Equal(t, want, answersOf(h.Log)) {
		}
	})
	readers.Go(func() { must(h.Backup(ctx, "backup")) })
	res, err := h.Pack(ctx, &o)
	done.Store(true)
	readers.Wait()
	require.NoError(t, err)
	require.Equal(t, dry.Segments, res.Segments)
	require.Equal(t, want, answersOf(h.Log))
	require.Equal(t, want.Committed, committed(other))

	for _, sent := range h.sent {
		for _, s := range sent[max(0, len(sent)-5):] {
			at := must(h.AppendBatch(s.batch, nil))
			require.True(t, at.Duplicate)
			require.Equal(t, s.at, at.BaseOffset)
		}
	}
	must(h.Backup(ctx, "backup"))
	must(seglog.Restore(ctx, "backup", restoreTo, &seglog.RestoreOptions{FS: h.opts.FS}))
	restored := must(seglog.Open(restoreTo, h.opts))
	defer restored.Close()
	require.Equal(t, want, answersOf(restored))
	require.Equal(t, must(h.Size()), must(restored.Size()), "the backup has the packed segments")
	return res.Before.Batches - res.After.Batches
}

// The batches alone must give the same sequences and aborted transactions.
func (h *history) requireSameWithoutSnapshots() {
	look := func() (all []any) {
		for id := range int64(4) {
			all = append(all, testkit.SequenceOf(h.t, h.Log, id+1))
		}
		return append(all, committed(h.Log))
	}
	want := look()
	require.NoError(h.t, h.Close())
	for _, name := range must(h.disk.ReadDir("log")) {
		if strings.HasSuffix(name, ".snapshot") || strings.HasSuffix(name, ".txnindex") {
			require.NoError(h.t, h.opts.FS.Remove("log/"+name))
		}
	}
	h.reopen()
	require.Equal(h.t, want, look())
}

// insideBatch returns the last offset of the last batch that only packing can have made.
func insideBatch(l *seglog.Log) (offset int64) {
	packed := must(l.Pack(ctx, &seglog.PackOptions{Active: true})).NextOffset
	for b, err := range l.Batches(ctx, seglog.FromStart, &seglog.IterOptions{To: packed, Isolation: seglog.ReadLogEnd}) {
		if must(b, err).Count() > 3 {
			offset = b.LastOffset()
		}
	}
	return offset
}

// truncateTwice truncates inside a packed batch twice, the second time in the active segment. It then truncates
// half of the log.
func (h *history) truncateTwice() {
	appendSingles(h.Log, 8)
	offset := insideBatch(h.Log)
	for _, offset := range []int64{offset, offset - 1, (h.Offsets().Start + offset) / 2} {
		want := stored(h.Log, offset)
		require.NoError(h.t, h.TruncateTo(offset))
		require.Equal(h.t, want, stored(h.Log, math.MaxInt64))
	}
}

// crashable returns a closed log of three segments, and its expected query results.
func crashable(t *testing.T) (*history, answers) {
	h := newHistory(t, 7, nil)
	h.write(14)
	h.end(3)
	h.end(4)
	must(h.Roll())
	h.reopen()
	want := answersOf(h.Log)
	require.Less(t, len(want.Committed), len(testkit.ReadAll(t, h.Log, 0)), "a transaction is aborted")
	require.NoError(t, h.Close())
	h.disk.SyncAll()
	return h, want
}

func requireSurvived(t *testing.T, disk *logtest.Disk, want answers, what string) {
	testkit.RequireVerifyAgrees(t, disk, "log", what)
	l, err := seglog.Open("log", options(disk))
	require.NoError(t, err, what)
	require.Equal(t, want, answersOf(l), what)
	offset := insideBatch(l)
	require.NoError(t, l.TruncateTo(offset), what)
	require.Equal(t, want.Stored[:offset], stored(l, math.MaxInt64), what)
	require.NoError(t, l.Close(), what)
	requireVerified(t, disk, what)
}

func TestPackingSurvivesAPowerCut(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	h, want := crashable(t)
	h.reopen()
	var states atomic.Int64
	h.disk.OnCrash(max(1, *testkit.CrashStates/20), 1+level.Seed(), nil, testkit.SampleCrashes(func(c logtest.Crash) {
		states.Add(1)
		requireSurvived(t, c.Disk, want, c.String())
	}))
	require.Greater(t, len(must(h.Pack(ctx, nil)).Segments), 1)
	require.NoError(t, h.Close())
	t.Logf("%d disk states", states.Load())
}

func TestTruncationInsidePackedBatchSurvivesPowerCut(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	h, want := crashable(t)
	h.reopen()
	offset := insideBatch(h.Log)
	var states atomic.Int64
	h.disk.OnCrash(max(1, *testkit.CrashStates/20), 1+level.Seed(), nil, testkit.SampleCrashes(func(c logtest.Crash) {
		states.Add(1)
		l := must(seglog.Open("log", options(c.Disk)))
		defer l.Close()
		assert.Equal(t, want.Stored[:offset], stored(l, offset), c.String())
	}))
	require.NoError(t, h.TruncateTo(offset))
	require.NoError(t, h.Close())
	t.Logf("%d disk states", states.Load())
}

func TestPackingSurvivesEveryFault(t *testing.T) {
	t.Parallel()
	h, want := crashable(t)
	run := func(disk *logtest.Disk) error {
		l, err := seglog.Open("log", options(disk))
		if err == nil {
			defer l.Close()
			_, err = l.Pack(ctx, nil)
		}
		return err
	}
	n := 0
	for disk := range logtest.Faults(h.disk, func(disk *logtest.Disk) { require.NoError(t, run(disk)) }) {
		if n++; n%*testkit.FaultsEvery != 0 {
			continue
		}
		if err := run(disk); err != nil {
			require.True(t, testkit.Known(err), "%s: %v", disk, err)
		}
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s", disk)
		requireSurvived(t, disk.Kill(), want, disk.String())
	}
	t.Logf("%d faults", n)
}
