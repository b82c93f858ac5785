package retention_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// tenSegments returns a log of ten segments with ten old records each.
func tenSegments(t *testing.T, opts seglog.Options) *seglog.Log {
	t.Helper()
	opts.Sync = seglog.SyncNever
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for range 10 {
		testkit.AppendEach(t, l, testkit.Many(10, 1)...)
		_, err := l.Roll()
		require.NoError(t, err)
	}
	return l
}

func startAfterRetention(t *testing.T, l *seglog.Log) int64 {
	t.Helper()
	res, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	return res.Start
}

func TestRetentionKeepsSegmentsUnderAHold(t *testing.T) {
	for _, c := range []struct {
		name string
		opts seglog.Options
		last int64 // where the log starts when nothing is held
	}{
		{"too old", seglog.Options{RetentionTime: testkit.Week}, 100},
		{"too large", seglog.Options{RetentionTime: -1, RetentionBytes: 1}, 90},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := tenSegments(t, c.opts)
			h, err := l.Hold("slow reader", 35, 0)
			require.NoError(t, err)
			other, err := l.Hold("another", 70, 0)
			require.NoError(t, err)
			require.Equal(t, int64(30), startAfterRetention(t, l), "the segment that holds offset 35 stays")
			require.Equal(t, testkit.Span(35, 99), testkit.OffsetsOf(testkit.ReadAll(t, l, 35)))
			h.Advance(50)
			require.Equal(t, int64(50), startAfterRetention(t, l))
			h.Advance(10)
			require.Equal(t, []seglog.HoldInfo{{Name: "slow reader", Offset: 50}, {Name: "another", Offset: 70}}, l.Holds(), "a hold must not move backwards")
			h.Release()
			h.Release()
			require.Equal(t, int64(70), startAfterRetention(t, l))
			other.Release()
			require.Equal(t, c.last, startAfterRetention(t, l))
			require.Empty(t, l.Holds())
		})
	}
}

func TestAHoldKeepsNoMoreThanItsLimit(t *testing.T) {
	l := tenSegments(t, seglog.Options{RetentionTime: testkit.Week})
	size, err := l.Size()
	require.NoError(t, err)
	small, err := l.Hold("small", 5, size*3/10)
	require.NoError(t, err)
	fits, err := l.Hold("fits", 85, size*3/10)
	require.NoError(t, err)
	require.Equal(t, int64(70), startAfterRetention(t, l), "even a lost hold keeps data up to its limit")
	require.True(t, small.Info().Lost)
	require.False(t, fits.Info().Lost)
	small.Release()
	require.Equal(t, int64(80), startAfterRetention(t, l))
}

// A retention run that is cancelled before it removes anything must not mark a hold as lost.
func TestAHoldIsLostOnlyWhenSomethingWasRemoved(t *testing.T) {
	l := tenSegments(t, seglog.Options{RetentionTime: testkit.Week})
	h, err := l.Hold("small", 5, 1)
	require.NoError(t, err)
	_, err = l.ApplyRetention(&countdown{Context: t.Context(), n: 3})
	require.ErrorIs(t, err, context.Canceled)
	require.Zero(t, l.Offsets().Start)
	require.False(t, h.Info().Lost)
	require.Positive(t, startAfterRetention(t, l))
	require.True(t, h.Info().Lost)
}

// countdown is a context that is cancelled after n calls to Err.
type countdown struct {
	context.Context
	n int
}

func (c *countdown) Err() error {
	if c.n--; c.n < 0 {
		return context.Canceled
	}
	return nil
}

func TestAHoldDoesNotBlockDeleteBeforeOrTruncateTo(t *testing.T) {
	l := tenSegments(t, seglog.Options{RetentionTime: testkit.Week})
	_, err := l.Hold("reader", 35, 0)
	require.NoError(t, err)
	require.NoError(t, l.DeleteBefore(60))
	require.Equal(t, int64(60), l.Offsets().Start)
	require.NoError(t, l.TruncateTo(65))
}

func TestAHoldOutsideOfTheLogIsRefused(t *testing.T) {
	l := tenSegments(t, seglog.Options{RetentionTime: testkit.Week})
	_, err := l.Hold("reader", 101, 0)
	require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	_, err = l.Hold("reader", 0, -1)
	require.ErrorIs(t, err, seglog.ErrOption)
	testkit.CloseLog(t, l)
	_, err = l.Hold("reader", 0, 0)
	require.ErrorIs(t, err, seglog.ErrClosed)
}

func TestTheLimitOfAHoldCountsFromItsOffset(t *testing.T) {
	for _, c := range []struct {
		spare, start int64
	}{{0, 0}, {-1, 50}} {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1, RetentionBytes: 1})
		for i := range 60 {
			if i == 50 {
				testkit.Roll(t, l)
			}
			_, err := l.Append([]seglog.Record{{Value: make([]byte, 500)}}, nil)
			require.NoError(t, err)
		}
		size, err := l.Size()
		require.NoError(t, err)
		h, err := l.Hold("reader", 45, size/60*15+c.spare)
		require.NoError(t, err)
		require.Equal(t, c.start, startAfterRetention(t, l))
		require.Equal(t, c.start > 45, h.Info().Lost)
	}
}
