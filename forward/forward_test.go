package forward_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server/servertest"
)

// link passes the first connection of each session on to a broker, unless it is down.
type link struct {
	*servertest.Broker
	url  string
	down atomic.Bool
}

func newLink(t *testing.T) *link {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	l := &link{Broker: servertest.New(t), url: "kafka://" + socket.Addr().String()}
	addr := l.Addr()
	var running sync.WaitGroup
	t.Cleanup(func() {
		socket.Close()
		running.Wait()
	})
	running.Go(func() {
		for near, err := socket.Accept(); err == nil; near, err = socket.Accept() {
			far, err := net.Dial("tcp", addr)
			if err != nil || l.down.Load() {
				near.Close()
			}
			if err == nil {
				running.Go(func() { io.Copy(near, far); near.Close() })
				running.Go(func() { io.Copy(far, near); far.Close() })
			}
		}
	})
	return l
}

func values(t *testing.T, dir *seglog.Dir) (all []string) {
	log, err := dir.Partition("orders", 0)
	require.NoError(t, err)
	for r, err := range log.Records(t.Context(), seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
		require.NoError(t, err)
		all = append(all, string(r.Value))
	}
	return all
}

// open returns a directory whose retention removes every sealed segment that is not held.
func open(t *testing.T, path string, fsys seglog.FS) (*seglog.Dir, *seglog.Log) {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{FS: fsys, ManualMaintenance: true, Log: seglog.Options{Sync: seglog.SyncNever, RetentionBytes: 1}})
	require.NoError(t, err)
	t.Cleanup(func() { dir.Close() })
	log, err := dir.EnsurePartition("orders", 0)
	require.NoError(t, err)
	return dir, log
}

func start(t *testing.T, dir *seglog.Dir, url string, opts forward.Options) *forward.Forwarder {
	opts.Interval = 2 * time.Millisecond
	f, err := forward.Start(dir, url, opts)
	require.NoError(t, err)
	t.Cleanup(f.Stop)
	return f
}

func add(t *testing.T, log *seglog.Log, from, to int) (added []string) {
	for n := from; n < to; n++ {
		added = append(added, fmt.Sprintf("%0100d", n))
		_, err := log.Append([]seglog.Record{{Value: []byte(added[n-from])}}, nil)
		require.NoError(t, err)
	}
	return added
}

// expire seals the active segment, applies retention, and returns the log start.
func expire(t *testing.T, log *seglog.Log) int64 {
	_, err := log.Roll()
	require.NoError(t, err)
	_, err = log.ApplyRetention(t.Context())
	require.NoError(t, err)
	return log.Offsets().Start
}

func flush(t *testing.T, f *forward.Forwarder) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return f.Flush(ctx)
}

func await(t *testing.T, holds func() bool) {
	t.Helper()
	require.Eventually(t, holds, time.Minute, time.Millisecond)
}

func TestRetentionWaitsThroughAnOutage(t *testing.T) {
	central := newLink(t)
	central.down.Store(true)
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{})
	want := add(t, log, 0, 10)
	require.Zero(t, expire(t, log))
	want = append(want, add(t, log, 10, 20)...)
	require.Zero(t, expire(t, log))
	await(t, func() bool { return f.Stats().Waiting != nil })
	require.Equal(t, []forward.PartitionStats{{Topic: "orders", End: 20}}, f.Stats().Partitions)
	require.Empty(t, f.Stats().Stopped)

	central.down.Store(false)
	require.NoError(t, flush(t, f))
	require.Equal(t, want, values(t, central.Dir()))
	require.Positive(t, expire(t, log))
	await(t, func() bool { return f.Stats().Waiting == nil && f.Stats().Records == 20 })
	f.Release()
	require.Empty(t, log.Holds())
	require.ErrorIs(t, flush(t, f), seglog.ErrClosed)
}

func TestRetentionWaitsOnlyUpToTheLimit(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{})
	want := add(t, log, 0, 2)
	require.NoError(t, flush(t, f))
	f.Release()

	central.down.Store(true)
	f = start(t, dir, central.url, forward.Options{HoldBytes: 2000})
	add(t, log, 2, 10)
	require.Zero(t, expire(t, log))
	want = append(want, add(t, log, 10, 20)...)
	require.EqualValues(t, 10, expire(t, log))
	other, err := dir.EnsurePartition("other", 0)
	require.NoError(t, err)
	await(t, func() bool { return len(other.Holds()) == 1 })
	central.down.Store(false)
	require.ErrorIs(t, flush(t, f), forward.ErrOvertaken)
	add(t, other, 0, 1)
	await(t, func() bool { return f.Stats().Records == 1 })
	f.Release()

	require.NoError(t, flush(t, start(t, dir, central.url, forward.Options{Force: []string{"orders"}})))
	require.Equal(t, want, values(t, central.Dir()))
}

