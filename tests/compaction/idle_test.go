package compaction_test

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

func TestAnIdleLogIsCleanedOnceWhenItsTombstonesExpire(t *testing.T) {
	for _, reopen := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			opts := seglog.DirOptions{ManualMaintenance: true, Log: testkit.Compacted}
			d := testkit.OpenDir(t, t.TempDir(), opts)
			l := testkit.Create(t, d, "users", 0)
			testkit.AppendEach(t, l, testkit.KV("a", "1"))
			_, err := l.Append([]seglog.Record{testkit.KV("a", ""), testkit.KV("b", "2")}, nil)
			require.NoError(t, err)
			testkit.Roll(t, l)
			for _, step := range []struct {
				after time.Duration
				runs  int64
				left  []int64
			}{{0, 1, []int64{1, 2}}, {23 * time.Hour, 0, []int64{1, 2}}, {2 * time.Hour, 1, []int64{2}}, {2 * testkit.Day, 0, []int64{2}}} {
				time.Sleep(step.after) // synctest's fake clock
				if reopen {
					require.NoError(t, d.Close())
					d = testkit.OpenDir(t, d.Path(), opts)
				}
				before := d.CleanerStats().Runs
				require.NoError(t, d.Clean(t.Context()))
				require.Equal(t, step.runs, d.CleanerStats().Runs-before)
				require.Equal(t, step.left, testkit.OffsetsOf(testkit.ReadAll(t, testkit.Partition(t, d, "users", 0), 0)))
			}
		})
	}
}

func TestASuccessfulCompactionClearsTheUncleanableState(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.DirOptions{FS: disk.FS(), ManualMaintenance: true, Log: testkit.Compacted}
	opts.Log.SegmentIndexBytes = 1000
	d := testkit.OpenDir(t, "dir", opts)
	l := testkit.Create(t, d, "users", 0)
	dirty := func() {
		testkit.AppendEach(t, l, testkit.KV("a", "1"), testkit.KV("a", "2"))
		testkit.Roll(t, l)
		require.NoError(t, d.Clean(t.Context()))
	}
	disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*.cleaned"}, syscall.ENOSPC)
	dirty()
	require.ErrorIs(t, d.CleanerStats().Uncleanable["users-0"], seglog.ErrNoSpace)
	disk.Heal()
	testkit.Compact(t, l, nil)
	require.Empty(t, d.CleanerStats().Uncleanable)
	dirty()
	require.Equal(t, []int64{3}, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}
