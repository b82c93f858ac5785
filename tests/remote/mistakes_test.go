package remote_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
)

// The old writer does not learn that its entry was stored. When it reaches the store again, the new
// writer's clean-up has removed that entry, so its number is free.
func TestLongDisconnectedWriterAcknowledgesNothingAfterATakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := started(t, syncRemote)
		l := old.log("orders", 0)
		old.write(l, 1)
		advanceClock(4 * window)
		var cutOff atomic.Bool
		old.client.SetFaults(func(simstore.Request) simstore.Fault {
			if cutOff.Swap(true) {
				return simstore.Fail
			}
			return simstore.FailAfter
		})
		for range 2 {
			_, err := l.Append(old.records(1), nil)
			require.ErrorIs(t, err, seglog.ErrNotShipped)
		}
		next := old.other()
		require.NoError(t, next.takeOver())
		next.write(next.log("orders", 0), 30)
		advanceClock(4 * window)
		old.client.SetFaults(nil)
		require.ErrorIs(t, l.WaitDurable(t.Context(), l.Offsets().End), seglog.ErrTakenOver)
		require.Equal(t, viewOf(t, next.Dir), restored(t, next.store.Client(), time.Time{}))
	})
}

func TestASnapshotOfTheWritersDiskIsRefused(t *testing.T) {
	for _, closes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, syncRemote)
			w.write(w.log("orders", 0), 1)
			snapshot := w.other()
			snapshot.disk = w.disk.Kill()
			if !closes {
				advanceClock(6 * time.Second)
			}
			w.write(w.log("orders", 0), 5)
			want := viewOf(t, w.Dir)
			if closes {
				require.NoError(t, w.Close())
			}
			w.killProcess()
			require.ErrorContains(t, snapshot.open(), "outdated copy")
			require.ErrorIs(t, snapshot.takeOver(), seglog.ErrTakenOver)
			require.NoError(t, w.open())
			require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
		})
	}
}

func TestVanishedStoreIsNotMistakenForANewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.step()
		require.NoError(t, w.Close())
		unmounted := simstore.New()
		w.client = unmounted.Client()
		require.NoError(t, w.open(), "the empty store is treated as an outage")
		advanceClock(time.Minute)
		require.ErrorContains(t, w.RemoteStats().Err, "mount it")
		require.ErrorIs(t, w.Close(), seglog.ErrNotShipped)
		w.change = syncRemote
		require.ErrorContains(t, w.open(), "mount it")
		require.Empty(t, unmounted.Objects())

		require.NoError(t, w.disk.FS().Remove("data/seglog.remote"))
		require.NoError(t, w.open())
		require.Equal(t, viewOf(t, w.Dir), restored(t, unmounted.Client(), time.Time{}))
	})
}

func TestAnUnfinishedRestoreStaysMarkedWhenTheStoreIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.write(w.log("orders", 0), 100)
		want := viewOf(t, w.Dir)
		require.NoError(t, w.Close())
		next := w.other()
		ctx, cancel := context.WithCancel(t.Context())
		_, err := seglog.RestoreFrom(ctx, next.client, "data", seglog.RestoreFromOptions{FS: next.disk.FS(), Progress: func(_, _ int64) { cancel() }})
		require.ErrorIs(t, err, context.Canceled)

		next.client = simstore.New().Client()
		require.ErrorIs(t, next.takeOver(), seglog.ErrNoPoint)
		require.NoError(t, seglog.InitStore(t.Context(), next.client))
		require.ErrorContains(t, next.takeOver(), "unfinished restore from another store")
		_, err = seglog.OpenDir("data", dirOptions(next.disk, nil))
		require.ErrorContains(t, err, "has not finished")
		next.client = w.store.Client()
		require.NoError(t, next.takeOver())
		require.Equal(t, want, viewOf(t, next.Dir))
	})
}

func TestObjectsOfOtherProgramsAreNeverRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		others := []string{"objects/cat.jpg", "objects/" + strings.Repeat("ab", 32), "segments/t-AAAAAAAAAAAAAAAAAAAAAA/0/00000000000000000000-AAAAAAAAAAAAAAAAAAAAAA.log"}
		for _, key := range others {
			w := newWorld(t, 1, nil)
			w.store.Set(key, []byte("x"))
			require.ErrorContains(t, w.open(), key)
		}
		w := started(t, nil)
		w.store.Set(others[0], []byte("x"))
		w.store.Set(others[2], []byte("x"))
		w.step()
		advanceClock(4 * window)
		require.Contains(t, w.store.Objects(), others[0])
		require.Contains(t, w.store.Objects(), others[2])
	})
}

func TestAFullStoreIsStillCleanedUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		for range 20 {
			w.step()
			advanceClock(time.Second)
		}
		full, _ := storeBytes(w.store, "")
		w.client.SetFaults(func(r simstore.Request) simstore.Fault {
			if objects, _ := storeBytes(w.store, ""); r.Verb == "create" && objects > full*3/4 {
				return simstore.Fail
			}
			return simstore.None
		})
		w.step()
		advanceClock(window / 2)
		require.Error(t, w.RemoteStats().Err)
		advanceClock(6 * window)
		require.NoError(t, w.RemoteStats().Err)
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
	})
}

func TestTopicWithALeadingDotIsNotTreatedAsHidden(t *testing.T) {
	w := started(t, func(o *seglog.DirOptions) { o.Remote = seglog.RemoteOptions{} })
	w.write(w.log(".hidden", 0), 50)
	_, err := w.Backup(t.Context(), "backup")
	require.NoError(t, err)
	again, err := w.Backup(t.Context(), "backup")
	require.NoError(t, err)
	require.Zero(t, again.Copied)

	require.NoError(t, w.disk.FS().MkdirAll("copy/.hidden-0", 0o755))
	_, err = seglog.RestoreFrom(t.Context(), handMade(validChanges()).Client(), "copy", seglog.RestoreFromOptions{FS: w.disk.FS()})
	require.ErrorIs(t, err, fs.ErrExist)
}

