package retention_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

func appendUntilFull(t *testing.T, l *seglog.Log) {
	t.Helper()
	for range 1000 {
		if _, err := l.Append([]seglog.Record{{Value: testkit.Noise(5000)}}, nil); err != nil {
			require.ErrorIs(t, err, seglog.ErrNoSpace)
			return
		}
	}
	require.Fail(t, "the disk does not fill up")
}

func TestDeleteBeforeFreesSpaceImmediatelyOnAFullDisk(t *testing.T) {
	for _, segmentBytes := range []int64{50_000, 0} {
		for _, inDir := range []bool{false, true} {
			for _, fillCompletely := range []bool{false, true} {
				disk := logtest.NewDisk(logtest.DiskOptions{Capacity: 400_000})
				opts := seglog.Options{FS: disk.FS(), SegmentBytes: segmentBytes, SegmentIndexBytes: 1000}
				l := testkit.OpenLog(t, "log", opts)
				if opts.FS = nil; inDir {
					l = testkit.Create(t, testkit.OpenDir(t, "dir", seglog.DirOptions{FS: disk.FS(), Log: opts}), "orders", 0)
				}
				appendUntilFull(t, l)
				for i := 0; fillCompletely && disk.WriteFile(fmt.Sprint("other", i), make([]byte, 100)) == nil; i++ {
				}
				require.NoError(t, l.DeleteBefore(l.Offsets().End))
				require.NoError(t, disk.WriteFile("free", make([]byte, 100_000)), "the space is free at once")
				testkit.AppendEach(t, l, seglog.Record{Value: testkit.Noise(40_000)})
			}
		}
	}
}

func TestAnAppendOnAFullDiskReclaimsDeletedFilesOfOtherPartitions(t *testing.T) {
	for _, whole := range []bool{false, true} {
		disk := logtest.NewDisk(logtest.DiskOptions{Capacity: 480_000})
		d := testkit.OpenDir(t, "dir", seglog.DirOptions{FS: disk.FS(), Log: seglog.Options{SegmentIndexBytes: 1000, AheadBytes: -1}})
		old, next := testkit.Create(t, d, "old", 0), testkit.Create(t, d, "next", 0)
		testkit.AppendEach(t, old, seglog.Record{Value: testkit.Noise(250_000)})
		if whole {
			require.NoError(t, d.DeletePartition("old", 0))
		} else {
			require.NoError(t, old.DeleteBefore(1))
		}
		testkit.AppendEach(t, next, seglog.Record{Value: testkit.Noise(250_000)})
	}
}

func TestReadsWorkAfterAFailedFullTruncation(t *testing.T) {
	for _, name := range []string{"*20.log", "*20.index", "*10.log", "*00.log", "*00.index"} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := seglog.Options{FS: disk.FS(), SegmentIndexBytes: 1000}
		l := testkit.OpenLog(t, "log", opts)
		for range 3 {
			testkit.Roll(t, l)
			testkit.Plain(t, l, 10)
		}
		disk.Fail(logtest.Calls{Kind: logtest.Rename, Name: name}, syscall.EIO)
		require.ErrorIs(t, l.TruncateFullyAndStartAt(500), seglog.ErrFailed)
		require.Equal(t, seglog.Offsets{Start: 500, Durable: 500, End: 500}, l.Offsets(), name)
		require.Empty(t, testkit.ReadAll(t, l, 500), name)
		disk.Heal()
		require.ErrorIs(t, l.Close(), seglog.ErrFailed)
		require.Equal(t, int64(500), testkit.OpenLog(t, "log", opts).Offsets().Start)
	}
}

// Removing the active segment requires a roll, which has disk space only after the other segments are
// removed.
func TestRetentionEmptiesALogOnAFullDisk(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{Capacity: 400_000})
	opts := seglog.Options{FS: disk.FS(), SegmentIndexBytes: 1000, AheadBytes: -1, RetentionTime: time.Hour}
	l := testkit.OpenLog(t, "log", opts)
	for range 3 {
		testkit.Roll(t, l)
		testkit.AppendEach(t, l, seglog.Record{Timestamp: 1, Value: testkit.Noise(50_000)})
	}
	l = testkit.Reopen(t, l, opts)
	for i := 0; disk.WriteFile(fmt.Sprint("other", i), make([]byte, 100)) == nil; i++ {
	}
	removed, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Equal(t, 3, removed.Segments)
	require.Equal(t, seglog.Offsets{Start: 3, Durable: 3, End: 3}, l.Offsets())
}
