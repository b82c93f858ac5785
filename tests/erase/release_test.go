package erase_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// This file tests the logs in which release 0.9.0 has left gaps.

// eachLogWithGaps runs a test for each such log, as it was written and as it comes out of a zip file. The argument
// `keys` has the key of each offset, which is x for an erased record.
func eachLogWithGaps(t *testing.T, test func(t *testing.T, dir, keys string)) {
	t.Parallel()
	for _, emptied := range []time.Time{time.Unix(-1, 0), time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)} {
		root := testkit.ErasedWithGaps(t, emptied)
		for topic, keys := range testkit.ErasedKeys {
			t.Run(topic+emptied.UTC().Format(" 2006"), func(t *testing.T) { test(t, filepath.Join(root, topic+"-0"), keys) })
		}
	}
}

// keysOf is the inverse of the argument `keys`.
func keysOf(t *testing.T, l *seglog.Log, from int64, opts *seglog.IterOptions) string {
	keys := []byte(strings.Repeat("x", int(l.Offsets().End)))
	for r, err := range l.Records(t.Context(), from, opts) {
		require.NoError(t, err)
		keys[r.Offset] = r.Key[0]
	}
	return string(keys[from:])
}

func TestALogWithGapsIsHealthyAndReadsToItsEnd(t *testing.T) {
	eachLogWithGaps(t, func(t *testing.T, dir, keys string) {
		for _, readOnly := range []bool{true, false} {
			requireIntact(t, vfs.OS, dir)
			report, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{})
			require.NoError(t, err)
			require.False(t, report.Needed(), "%+v", report)

			l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly, RetentionTime: -1})
			require.NotEmpty(t, testkit.Gaps(t, l, 0))
			require.Equal(t, keys, keysOf(t, l, 0, nil))
			requireFollowEnds(t, l)
			for offset := range int64(len(keys)) {
				res, err := l.Read(offset, 1, nil)
				require.NoError(t, err)
				require.Greater(t, res.NextOffset, offset)
			}
			testkit.CloseLog(t, l)
		}
	})
}

func TestRetentionKeepsTheEmptiedSegmentsOfALogWithGaps(t *testing.T) {
	eachLogWithGaps(t, func(t *testing.T, dir, _ string) {
		l := testkit.OpenLog(t, dir, seglog.Options{RetentionTime: time.Since(time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC))})
		res, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Zero(t, res.Start)
	})
}

func TestCoverGapsLeavesOneEmptyBatchForEachGap(t *testing.T) {
	eachLogWithGaps(t, func(t *testing.T, dir, keys string) {
		l := testkit.OpenLog(t, dir, unrolled)
		gaps := testkit.Gaps(t, l, 0)
		clients, err := l.CoverGaps(t.Context())
		require.NoError(t, err)
		require.Contains(t, clients.Stalls, gaps[len(gaps)-1])
		require.Empty(t, testkit.Gaps(t, l, 0))
		require.Equal(t, keys, keysOf(t, l, 0, nil))
		if len(gaps) > 1 { // the third gap has the border of two segments with records
			require.Equal(t, []int64{0, 6, 12, 15, 20}, testkit.Bases(t, l))
		}
		for _, base := range testkit.Bases(t, l) {
			info, err := os.Stat(testkit.SegmentFile(dir, base, ".log"))
			require.NoError(t, err)
			require.Greater(t, info.ModTime().Year(), 1980)
		}

		before := testkit.Traces(t, dir)
		again, err := l.CoverGaps(t.Context())
		require.NoError(t, err)
		require.Equal(t, clients.Emptied, again.Emptied)
		testkit.RequireUntouched(t, dir, before)
		testkit.CloseLog(t, l)
		requireIntact(t, vfs.OS, dir)
	})
}

func TestAnErasureWithoutAMatchCoversAGapAtTheLogEnd(t *testing.T) {
	eachLogWithGaps(t, func(t *testing.T, dir, keys string) {
		opts := unrolled
		opts.KeyIndex = true
		l := testkit.OpenLog(t, dir, opts)
		require.Zero(t, eraseAsPlanned(t, l, byKey("x")).Records)
		require.Empty(t, testkit.Gaps(t, l, l.Offsets().End-1))
		require.Equal(t, keys, keysOf(t, l, 0, nil))
		require.Empty(t, erase(t, l, byKey("x")).Segments)
		testkit.CloseLog(t, l)
		requireIntact(t, vfs.OS, dir)
	})
}

func TestACoveredGapKeepsItsLeaderEpochs(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(testkit.ErasedWithGaps(t, time.Now()), "tail-0")
	testkit.WriteFile(t, filepath.Join(dir, "leader-epoch-checkpoint"), []byte("0\n2\n0 0\n1 2\n"))
	l := testkit.OpenLog(t, dir, unrolled)
	_, err := l.CoverGaps(t.Context())
	require.NoError(t, err)
	replica := emptyReplica(t)
	replicate(t, replica, l)
	require.Empty(t, testkit.Gaps(t, replica, 0))
	require.Equal(t, seglog.EpochEnd{Epoch: 0, EndOffset: 2}, replica.EndOffsetForEpoch(0))
}

// Such gaps may come from the compaction of another log, and an empty batch for each would only stop clients.
// Kafka's retention would delete a segment without records at once, and so reset the groups that are in it.
func TestCoverGapsMergesASegmentThatWasEmptiedAtTheLogEnd(t *testing.T) {
	t.Parallel()
	for shape, base := range map[string]int64{"x xx": 0, ". . | x": 2} {
		l := shaped(t, unrolled, shape)
		erase(t, l, byKey(victim))
		clients, err := l.CoverGaps(t.Context())
		require.NoError(t, err)
		require.Equal(t, ranges(base, 3), clients.Emptied, shape)

		appendShape(t, l, ". .")
		keys := keysOf(t, l, 0, nil)
		clients, err = l.CoverGaps(t.Context())
		require.NoError(t, err)
		require.Zero(t, clients, shape)
		require.Equal(t, slices.Compact([]int64{0, base, 5}), testkit.Bases(t, l), shape)
		require.Equal(t, keys, keysOf(t, l, 0, nil), shape)
		testkit.CloseLog(t, l)
		requireIntact(t, vfs.OS, l.Dir())
	}
}

func TestCoverGapsLeavesTheInnerGapsOfALogWithoutErasures(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, ".")
	appendAt(t, l, 3, 0)
	appendAt(t, l, 9, 0)
	require.NoError(t, l.TruncateTo(6))
	_, err := l.CoverGaps(t.Context())
	require.NoError(t, err)
	require.Equal(t, ranges(1, 3), testkit.Gaps(t, l, 0))
}

func TestALostEndIsNotTakenForTheGapOfAnErasure(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(path string) error{
		"removed": os.Remove, "cut": func(path string) error { return os.Truncate(path, 0) },
	} {
		l := shaped(t, unrolled, ". | . x")
		erase(t, l, byKey(victim))
		testkit.CloseLog(t, l)
		require.NoError(t, lose(testkit.SegmentFile(l.Dir(), 1, ".log")))
		l = testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
		res, _ := l.Read(1, 1000, nil)
		require.Empty(t, res.Batches, name)
		report, err := seglog.Repair(t.Context(), l.Dir(), seglog.RepairOptions{})
		require.NoError(t, err)
		require.Equal(t, ranges(1, 3)[0], report.Filled, name)
	}
}
