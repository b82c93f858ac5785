package append_test

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// A writer may roll faster than snapshots are written. Here every snapshot triggers another roll.
func TestDeleteBeforeDoesNotWaitForSnapshotsOfLaterRolls(t *testing.T) {
	const enough = 500 // ends the otherwise endless rolls
	var l *seglog.Log
	var rolls atomic.Int32
	roll := func() bool {
		n := rolls.Add(1)
		if n > enough {
			return false
		}
		_, err := l.Append(testkit.Many(1, 1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: int64(n)}})
		if err == nil {
			_, err = l.Roll()
		}
		return err == nil
	}
	opts := testkit.Quick
	opts.FS = &testkit.SnapshotHook{FS: vfs.OS, Hook: func() { roll() }}
	l = testkit.OpenLog(t, t.TempDir(), opts)
	require.True(t, roll())
	require.NoError(t, l.DeleteBefore(1))
	require.Less(t, rolls.Swap(enough), int32(enough), "number of rolls before DeleteBefore returned")
}

func TestRapidRollsShareOneFlush(t *testing.T) {
	flushes := func() int {
		stacks := make([]byte, 4<<20)
		return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "(*Log).flushSealed(")
	}
	opts := testkit.Quick
	stuck := make(chan struct{})
	opts.FS = &testkit.SnapshotHook{FS: vfs.OS, Hook: func() { <-stuck }}
	var told sync.Map // events may arrive out of order
	opts.Events.Sealed = func(next int64) { told.Store(next, true) }
	l := testkit.OpenLog(t, t.TempDir(), opts)
	others := flushes() // goroutines of logs that crash tests left open
	for i := range int64(50) {
		_, err := l.Append(testkit.Many(1, 1), &seglog.AppendOptions{Producer: &seglog.Producer{ID: i}})
		require.NoError(t, err)
		_, err = l.Roll()
		require.NoError(t, err)
	}
	require.LessOrEqual(t, flushes(), others+2, "one running flush and one waiting flush")
	close(stuck)
	testkit.CloseLog(t, l)
	_, last := told.Load(int64(50))
	require.True(t, last, "the last roll is reported")
}
