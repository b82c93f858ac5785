package embedding_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

var filler = kv("k", strings.Repeat("v", 128)) // a batch of 199 bytes

func fill(t *testing.T, l *seglog.Log) {
	t.Helper()
	var err error
	for i := 0; err == nil && i < 1000; i++ {
		_, err = l.Append(filler, nil)
	}
	require.ErrorIs(t, err, seglog.ErrFull)
	require.ErrorContains(t, err, "MaxBytes")
}

func TestAFullLogFailsOrWaitsForItsSlowestReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := inMemory()
		opts.MaxBytes = 10_000
		l := testkit.OpenLog(t, "log", opts)
		fill(t, l)
		l = testkit.Reopen(t, l, opts)
		fill(t, l)
		require.Equal(t, seglog.Offsets{Durable: 50, End: 50}, l.Offsets(), "without holds nothing is removed")
		_, err := l.Append(filler, nil)
		require.ErrorContains(t, err, "the log has no Hold")

		slow, _ := l.Hold("slow", seglog.FromStart, 0)
		ok(t)(l.Hold("fast", 50, 0))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = l.AppendContext(ctx, filler, nil)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, `advance the hold "slow" from offset 0 to 7`)
		require.ErrorIs(t, err, seglog.ErrFull)
		_, err = l.AppendContext(t.Context(), kv("k", strings.Repeat("v", 10_000)), nil)
		require.ErrorIs(t, err, seglog.ErrMessageTooLarge, "it would wait for ever")

		waitsFor := func(event func()) error {
			fill(t, l)
			done := make(chan error, 1)
			go func() { _, err := l.AppendContext(t.Context(), filler, nil); done <- err }()
			synctest.Wait()
			require.Empty(t, done)
			event()
			synctest.Wait()
			require.Len(t, done, 1)
			return <-done
		}
		require.NoError(t, waitsFor(func() { slow.Advance(10) }))
		require.EqualValues(t, 7, l.Offsets().Start)
		require.NoError(t, waitsFor(slow.Release))
		require.NoError(t, waitsFor(func() { testkit.DeleteBefore(t, l, 80) }))
		require.ErrorIs(t, waitsFor(func() { l.Close() }), seglog.ErrClosed)
	})
}

func TestWritersAndAReaderShareASmallLog(t *testing.T) {
	opts := inMemory()
	opts.MaxBytes = 10_000
	l := testkit.OpenLog(t, "log", opts)
	hold, _ := l.Hold("reader", 0, 0)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 200 {
				_, err := l.AppendContext(t.Context(), filler, nil)
				assert.NoError(t, err)
			}
		})
	}
	next := int64(0)
	for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Follow: true, To: 800}) {
		require.NoError(t, err)
		require.Equal(t, next, r.Offset)
		require.LessOrEqual(t, l.Offsets().End-next, int64(50))
		next++
		hold.Advance(next)
	}
	wg.Wait()
	require.LessOrEqual(t, testkit.Stats(t, l).Size, opts.MaxBytes)
}

func TestAppendsContinueUntilPendingRemovalsExceedHalfOfMaxBytes(t *testing.T) {
	opts := inMemory()
	gate := testkit.NewGate(opts.FS, logtest.Remove, "*.log")
	opts.FS, opts.MaxBytes = gate, 10_000
	l := testkit.OpenLog(t, "log", opts)
	defer gate.Open()
	fill(t, l)
	ok(t)(l.Hold("reader", 50, 0))
	_, err := l.Append(filler, nil)
	require.NoError(t, err)
	<-gate.Reached

	// A segment has 7 batches. Four segments awaiting removal exceed half of MaxBytes.
	for l.Offsets().End < 50+4*7 {
		_, err := l.Append(filler, nil)
		require.NoError(t, err)
	}
	done := make(chan error, 1)
	go func() { _, err := l.Append(filler, nil); done <- err }()
	require.Never(t, func() bool { return len(done) > 0 }, 50*time.Millisecond, 10*time.Millisecond)
	gate.Open()
	require.NoError(t, <-done)
}