func TestALossBeforeTheFirstContactIsReported(t *testing.T) {
	central := newLink(t)
	central.down.Store(true)
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{HoldBytes: 2000})
	add(t, log, 0, 10)
	require.Zero(t, expire(t, log))
	want := add(t, log, 10, 20)
	require.EqualValues(t, 10, expire(t, log))
	central.down.Store(false)
	require.ErrorIs(t, flush(t, f), forward.ErrOvertaken)
	f.Release()

	f = start(t, dir, central.url, forward.Options{})
	require.ErrorContains(t, flush(t, f), "the offsets 0 to 9")
	f.Release()
	require.NoError(t, flush(t, start(t, dir, central.url, forward.Options{Force: []string{"orders"}})))
	require.Equal(t, want, values(t, central.Dir()))
}

func TestStopHoldsTheNewestPartitions(t *testing.T) {
	central := newLink(t)
	central.down.Store(true)
	dir, _ := open(t, t.TempDir(), nil)
	f, err := forward.Start(dir, central.url, forward.Options{Interval: time.Hour})
	require.NoError(t, err)
	await(t, func() bool { return f.Stats().Waiting != nil })
	log, err := dir.EnsurePartition("later", 0)
	require.NoError(t, err)
	add(t, log, 0, 5)
	f.Stop()
	add(t, log, 5, 10)
	require.Zero(t, expire(t, log))
	require.Len(t, log.Holds(), 1)
}

// No record is sent here, so only the check before a group's commit can notice the change.
func TestNoGroupIsMovedInATargetThatHasLostItsRecords(t *testing.T) {
	for want, change := range map[error]func(*link){
		forward.ErrRecreated: func(central *link) {
			require.NoError(t, central.Dir().DeletePartition("orders", 0))
			central.CreateTopic("orders", 1)
		},
		forward.ErrDiverged: func(central *link) {
			log, err := central.Dir().Partition("orders", 0)
			require.NoError(t, err)
			require.NoError(t, log.ForceTruncateTo(0))
		},
	} {
		central, orders := newLink(t), offsetslog.TopicPartition{Topic: "orders"}
		dir, log := open(t, t.TempDir(), nil)
		groups, err := offsetslog.Open(dir, offsetslog.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { groups.Close() })
		f := start(t, dir, central.url, forward.Options{Groups: groups})
		add(t, log, 0, 5)
		require.NoError(t, flush(t, f))
		await(t, func() bool { return len(values(t, central.Dir())) == 5 })
		change(central)
		require.NoError(t, groups.Commit(t.Context(), offsetslog.CommitRequest{
			Group: "billing", Offsets: []offsetslog.Commit{{TopicPartition: orders, Offset: 4, LeaderEpoch: -1}},
		}))
		moved := func() bool {
			got, err := central.Server().Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "billing"})
			return err != nil || len(got) > 0
		}
		await(t, func() bool { return moved() || len(f.Stats().Stopped) > 0 })
		require.False(t, moved())
		require.ErrorIs(t, flush(t, f), want)
	}
}

func TestAPowerLossTakesNoForwardedRecord(t *testing.T) {
	central, disk := newLink(t), logtest.NewDisk(logtest.DiskOptions{})
	dir, log := open(t, "data", disk.FS())
	f := start(t, dir, central.url, forward.Options{})
	add(t, log, 0, 50)
	require.NoError(t, flush(t, f))
	f.Stop()
	add(t, log, 50, 100)
	shortest := 100
	for after := range disk.States(20, 1) {
		dir, _ := open(t, "data", after.FS())
		kept := values(t, dir)
		shortest = min(shortest, len(kept))
		require.Equal(t, values(t, central.Dir()), kept[:min(50, len(kept))])
	}
	require.Less(t, shortest, 100, "no power loss has taken the unsynced records")
}

func TestATopicWithoutAnIDThatIsCreatedAgainStops(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{})
	want := add(t, log, 0, 5)
	require.NoError(t, flush(t, f))
	require.NoError(t, dir.DeletePartition("orders", 0))
	log, err := dir.EnsurePartition("orders", 0)
	require.NoError(t, err)
	add(t, log, 10, 20)
	require.ErrorIs(t, flush(t, f), forward.ErrDiverged)
	require.Equal(t, want, values(t, central.Dir()))
}

func TestAStoppedPartitionContinuesOnceTheCauseIsGone(t *testing.T) {
	central := newLink(t)
	central.CreateTopic("orders", 1, "max.message.bytes=100")
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{})
	want := add(t, log, 0, 5)
	require.ErrorIs(t, flush(t, f), forward.ErrTooLarge)
	require.NoError(t, central.Dir().StoreTopicSettings("orders", map[string]string{}))
	await(t, func() bool { return flush(t, f) == nil })
	require.Equal(t, want, values(t, central.Dir()))
}

