package erase_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// This file tests what meets erased offsets that have no batch.

func TestARecoveredCopyKeepsTheErasedOffsets(t *testing.T) {
	for _, shape := range []string{". x x", "x x", "x | . | x | x | ."} {
		t.Run(shape, func(t *testing.T) {
			l := shaped(t, unrolled, shape)
			erase(t, l, byKey(victim))
			copied := filepath.Join(t.TempDir(), "copy-0")
			report, err := seglog.Recover(t.Context(), l.Dir(), copied, seglog.RecoverOptions{})
			require.NoError(t, err)
			require.Equal(t, l.Offsets().End, report.End)
			requireIntact(t, nil, copied)
		})
	}
}

func TestAConsumerPassesAnErasedTail(t *testing.T) {
	for _, isolation := range []seglog.Isolation{seglog.ReadUncommitted, seglog.ReadCommitted} {
		node, err := embedded.Open(t.TempDir())
		require.NoError(t, err)
		defer node.Close()
		l, err := node.Dir().EnsurePartition("t", 0)
		require.NoError(t, err)
		fill(t, l, 5, 1, 2, 3, 4)
		erase(t, l, byKey(victim))

		tp := offsetslog.TopicPartition{Topic: "t"}
		c, err := node.NewConsumer("g", func(o *consumer.Options) { o.Isolation = isolation })
		require.NoError(t, err)
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, c.Assign(ctx, tp))
		batches, err := c.Poll(ctx)
		require.NoError(t, err)
		require.Len(t, batches[0].Records, 2)
		lag, err := c.Lag(tp)
		require.NoError(t, err)
		require.Zero(t, lag)

		fill(t, l, 1, 1)
		batches, err = c.Poll(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 5, batches[0].Records[0].Offset)
	}
}

func TestAGapEndsBeforeABatchThatTheHighWatermarkDivides(t *testing.T) {
	opts := unrolled
	opts.Replicated = true
	for _, shape := range []string{". x x ....", ". x x | ....", ". | x x | ...."} {
		l := shaped(t, opts, shape)
		_, err := l.SetHighWatermark(5)
		require.NoError(t, err)
		erase(t, l, byKey(victim))
		res, err := l.Read(1, record.HeaderSize, &seglog.ReadOptions{HardLimit: true})
		require.NoError(t, err)
		require.LessOrEqual(t, res.NextOffset, int64(3), shape)
	}
}