func TestRestoreKeepsHiddenFilesAndMakesExtraFilesPrivate(t *testing.T) {
	source, target, store := t.TempDir(), t.TempDir(), simstore.New()
	d := testkit.OpenDir(t, source, seglog.DirOptions{})
	testkit.Create(t, d, "orders", 0)
	require.NoError(t, d.Close())
	for _, name := range []string{".env", "users.json"} {
		testkit.WriteFile(t, filepath.Join(source, name), []byte("shipped"))
	}
	testkit.WriteFile(t, filepath.Join(target, ".env"), []byte("mine"))
	_, err := seglog.BackupTo(t.Context(), source, store.Client(), seglog.BackupOptions{})
	require.NoError(t, err)
	_, err = seglog.RestoreFrom(t.Context(), store.Client(), target, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	require.Equal(t, "mine", string(testkit.ReadFile(t, filepath.Join(target, ".env"))))
	require.Equal(t, "shipped", string(testkit.ReadFile(t, filepath.Join(target, "users.json"))))
	info, err := os.Stat(filepath.Join(target, "users.json"))
	require.NoError(t, err)
	require.True(t, runtime.GOOS == "windows" || info.Mode().Perm() == 0o600, info.Mode())

	disk := logtest.NewDisk(logtest.DiskOptions{})
	require.NoError(t, disk.FS().MkdirAll("copy/.ssh", 0o755))
	require.NoError(t, disk.WriteFile("copy/.ssh/key", []byte("mine")))
	_, err = seglog.RestoreFrom(t.Context(), handMade(`[{"path": ".ssh"}]`).Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()})
	require.NoError(t, err)
	_, err = disk.ReadFile("copy/.ssh/key")
	require.NoError(t, err)
}

func TestTheDurableOffsetSurvivesTheReopeningOfALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, syncRemote)
		l := w.log("orders", 0)
		w.write(l, 10)
		want := l.Offsets()
		w.client.SetFaults(storeDown)
		_, err := l.Append(w.records(1), nil)
		require.ErrorIs(t, err, seglog.ErrNotShipped)
		require.NoError(t, l.Close())
		want.End++
		require.Equal(t, want, w.log("orders", 0).Offsets())
	})
}

func TestAGapInAPartitionThatWasNeverShippedIsListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Log.RetentionBytes = 5000 })
		w.ship()
		w.client.SetFaults(storeDown)
		l := w.log("orders", 0)
		w.disk.SetCapacity(1 << 20)
		for range 100 {
			w.write(l, 60)
			_, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
		}
		advanceClock(time.Minute) // a shipment that began during the appends gives up, or it would store the first records
		w.client.SetFaults(nil)
		w.ship()
		gaps := w.RemoteStats().Gaps
		require.Len(t, gaps, 1)
		require.Equal(t, []int64{0, l.Offsets().Start}, []int64{gaps[0].From, gaps[0].To})
	})
}

// Deleting or creating a partition may wait until the removal of its committed offsets is shipped. The
// shipment must not wait for those calls, or they would deadlock.
func TestDeletingAndCreatingPartitionsDoesNotDeadlockWithRemoteSync(t *testing.T) {
	w := started(t, func(o *seglog.DirOptions) { syncRemote(o); defaultSizes(o); o.Remote.Timeout = time.Minute })
	groups, err := offsetslog.Open(w.Dir, offsetslog.AppOptions())
	require.NoError(t, err)
	defer groups.Close()
	const partitions = 4
	commit := func(n int32) {
		offsets := []offsetslog.Commit{{TopicPartition: offsetslog.TopicPartition{Topic: "orders", Partition: n}, Offset: 1}}
		require.NoError(t, groups.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: offsets}))
	}
	for n := range int32(partitions) {
		w.write(w.log("orders", n), 1)
		commit(n)
	}
	var failures atomic.Int64
	var changes sync.WaitGroup
	for n := range int32(partitions) {
		changes.Go(func() {
			began := time.Now()
			if w.DeletePartition("orders", n) != nil || time.Since(began) >= w.Hooks().RemoteOptions().Timeout {
				failures.Add(1)
			}
		})
	}
	changes.Wait()
	require.Zero(t, failures.Load(), "deletions that ran into the timeout")
	commit(0) // as a slow consumer does
	all, began := []int32{0, 1, 2, 3}, time.Now()
	require.NoError(t, w.CreatePartitions("orders", all, nil))
	for _, n := range all {
		commit(n)
	}
	require.NoError(t, w.DeletePartitions("orders", all))
	commit(0)
	require.NoError(t, w.CreatePartitions("orders", all[:2], nil))
	require.Less(t, time.Since(began), w.Hooks().RemoteOptions().Timeout, "a change of several partitions ran into the timeout")
	w.write(w.log("orders", 0), 1)
	left, err := groups.Fetch(t.Context(), offsetslog.FetchRequest{Group: "g"})
	require.NoError(t, err)
	require.Empty(t, left)
	w.ship()
	require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
}

func TestAStoreInsideTheDirectoryIsRefusedThroughASymlink(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	_ = os.Symlink(dir, link)
	if _, err := os.Stat(link); err != nil { // Windows needs a privilege for a link, and Wine 8 only pretends to make one
		link = dir
	}
	store, err := remote.NewDirectory(filepath.Join(link, "not", "yet"), nil)
	require.NoError(t, err)
	_, err = seglog.OpenDir(dir, seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store}})
	require.ErrorIs(t, err, seglog.ErrOption)
}
