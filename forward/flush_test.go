package forward_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

// flushNow returns nil only if Flush has nothing to wait for.
func flushNow(t *testing.T, f *forward.Forwarder) error {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return f.Flush(ctx)
}

func TestFlushFailsForALostPartitionBeforeTheClusterAnswers(t *testing.T) {
	central, path := newLink(t), t.TempDir()
	central.down.Store(true)
	dir, _ := open(t, path, nil)
	last, err := dir.EnsurePartition("orders", 1)
	require.NoError(t, err)
	add(t, last, 0, 3)
	require.NoError(t, dir.Close())
	require.NoError(t, os.RemoveAll(filepath.Join(path, "orders-1")))

	dir, _ = open(t, path, nil)
	require.ErrorIs(t, flushNow(t, start(t, dir, central.url, forward.Options{})), partitionlist.ErrLost)
}

func TestFlushWaitsForThePositionOfAnEmptiedLog(t *testing.T) {
	central := newLink(t)
	central.down.Store(true)
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flushNow(t, f), "nothing was ever appended")
	central.down.Store(false)
	add(t, log, 0, 2)
	require.NoError(t, flush(t, f))
	f.Release()
	add(t, log, 2, 4)
	require.NoError(t, log.DeleteBefore(4))

	central.down.Store(true)
	f = start(t, dir, central.url, forward.Options{})
	require.ErrorIs(t, flushNow(t, f), context.Canceled)
	central.down.Store(false)
	require.ErrorIs(t, flush(t, f), forward.ErrOvertaken)
}

func TestAForwarderWithoutAPositionSendsNothingTwice(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	want := add(t, log, 0, 3)
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flush(t, f))
	f.Release()

	require.ErrorIs(t, flush(t, start(t, dir, central.url, forward.Options{Name: "mistyped"})), forward.ErrOccupied)
	require.Equal(t, want, values(t, central.Dir()))
}

func TestATruncationOfForwardedRecordsNeedsNoFurtherAppendToBeFound(t *testing.T) {
	for _, c := range []struct{ kept, added int }{{2, 3}, {2, 1}, {0, 0}} {
		central := newLink(t)
		dir, log := open(t, t.TempDir(), nil)
		want := add(t, log, 0, 5)
		f := start(t, dir, central.url, forward.Options{})
		require.NoError(t, flush(t, f))
		replaceTail(t, log, c.kept, c.added)
		require.ErrorIs(t, flush(t, f), forward.ErrDiverged, c)
		require.Len(t, f.Stats().Stopped, 1)
		require.Equal(t, want, values(t, central.Dir()))
	}
}

func TestFlushWaitsForRecordsThatReplaceAnAbortedTail(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	want := add(t, log, 0, 2)
	begin(t, log, 1, "aborted")(log, seglog.Abort)
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flush(t, f))
	want = append(want, replaceTail(t, log, 2, 2)...)
	require.NoError(t, flush(t, f))
	require.Equal(t, want, values(t, central.Dir()))
}

func TestFlushWaitsForAForcedTopicToBeginAgain(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	want := add(t, log, 0, 5)
	f := start(t, dir, central.url, forward.Options{Force: []string{"orders"}})
	require.NoError(t, flush(t, f))
	want = slices.Concat(want, want[:2], replaceTail(t, log, 2, 3))
	require.NoError(t, flush(t, f))
	require.Equal(t, want, values(t, central.Dir()))
}

func replaceTail(t *testing.T, log *seglog.Log, kept, added int) []string {
	require.NoError(t, log.TruncateTo(int64(kept)))
	return add(t, log, 10, 10+added)
}
