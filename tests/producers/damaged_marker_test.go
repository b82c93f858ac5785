package producers_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
)

// requireAbortedHidden fails if a reader of committed records gets the record at offset 0.
func requireAbortedHidden(t *testing.T, l *seglog.Log, what string) {
	for _, skip := range []bool{false, true} {
		for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted, SkipDamaged: skip}) {
			if err != nil {
				require.ErrorIs(t, err, seglog.ErrCorrupt, what)
				break
			}
			require.NotZero(t, r.Offset, what)
		}
	}
}

// The marker at offset 1 is damaged and the transaction index is lost, so nothing shows that offset 0 was aborted.
func TestAnotherAbortDoesNotCommitATransactionWhoseMarkerIsDamaged(t *testing.T) {
	opts := seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 4096, IndexIntervalBytes: 1}
	original := t.TempDir()
	p := testkit.Producer{T: t, Log: testkit.OpenLog(t, original, opts), ID: 7, Txn: true}
	p.Send(1)
	from, err := p.Log.Size()
	require.NoError(t, err)
	p.End(seglog.Abort)
	to, err := p.Log.Size()
	require.NoError(t, err)
	testkit.Plain(t, p.Log, 1)
	testkit.Plain(t, p.Log, 1)
	testkit.CloseLog(t, p.Log)
	require.NoError(t, os.Remove(testkit.SegmentFile(original, 0, ".txnindex")))

	opened := 0
	for at := from; at < to; at++ {
		if !effort.Tries(int(at - from)) {
			continue
		}
		what := fmt.Sprint("byte ", at-from, " of the marker")
		dir := testkit.CopyDir(t, original, t.TempDir())
		testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
			b[at] ^= 0x10
			return b
		})
		other := testkit.Producer{T: t, ID: 8, Txn: true}
		if other.Log, err = seglog.Open(dir, opts); err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt, what)
			continue
		}
		opened++
		for range 2 {
			other.Send(1)
			other.End(seglog.Abort)
			requireAbortedHidden(t, other.Log, what)
		}
		if killed, err := seglog.Open(testkit.CopyDir(t, dir, t.TempDir()), opts); err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt, what)
		} else {
			requireAbortedHidden(t, killed, what+", after a kill")
			testkit.CloseLog(t, killed)
		}
		testkit.Roll(t, other.Log)
		l := testkit.Reopen(t, other.Log, opts)
		requireAbortedHidden(t, l, what+", after a roll")
		testkit.CloseLog(t, l)

		_, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
		require.NoError(t, err, what)
		l = testkit.OpenLog(t, dir, opts)
		require.Equal(t, []int64{2, 3}, testkit.Committed(t, l), what)
		testkit.CloseLog(t, l)
	}
	require.Greater(t, opened, 3)
}

func TestVerifyPassesAfterACrashInAnAbort(t *testing.T) {
	for _, opts := range testkit.BothWays(testkit.Small) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts.FS = disk.FS()
		p := testkit.Producer{T: t, Log: testkit.OpenLog(t, "log", opts), ID: 7, Txn: true}
		var crashes []logtest.Crash
		for round := range 3 { // the first entry, a later one, and one of a transaction from an earlier segment
			p.Send(1)
			if round == 2 {
				testkit.Roll(t, p.Log)
			}
			disk.OnCrash(4, 1, nil, func(c logtest.Crash) { crashes = append(crashes, c) })
			p.End(seglog.Abort)
			disk.OnOp(nil)
		}
		testkit.CloseLog(t, p.Log)
		require.NotEmpty(t, crashes)
		for _, c := range crashes {
			testkit.RequireVerifyAgrees(t, c.Disk, "log", c.String())
		}
	}
}
