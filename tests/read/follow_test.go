package read_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// countingContext counts the calls to Err.
type countingContext struct {
	context.Context
	times *atomic.Int64
}

func (a countingContext) Err() error {
	a.times.Add(1)
	return a.Context.Err()
}

// If the readable range ends inside a batch, there are offsets below its end that have no readable record.
func TestAFollowingIteratorDoesNotSpinWhenTheEndIsInsideABatch(t *testing.T) {
	leaveGap := func(l *seglog.Log) error { // a producer's batch is not split
		cut := l.TruncateTo(10)
		_, err := l.Append(testkit.Many(10, 1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1}})
		return errors.Join(cut, err, l.ForceTruncateTo(15))
	}
	for name, tt := range map[string]struct {
		opts seglog.Options
		from int64 // default: 10
		hold func(l *seglog.Log) error
		free func(l *seglog.Log) error
		want error
	}{
		"truncated inside a batch": {
			hold: leaveGap,
			free: func(l *seglog.Log) error { _, err := testkit.AppendStamped(l, 1); return err },
		},
		"truncated inside a batch, then deleted up to the end": {
			hold: leaveGap,
			free: func(l *seglog.Log) error { return l.DeleteBefore(15) },
			want: seglog.ErrOffsetOutOfRange,
		},
		"at a high watermark inside a batch": {
			opts: seglog.Options{Replicated: true},
			from: 15,
			hold: func(l *seglog.Log) error { _, err := l.SetHighWatermark(15); return err },
			free: func(l *seglog.Log) error { _, err := l.SetHighWatermark(16); return err },
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.RequireNoLeak(t)
			l := testkit.OpenLog(t, t.TempDir(), tt.opts)
			for range 2 {
				_, err := testkit.AppendStamped(l, 10)
				require.NoError(t, err)
			}
			require.NoError(t, tt.hold(l))
			ctx := countingContext{t.Context(), new(atomic.Int64)}
			result := make(chan error, 1)
			go func() {
				for r, err := range l.Records(ctx, max(tt.from, 10), &seglog.IterOptions{Follow: true}) {
					if err == nil {
						err = testkit.StampedError(r)
					}
					result <- err
					return
				}
			}()
			time.Sleep(100 * time.Millisecond) // a spinning iterator would call Err thousands of times
			require.Less(t, ctx.times.Load(), int64(100))
			require.Empty(t, result)
			require.NoError(t, tt.free(l))
			require.ErrorIs(t, <-result, tt.want)
			require.NoError(t, l.Close())
		})
	}
}