// The target refuses the last record, which has no key. That aborts the records of its transaction, so
// the retries must use smaller transactions.
func TestTheRecordsLongBeforeARefusedOneArrive(t *testing.T) {
	const records, size = 200, 10_000
	dir, log := open(t, t.TempDir(), nil)
	var want []string
	for n := range records {
		want = append(want, fmt.Sprintf("%0*d", size, n))
		_, err := log.Append([]seglog.Record{{Key: fmt.Append(nil, n), Value: []byte(want[n])}}, nil)
		require.NoError(t, err)
	}
	add(t, log, 0, 1)
	central := newLink(t)
	central.CreateTopic("orders", 1, "cleanup.policy=compact")
	f := start(t, dir, central.url, forward.Options{})
	await(t, func() bool { return len(values(t, central.Dir())) >= records-(64<<10)/size-1 })
	require.ErrorContains(t, flush(t, f), "the target refuses a record")
	got := values(t, central.Dir())
	require.True(t, slices.Equal(want[:len(got)], got), "the records are not a prefix of the source")
}

// Each forwarder starts while its predecessor is writing, and connections break all the time.
func TestForwardersThatOverlapWriteEachRecordOnce(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	var want []string
	f := start(t, dir, central.url, forward.Options{})
	for range 10 {
		want = append(want, add(t, log, len(want), len(want)+50)...)
		require.NoError(t, flush(t, f))
		next := start(t, dir, central.url, forward.Options{})
		await(t, func() bool {
			if want = append(want, add(t, log, len(want), len(want)+1)...); len(want)%16 == 0 && len(want) < 2000 {
				central.CloseConnections()
			}
			return errors.Is(errors.Join(f.Stats().Stopped...), forward.ErrFenced)
		})
		f = next
	}
	require.NoError(t, flush(t, f))
	require.Equal(t, want, values(t, central.Dir()))
}

func TestStartRefusesWrongOptions(t *testing.T) {
	dir, log := open(t, t.TempDir(), nil)
	url := newLink(t).url
	for _, opts := range []forward.Options{
		{Name: "a/b"}, {Topics: []string{"["}}, {Force: []string{""}}, {Interval: -1}, {Timeout: time.Hour}, {Security: forward.Security{SASL: true}},
	} {
		_, err := forward.Start(dir, url, opts)
		require.ErrorIs(t, err, seglog.ErrOption, "%+v", opts)
	}
	_, err := forward.Start(dir, url+"/orders", forward.Options{})
	require.ErrorIs(t, err, seglog.ErrOption)
	require.Empty(t, log.Holds())
}

func TestTheExampleOfTheManual(t *testing.T) {
	central, path, ctx := newLink(t), t.TempDir(), t.Context()
	url := central.url
	require.NoError(t, func() error {
		dir, err := seglog.OpenDir(path, seglog.AppDirOptions())
		if err != nil {
			return err
		}
		defer dir.Close()
		f, err := forward.Start(dir, url, forward.Options{Name: "shop-17", HoldBytes: 10 << 30})
		if err != nil {
			return err
		}
		defer f.Stop()

		log, err := dir.EnsurePartition("orders", 0)
		if err != nil {
			return err
		}
		if _, err := log.Append([]seglog.Record{{Value: []byte("tea")}}, nil); err != nil {
			return err
		}
		return f.Flush(ctx) // optional: waits until the cluster has it
	}())
	require.Equal(t, []string{"tea"}, values(t, central.Dir()))
	require.Equal(t, "-1", central.Dir().TopicSettings("orders")["retention.ms"])
}

func TestRetentionWaitsThroughAReindex(t *testing.T) {
	central := newLink(t)
	central.down.Store(true)
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, central.url, forward.Options{})
	want := add(t, log, 0, 10)
	require.Zero(t, expire(t, log))
	_, err := dir.Reindex(t.Context(), "orders", 0, seglog.ReindexOptions{Progress: func(int64, int64) {
		n := int32(len(dir.Partitions())) // a new partition makes the forwarder list the offline one too
		_, _ = dir.EnsurePartition("other", n)
		for began := time.Now(); time.Since(began) < time.Minute && len(f.Stats().Partitions) <= int(n); {
			time.Sleep(time.Millisecond) // polls, because the forwarder has no event for a listing
		}
	}})
	require.NoError(t, err)
	log, err = dir.Partition("orders", 0)
	require.NoError(t, err)
	require.Zero(t, expire(t, log))

	central.down.Store(false)
	require.NoError(t, flush(t, f))
	require.Equal(t, want, values(t, central.Dir()))
	require.Len(t, log.Holds(), 1)
}

func TestTheHoldPassesAnAbortedTransaction(t *testing.T) {
	dir, log := open(t, t.TempDir(), nil)
	f := start(t, dir, newLink(t).url, forward.Options{})
	for producer := range int64(2) { // before and after the first forwarded record
		_, err := log.Append([]seglog.Record{{Value: []byte("aborted")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: producer, Transactional: true}})
		require.NoError(t, err)
		_, err = log.EndTransaction(seglog.Producer{ID: producer}, seglog.Abort, nil)
		require.NoError(t, err)
		require.NoError(t, flush(t, f))
		require.Equal(t, log.Offsets().End, log.Holds()[0].Offset)
		add(t, log, 0, 1)
		require.NoError(t, flush(t, f))
	}
}
