package read_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// threeSegments creates a closed log with segments at 0, 100 and 200, and one record per batch.
func threeSegments(t *testing.T, valueBytes int) string {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
	for i := range int64(300) {
		if i%100 == 0 {
			testkit.Roll(t, l)
		}
		testkit.AppendEach(t, l, testkit.One(1000+i, strings.Repeat("v", valueBytes)))
	}
	testkit.CloseLog(t, l)
	return l.Dir()
}

func TestASealedSegmentTruncatedBetweenBatchesIsAnError(t *testing.T) {
	whole := threeSegments(t, 100)
	for _, kept := range []int64{1, 50, 99} { // the last batch is in the time index, but not in the offset index
		for _, state := range []bool{true, false} {
			dir := testkit.CopyDir(t, whole, t.TempDir())
			size := int64(testkit.BatchesOf(t, dir, 100)[0].Size())
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 100, ".log"), kept*size))
			if !state {
				testkit.RemoveState(t, dir)
			}
			_, err := seglog.Open(dir, seglog.Options{})
			require.ErrorContains(t, err, seglog.OffsetRange{First: 100 + kept, Next: 200}.String()+" are missing")
			l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			requireLostUpTo199(t, l, 100+kept)
			testkit.CloseLog(t, l)
			_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
			require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, dir, testkit.Quick), 0), 200+int(kept), "a repair accepts the loss")
		}
	}
}

func requireLostUpTo199(t *testing.T, l *seglog.Log, first int64) {
	t.Helper()
	found, damage := testkit.OffsetsFrom(t, l, 0)
	require.Equal(t, testkit.Spans(testkit.Span(0, first-1), testkit.Span(200, 299)), found)
	require.Len(t, damage, 1)
	require.Equal(t, [2]int64{first, 199}, [2]int64{damage[0].FirstOffset, damage[0].LastOffset})
	_, err := l.Get(199)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	_, err = l.Read(first, 1000, nil)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	_, _, err = l.OffsetForTime(1199)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	_, err = l.Get(first - 1)
	require.NoError(t, err)
}

func TestTruncatedIndexesAreRebuilt(t *testing.T) {
	whole := threeSegments(t, 1000)
	for _, base := range []int64{100, 200} {
		for _, suffixes := range [][]string{{".index"}, {".timeindex"}, {".index", ".timeindex"}} {
			for _, size := range []int64{0, 48} {
				dir := testkit.CopyDir(t, whole, t.TempDir())
				for _, suffix := range suffixes {
					require.NoError(t, os.Truncate(testkit.SegmentFile(dir, base, suffix), size))
				}
				l := testkit.OpenLog(t, dir, testkit.Quick)
				require.Len(t, testkit.ReadAll(t, l, base), int(300-base)) // starts with a look-up
				testkit.CloseLog(t, l)
				require.Equal(t, testkit.IndexEntries(t, whole, base), testkit.IndexEntries(t, dir, base))
				require.Equal(t, testkit.TimeEntries(t, whole, base), testkit.TimeEntries(t, dir, base))
			}
		}
	}
}

func TestIndexesLeftIncompleteByAFullDiskAreRebuilt(t *testing.T) {
	dir := threeSegments(t, 1000)
	want := testkit.IndexEntries(t, dir, 200)
	testkit.RemoveState(t, dir)
	disk := faultfs.New(vfs.OS).Fail(faultfs.Op(faultfs.Preallocate, faultfs.Write).Name("*200.index"), syscall.ENOSPC)
	opts := testkit.Quick
	opts.FS = disk
	l := testkit.OpenLog(t, dir, opts)
	require.Zero(t, testkit.Segments(t, l)[2].IndexEntries)
	disk.Clear()
	testkit.AppendEach(t, l, testkit.Many(200, 2000)...)
	testkit.CloseLog(t, l)
	require.Subset(t, testkit.IndexEntries(t, dir, 200), want)
	testkit.RequireSound(t, dir)
}
