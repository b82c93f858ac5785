package testkit

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/stretchr/testify/require"
)

// WaitForRecoveryPoint waits for the background flush after a roll, until the recovery point
// has reached base.
func WaitForRecoveryPoint(t TB, l *seglog.Log, base int64) {
	t.Helper()
	Eventually(t, func() bool {
		state, err := (&checkpoint.StateFiles{FS: vfs.OS, Dir: l.Dir()}).Read()
		return err == nil && state.RecoveryPoint >= base
	})
}

// WaitForTail waits for the background fsync that follows opening a log after an unclean shutdown. It
// returns when the durable offset covers all recovered records.
func WaitForTail(t TB, l *seglog.Log) {
	t.Helper()
	end := l.Offsets().End
	require.NoError(t, l.WaitDurable(context.Background(), end))
	WaitForRecoveryPoint(t, l, end-1)
}

// Eventually polls until another goroutine makes the condition true. It fails the test after 10
// seconds.
func Eventually(t TB, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); !condition(); runtime.Gosched() {
		require.True(t, time.Now().Before(deadline), "it has not come about")
	}
}

// RequireNoLeak checks, when the test ends, that no goroutine has leaked.
func RequireNoLeak(t *testing.T) {
	t.Helper()
	before := runtime.NumGoroutine()
	t.Cleanup(func() {
		for deadline := time.Now().Add(5 * time.Second); ; runtime.Gosched() {
			after := runtime.NumGoroutine()
			if after <= before {
				return
			}
			if time.Now().After(deadline) {
				stacks := make([]byte, 1<<20)
				t.Errorf("%d goroutines before, %d after:\n%s", before, after, stacks[:runtime.Stack(stacks, true)])
				return
			}
		}
	})
}

func RequireLittleMemory(t testing.TB, f func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(32<<20))
}
