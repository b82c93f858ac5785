package producers_test

import (
	"math"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

func batchesWithEpochs(t *testing.T, epochs ...int32) (batches [][]byte) {
	for i, epoch := range epochs {
		batches = append(batches, testkit.BatchAt(t, record.BuilderOptions{BaseOffset: int64(i), LeaderEpoch: epoch}, testkit.At(int64(i), 5, "v")))
	}
	return batches
}

func TestRecoveryIgnoresACorruptLeaderEpoch(t *testing.T) {
	const corrupt = math.MaxInt32
	for _, epochs := range [][]int32{
		{3, corrupt, 3, 3, 4, 4}, {corrupt, 3, 3, 3, 4, 4}, {3, 3, 3, corrupt, 4, 4}, {3, 3, 3, 3, 4, corrupt},
		{3, 7, 3, 3, 4, 4}, {3, 1, 3, 3, 4, 4}, {3, corrupt, corrupt, 3, 4, 4},
	} {
		dir := t.TempDir()
		testkit.WriteLog(t, dir, 0, batchesWithEpochs(t, epochs...)...)
		l := testkit.OpenLog(t, dir, seglog.Options{Replicated: true})
		require.Equal(t, int32(4), l.LeaderEpoch(), epochs)
		require.Equal(t, seglog.EpochEnd{Epoch: 3, EndOffset: 4}, l.EndOffsetForEpoch(3), epochs)
		require.NoError(t, l.SetLeaderEpoch(5))
	}
}

func TestAFollowerDropsACorruptLeaderEpoch(t *testing.T) {
	batches := batchesWithEpochs(t, 3, math.MaxInt32, 3, 4)
	for _, sets := range [][][]byte{batches, {slices.Concat(batches...)}} {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true})
		for _, set := range sets {
			_, err := l.AppendReplicated(set, nil)
			require.NoError(t, err)
		}
		require.Equal(t, int32(4), l.LeaderEpoch())
		require.Equal(t, "0\n2\n3 0\n4 3\n", string(testkit.ReadFile(t, filepath.Join(l.Dir(), "leader-epoch-checkpoint"))))
	}
}

func TestTruncationLowersTheLeaderEpochOfAFollower(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true})
	_, err := l.AppendReplicated(slices.Concat(batchesWithEpochs(t, 3, 3, 7)...), nil)
	require.NoError(t, err)
	require.NoError(t, l.TruncateTo(2))
	require.Equal(t, int32(3), l.LeaderEpoch())
	require.NoError(t, l.TruncateFullyAndStartAt(9))
	require.Zero(t, l.LeaderEpoch())
}
