package embedding_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestFromStartAndDiskUsageAfterARemoval(t *testing.T) {
	l := testkit.Create(t, testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{ManualMaintenance: true}), "t", 0)
	ok(t)(l.Append(filler, nil))
	testkit.Roll(t, l)
	ok(t)(l.Append(filler, nil))
	require.NoError(t, l.DeleteBefore(1))
	ok(t)(l.ApplyRetention(t.Context()))

	require.Equal(t, []int64{1}, testkit.OffsetsOf(testkit.ReadAll(t, l, seglog.FromStart)))
	read, err := l.Read(seglog.FromStart, 1000, nil)
	require.NoError(t, err)
	require.EqualValues(t, 2, read.NextOffset)

	usage, err := l.DiskUsage()
	require.NoError(t, err)
	require.GreaterOrEqual(t, usage.Removed, int64(199))
	require.Equal(t, usage.Total, usage.Records+usage.Removed+usage.Other)
}

func TestRecordForTimeSkipsTransactionMarkers(t *testing.T) {
	l, p := testkit.OpenLog(t, "log", inMemory()), seglog.Producer{ID: 1, Transactional: true}
	ok(t)(l.Append([]seglog.Record{{Timestamp: 1000}}, &seglog.AppendOptions{Producer: &p}))
	ok(t)(l.EndTransaction(p, seglog.Commit, nil))
	ok(t)(l.Append([]seglog.Record{{Timestamp: 3000}}, nil))
	for _, timestamp := range []int64{2000, seglog.MaxTimestamp} {
		require.EqualValues(t, 1, testkit.OffsetForTime(t, l, timestamp))
		at, _, err := l.RecordForTime(timestamp)
		require.NoError(t, err)
		require.EqualValues(t, 2, at.Offset)
	}
	_, found, err := l.RecordForTime(time.Now().Add(-time.Hour).UnixMilli())
	require.NoError(t, err)
	require.False(t, found)
}

func TestCloseAppliesOnlyTheRetentionThatIsSet(t *testing.T) {
	path, opts := t.TempDir(), seglog.AppDirOptions()
	starts := map[string]int64{"default": 0, "brief": 1, "small": 1}
	kafka := testkit.KafkaDefaults(seglog.DirOptions{InitialTaskDelay: time.Hour})
	d := testkit.OpenDir(t, path, kafka)
	for topic := range starts {
		testkit.AppendEach(t, testkit.Create(t, d, topic, 0), testkit.One(time.Now().Add(-8*testkit.Day).UnixMilli(), "old"))
	}
	small := testkit.Partition(t, d, "small", 0)
	testkit.Roll(t, small)
	ok(t)(small.Append(filler, nil))
	require.NoError(t, d.Close())

	kafka.Topics = map[string]seglog.Options{"brief": {RetentionTime: time.Hour}, "small": {RetentionBytes: 1}}
	d = testkit.OpenDir(t, path, kafka)
	require.NoError(t, d.Close())

	d = testkit.OpenDir(t, path, opts)
	for topic, want := range starts {
		require.Equal(t, want, testkit.Partition(t, d, topic, 0).Offsets().Start, topic)
	}
}

func TestDirRollsTheActiveSegmentToCompactIt(t *testing.T) {
	for _, when := range []string{"running", "closing", "not open", "overdue"} {
		synctest.Test(t, func(t *testing.T) {
			opts := seglog.DirOptions{Log: inMemory(), ManualCleaning: when == "not open"}
			opts.FS, opts.Log.FS, opts.Log.CleanupPolicy = opts.Log.FS, nil, seglog.CleanupCompact
			n := 500
			if when == "overdue" {
				n, opts.Log.MaxCompactionLag = 2, time.Second
			}
			d := testkit.OpenDir(t, "data", opts)
			testkit.AppendEach(t, testkit.Create(t, d, "t", 0), slices.Repeat(filler, n)...)
			if when == "closing" || when == "not open" {
				require.NoError(t, d.Close())
				opts.ManualCleaning = when == "closing"
				d = testkit.OpenDir(t, "data", opts)
			}
			time.Sleep(time.Minute) // on the synctest clock
			require.EqualValues(t, 199, testkit.Stats(t, testkit.Partition(t, d, "t", 0)).Size, when)
		})
	}
}

func findings(t *testing.T, fsys seglog.FS, dir string) (all []seglog.Problem) {
	ok(t)(seglog.Verify(t.Context(), dir, seglog.VerifyOptions{FS: fsys, OnProblem: func(f seglog.Problem) { all = append(all, f) }}))
	return all
}

func TestVerifyAcceptsATruncatedLog(t *testing.T) {
	for to := range int64(14) {
		for _, more := range []int{0, 3} {
			opts := inMemory()
			opts.SegmentBytes, opts.IndexIntervalBytes = 200, 1
			l := testkit.OpenLog(t, "log", opts)
			for i := range int64(6) {
				ok(t)(l.Append(testkit.Many(2, 1000+i), nil))
			}
			for _, step := range []func() error{
				func() error { return l.TruncateTo(to) },
				func() error { return l.DeleteBefore(to / 2) },
				func() error { return l.TruncateFullyAndStartAt(2 * to) },
			} {
				require.NoError(t, step())
				for range more {
					ok(t)(l.Append(testkit.Many(2, 2000), nil))
				}
				require.NoError(t, l.Close())
				for _, f := range findings(t, opts.FS, "log") {
					t.Errorf("truncated to %d, %d more: %v", to, more, f)
				}
				l = testkit.OpenLog(t, "log", opts)
			}
		}
	}
}
