package forward_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/server/servertest"
)

// save backs a directory up, and returns a function that opens a restored copy.
func save(t *testing.T, dir *seglog.Dir) (restore func() (*seglog.Dir, *seglog.Log)) {
	backup := t.TempDir()
	_, err := dir.Backup(t.Context(), backup)
	require.NoError(t, err)
	return func() (*seglog.Dir, *seglog.Log) {
		path := filepath.Join(t.TempDir(), "restored")
		_, err := seglog.Restore(t.Context(), backup, path, nil)
		require.NoError(t, err)
		return open(t, path, nil)
	}
}

func begin(t *testing.T, log *seglog.Log, id int64, value string) (end func(*seglog.Log, seglog.TransactionResult)) {
	p := seglog.Producer{ID: id, Transactional: true}
	_, err := log.Append([]seglog.Record{{Value: []byte(value)}}, &seglog.AppendOptions{Producer: &p})
	require.NoError(t, err)
	return func(log *seglog.Log, result seglog.TransactionResult) {
		_, err := log.EndTransaction(p, result, nil)
		require.NoError(t, err)
	}
}

func TestALostCommitStopsTheForwarderUnlessItIsRepeated(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	end := begin(t, log, 1, "a")
	restore := save(t, dir)
	end(log, seglog.Commit)
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flush(t, f))
	f.Stop()

	dir, log = restore()
	end(log, seglog.Abort)
	begin(t, log, 2, "a")(log, seglog.Commit)
	f = start(t, dir, central.url, forward.Options{})
	require.ErrorIs(t, flush(t, f), forward.ErrDiverged)
	f.Stop()

	dir, log = restore() // the coordinator had decided, and writes the marker again
	end(log, seglog.Commit)
	begin(t, log, 2, "b")(log, seglog.Commit)
	require.NoError(t, flush(t, start(t, dir, central.url, forward.Options{})))
	await(t, func() bool { return len(values(t, central.Dir())) >= 2 })
	require.Equal(t, []string{"a", "b"}, values(t, central.Dir()))
}

func TestALostTailIsDetectedAfterItsOffsetsWereCompacted(t *testing.T) {
	put := func(log *seglog.Log, keys ...string) {
		for _, key := range keys {
			_, err := log.Append([]seglog.Record{{Key: []byte(key), Value: []byte(key)}}, nil)
			require.NoError(t, err)
		}
	}
	compact := func(dir *seglog.Dir, log *seglog.Log) {
		require.NoError(t, dir.StoreTopicSettings("orders", map[string]string{"cleanup.policy": "compact"}))
		_, err := log.Roll()
		require.NoError(t, err)
		_, err = log.Compact(t.Context(), nil)
		require.NoError(t, err)
		_, err = log.Get(2)
		require.ErrorAs(t, err, new(*seglog.GapError))
	}
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	put(log, "a")
	lossy := save(t, dir)
	put(log, "b", "c")
	complete := save(t, dir)
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flush(t, f))
	f.Stop()

	dir, log = lossy()
	put(log, "x", "y", "y")
	compact(dir, log)
	f = start(t, dir, central.url, forward.Options{})
	require.ErrorIs(t, flush(t, f), forward.ErrDiverged)
	f.Stop()

	dir, log = complete()
	put(log, "c")
	compact(dir, log)
	require.NoError(t, flush(t, start(t, dir, central.url, forward.Options{})))
	await(t, func() bool { return len(values(t, central.Dir())) >= 4 })
	require.Equal(t, []string{"a", "b", "c", "c"}, values(t, central.Dir()))
}

func TestRecordsThatReplaceALostAbortedTailAreForwarded(t *testing.T) {
	for _, before := range []int{0, 1} {
		central := newLink(t)
		dir, log := open(t, t.TempDir(), nil)
		want := add(t, log, 0, before)
		restore := save(t, dir)
		begin(t, log, 1, "aborted")(log, seglog.Abort)
		f := start(t, dir, central.url, forward.Options{})
		require.NoError(t, flush(t, f))
		f.Stop()

		dir, log = restore()
		want = append(want, add(t, log, 10, 12)...)
		require.NoError(t, flush(t, start(t, dir, central.url, forward.Options{})))
		require.Equal(t, want, values(t, central.Dir()))
	}
}

func TestALoopOfForwardersStopsBeforeARecordReturns(t *testing.T) {
	for _, size := range []int{2, 3, 4} {
		var ring []*servertest.Broker
		for range size {
			ring = append(ring, servertest.New(t, servertest.WithTopic("orders", 1)))
		}
		var all []*forward.Forwarder
		for i, from := range ring {
			all = append(all, start(t, from.Dir(), "kafka://"+ring[(i+1)%size].Addr(), forward.Options{Name: fmt.Sprint("from-", i), Merge: true}))
		}
		log, err := ring[0].Dir().Partition("orders", 0)
		require.NoError(t, err)
		want := add(t, log, 0, 10)
		last := all[size-1]
		await(t, func() bool { return len(last.Stats().Stopped) > 0 || last.Stats().Records > 0 })
		require.Zero(t, last.Stats().Records)
		require.ErrorContains(t, flush(t, last), "loop")
		for _, b := range ring {
			await(t, func() bool { return len(values(t, b.Dir())) >= len(want) })
			require.Equal(t, want, values(t, b.Dir()))
		}
		for _, f := range all {
			f.Stop()
		}
	}
}

// The new record equals the forwarded one, so only its leader epoch shows the truncation.
func TestATruncationStopsTheForwarderOfADirectoryThatIsNotServed(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	put := func(values ...string) {
		for _, value := range values {
			_, err := log.Append([]seglog.Record{{Timestamp: time.Now().Truncate(time.Hour).UnixMilli(), Value: []byte(value)}}, nil)
			require.NoError(t, err)
		}
	}
	put("a", "b", "same")
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flush(t, f))
	f.Stop()

	require.NoError(t, log.TruncateTo(1))
	put("x", "same", "y")
	require.ErrorIs(t, flush(t, start(t, dir, central.url, forward.Options{})), forward.ErrDiverged)
}
