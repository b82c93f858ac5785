package recovery_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// withGap makes a log of 0-9, and adds the segments 10-19, 20-28 and 30-39 after its close.
func withGap(t *testing.T) (root, dir string) {
	root = t.TempDir()
	d := testkit.OpenDir(t, root, testkit.Manual)
	testkit.Plain(t, testkit.Create(t, d, "orders", 0), 10)
	require.NoError(t, d.Close())
	require.NoError(t, os.Remove(filepath.Join(root, ".kafka_cleanshutdown")))
	dir = filepath.Join(root, "orders-0")
	for _, s := range [][2]int64{{10, 19}, {20, 28}, {30, 39}} {
		testkit.WriteLog(t, dir, s[0], testkit.PlainBatch(t, s[0], s[1]))
	}
	return root, dir
}

func TestRecoveryKeepsSegmentsAfterAGapLeftByAKilledBroker(t *testing.T) {
	for _, inDir := range []bool{false, true} {
		root, dir := withGap(t)
		require.NoError(t, os.Remove(filepath.Join(dir, "seglog.untouched.deleted")), "as a broker does")
		testkit.WriteFile(t, filepath.Join(root, "meta.properties"), []byte("version=0\nbroker.id=1\n"))
		var l *seglog.Log
		if inDir {
			l = testkit.Partition(t, testkit.OpenDir(t, root, testkit.Manual), "orders", 0)
		} else {
			l = testkit.OpenLog(t, dir, testkit.Quick)
		}
		require.Empty(t, testkit.Stats(t, l).Recovery.SetAside)
		want := testkit.Spans(testkit.Span(0, 28), testkit.Span(30, 39))
		require.Equal(t, want, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		again := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
		require.Equal(t, want, testkit.OffsetsOf(testkit.ReadAll(t, again, 0)), "after seglog itself crashed")
	}
}

func TestRecoveryTruncatesAtAGapIfSeglogWasTheLastWriter(t *testing.T) {
	_, dir := withGap(t)
	l := testkit.OpenLog(t, dir, testkit.Quick)
	require.Equal(t, int64(29), l.Offsets().End)
	require.Contains(t, testkit.Stats(t, l).Recovery.SetAside, "00000000000000000030.log.cut")
}

func TestRecoveryTruncatesAtAnOverlappingBatch(t *testing.T) {
	for _, bad := range [][2]int64{{2691, 2750}, {2691, 2900}, {2691, 2910}, {2750, 2900}, {2822, 2830}} {
		for _, base := range []int64{0, 2600, 2700} {
			for _, point := range []string{"", "0\n1\norders 0 2700\n", "0\n1\norders 0 0\n"} {
				dir := filepath.Join(t.TempDir(), "orders-0")
				rest := slices.Concat(testkit.PlainBatch(t, bad[0], bad[1]), testkit.PlainBatch(t, 2823, 2910))
				testkit.WriteLog(t, dir, base, testkit.PlainBatch(t, 2700, 2740), testkit.PlainBatch(t, 2741, 2822), rest)
				if point != "" {
					testkit.WriteFile(t, filepath.Join(dir, "..", "recovery-point-offset-checkpoint"), []byte(point))
				}
				l := testkit.OpenLog(t, dir, testkit.Quick)
				require.Equal(t, int64(2823), l.Offsets().End, "%v in segment %d, checkpoint %q", bad, base, point)
				r := testkit.Stats(t, l).Recovery
				require.Len(t, r.Cut, 1)
				require.Len(t, r.SetAside, 1)
				require.Equal(t, rest, testkit.ReadFile(t, filepath.Join(dir, r.SetAside[0])))
				testkit.Plain(t, l, 1)
				require.Equal(t, testkit.Span(2700, 2823), testkit.OffsetsOf(testkit.ReadAll(t, l, base)))
				testkit.CloseLog(t, l)
			}
		}
	}
}

func TestRecoveryReportsSegmentsRemovedBelowTheCheckpointedStart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 49))
	testkit.WriteLog(t, dir, 50, testkit.PlainBatch(t, 50, 99))
	testkit.WriteFile(t, filepath.Join(dir, "..", "log-start-offset-checkpoint"), []byte("0\n1\norders 0 400\n"))
	s := testkit.Stats(t, testkit.OpenLog(t, dir, testkit.Quick))
	require.Equal(t, seglog.Offsets{Start: 400, Durable: 400, End: 400}, s.Offsets)
	require.True(t, s.Recovery.Restarted)
	require.Equal(t, []string{"00000000000000000000.log", "00000000000000000050.log"}, s.Recovery.Removed)
}
