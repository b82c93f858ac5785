package compaction_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

func TestATruncationDoesNotReopenATransactionWhoseMarkerWasCompacted(t *testing.T) {
	disk, opts := logtest.NewDisk(logtest.DiskOptions{}), testkit.Compacted
	opts.FS = disk.FS()
	l := testkit.OpenLog(t, "/log", opts)
	p := testkit.Producer{T: t, Log: l, ID: 7, Txn: true}
	_, err := l.Append([]seglog.Record{testkit.KV("a", "0")}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Transactional: true}})
	require.NoError(t, err)
	testkit.Roll(t, l)
	testkit.DeleteBefore(t, l, 1) // the snapshot at 1 has the open transaction

	disk.Fail(logtest.Calls{Kind: logtest.Create, Name: "*.snapshot*"}, syscall.EIO) // the next one stays queued
	p.End(seglog.Commit)
	testkit.Put(t, l, "a", "1")
	testkit.Put(t, l, "a", "2")
	testkit.Roll(t, l)
	testkit.Put(t, l, "b", "1")
	require.Eventually(t, func() bool { return disk.Failed() > 0 }, time.Minute, time.Millisecond)
	disk.Heal()
	require.NoError(t, l.TruncateTo(4))

	testkit.DeleteBefore(t, l, 2)
	for days := range 3 {
		testkit.Compact(t, l, &seglog.CompactOptions{Full: true, Now: time.Now().AddDate(0, 0, 2*days)})
	}
	testkit.Put(t, l, "b", "2")
	require.NoError(t, l.TruncateTo(4))
	stable, err := l.LastStableOffset()
	require.NoError(t, err)
	require.EqualValues(t, 4, stable)
}
