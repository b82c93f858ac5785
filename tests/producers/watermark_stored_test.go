package producers_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestASingleLogStoresItsHighWatermark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := seglog.Options{Replicated: true}
		l := testkit.OpenLog(t, t.TempDir(), opts)
		set := func(offset int64) {
			_, err := l.SetHighWatermark(offset)
			require.NoError(t, err)
		}
		afterKill := func() int64 { return testkit.OpenLog(t, testkit.Crash(t, l), opts).HighWatermark() }
		testkit.AppendEach(t, l, testkit.Recent(6)...)
		set(3)
		l = testkit.Reopen(t, l, opts)
		require.Equal(t, []int64{0, 1, 2}, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))

		set(5)
		time.Sleep(5 * time.Second) // the checkpoint interval, on the test's own clock
		synctest.Wait()
		require.EqualValues(t, 5, afterKill())
		set(4)
		require.EqualValues(t, 4, afterKill())

		require.NoError(t, l.ForceTruncateTo(2))
		testkit.AppendEach(t, l, testkit.Recent(4)...)
		require.EqualValues(t, 2, afterKill(), "the new records are not replicated")
	})
}

func TestAFollowerBeginsWhereTheLeaderStartsInsideABatch(t *testing.T) {
	leader := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	producer := &testkit.Producer{T: t, Log: leader, ID: 1}
	producer.Send(5)
	producer.Send(2)
	testkit.DeleteBefore(t, leader, 3)
	read, err := leader.Read(3, 1<<20, nil)
	require.NoError(t, err)

	follower := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	require.NoError(t, follower.TruncateFullyAndStartAt(3))
	_, err = follower.AppendReplicated(read.Batches, nil)
	require.NoError(t, err)
	require.Equal(t, testkit.ReadAll(t, leader, 3), testkit.ReadAll(t, follower, seglog.FromStart))
	require.Equal(t, testkit.SequenceOf(t, leader, 1), testkit.SequenceOf(t, follower, 1))

	other := testkit.OpenLog(t, t.TempDir(), testkit.Quick) // its records at these offsets may be others
	testkit.AppendEach(t, other, testkit.Recent(3)...)
	_, err = other.AppendReplicated(read.Batches, nil)
	require.ErrorIs(t, err, seglog.ErrUnexpectedOffset)
}
