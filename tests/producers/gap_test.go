package producers_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A truncation inside a producer's batch removes the whole batch, so the log ends in a gap. The empty batch with which
// Read covers it adds no record, does not pass an open transaction, and makes no reader skip a later append.
func TestACommittedReaderPassesTheGapThatATruncationLeaves(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	position := func(from int64) int64 {
		res, err := l.Read(from, 1<<20, &seglog.ReadOptions{Isolation: seglog.ReadCommitted})
		require.NoError(t, err)
		return res.NextOffset
	}
	p := testkit.Producer{T: t, Log: l, ID: 7, Txn: true}
	p.Send(1)
	p.Send(3)
	require.NoError(t, l.ForceTruncateTo(3))
	require.Empty(t, testkit.Committed(t, l))
	require.EqualValues(t, 1, position(1), "the transaction is open")

	require.EqualValues(t, 3, p.End(seglog.Commit).BaseOffset)
	p.Seq = 1
	p.Send(3)
	require.NoError(t, l.ForceTruncateTo(6))
	require.Equal(t, []int64{0}, testkit.Committed(t, l))
	require.EqualValues(t, 6, position(4))

	testkit.CloseLog(t, l)
	l = testkit.OpenLog(t, dir, testkit.Quick)
	require.EqualValues(t, 6, position(4))
	testkit.Plain(t, l, 1)
	require.Equal(t, []int64{0, 6}, testkit.Committed(t, l))
}
