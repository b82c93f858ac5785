package retention_test

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

const burstSegment, burstLimit, burstRecords = 4 << 10, 20 << 10, 1000

// burst appends ten times the retention limit without advancing the fake clock. It passes check the peak size
// of the log and the peak size of its files.
func burst(t *testing.T, change func(*seglog.DirOptions), check func(l *seglog.Log, peak, onDisk int64)) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := seglog.DirOptions{FS: disk.FS(), Log: seglog.Options{
			SegmentBytes: burstSegment, RetentionBytes: burstLimit, Sync: seglog.SyncNever, SegmentIndexBytes: 120, AheadBytes: -1,
		}}
		change(&opts)
		l := testkit.Create(t, testkit.OpenDir(t, "/data", opts), "t", 0)
		var peak, peakOnDisk int64
		for range burstRecords {
			testkit.AppendEach(t, l, seglog.Record{Key: []byte("k"), Value: make([]byte, 130)})
			size, err := l.Size()
			require.NoError(t, err)
			peak, peakOnDisk = max(peak, size), max(peakOnDisk, logBytes(t, disk, l.Dir()))
		}
		synctest.Wait()
		require.Equal(t, testkit.Span(l.Offsets().Start, burstRecords-1), testkit.OffsetsOf(testkit.ReadAll(t, l, seglog.FromStart)))
		check(l, peak, peakOnDisk)
	})
}

// logBytes returns the total size of a log's .log files, including those marked as deleted.
func logBytes(t *testing.T, disk *logtest.Disk, dir string) (total int64) {
	names, err := disk.ReadDir(dir)
	require.NoError(t, err)
	for _, name := range names {
		if info, err := disk.FS().Stat(filepath.Join(dir, name)); err == nil && strings.Contains(name, ".log") {
			total += info.Size()
		}
	}
	return total
}

func TestRetentionBytesIsEnforcedDuringABurst(t *testing.T) {
	for _, delay := range []time.Duration{0, -1} {
		burst(t, func(o *seglog.DirOptions) { o.Log.FileDeleteDelay = delay }, func(l *seglog.Log, _, onDisk int64) {
			require.LessOrEqual(t, onDisk, int64(burstLimit+3*burstSegment))
			require.GreaterOrEqual(t, testkit.Stats(t, l).Size, int64(burstLimit))
		})
	}
}

func TestAnExplicitFileDeleteDelayAppliesDuringABurst(t *testing.T) {
	burst(t, func(o *seglog.DirOptions) { o.Log.FileDeleteDelay = time.Hour }, func(l *seglog.Log, peak, onDisk int64) {
		require.LessOrEqual(t, peak, int64(burstLimit+3*burstSegment))
		require.Greater(t, onDisk, int64(9*burstLimit))
	})
}

func TestARollRemovesNothingWhereRetentionIsOff(t *testing.T) {
	for _, change := range []func(*seglog.DirOptions){
		func(o *seglog.DirOptions) { o.ManualMaintenance = true },
		func(o *seglog.DirOptions) { o.Log.CleanupPolicy = seglog.CleanupCompact },
	} {
		burst(t, change, func(l *seglog.Log, _, _ int64) { require.Zero(t, l.Offsets().Start) })
	}
}
