package remote_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

// damageFirstBatch changes a byte of the first record of a log.
func (w *world) damageFirstBatch(l *seglog.Log) {
	f, err := w.disk.FS().OpenFile(filepath.Join(l.Dir(), fmt.Sprintf("%020d.log", 0)), os.O_RDWR, 0)
	require.NoError(w, err)
	_, err = f.WriteAt([]byte{'x'}, 80)
	require.NoError(w, errors.Join(err, f.Sync(), f.Close()))
}

// pausedRepair starts a repair of orders-0, and returns while the partition is offline.
func (w *world) pausedRepair(ctx context.Context) (finish func() (seglog.RepairReport, error)) {
	var report seglog.RepairReport
	var err error
	var repairing sync.WaitGroup
	resume := make(chan struct{})
	repairing.Go(func() {
		report, err = w.Repair(ctx, "orders", 0, seglog.RepairOptions{Apply: true, Jobs: 1, Progress: func(int64, int64) {
			if _, err := w.Partition("orders", 0); err != nil {
				<-resume
			}
		}})
	})
	advanceClock(time.Minute)
	_, offline := w.Partition("orders", 0)
	require.ErrorIs(w, offline, seglog.ErrOffline)
	require.True(w, seglog.KafkaErrorOf(offline).Retriable)
	return func() (seglog.RepairReport, error) {
		close(resume)
		repairing.Wait()
		return report, err
	}
}

func damagedWorld(t *testing.T, change func(*seglog.DirOptions)) (w *world, records []seglog.Record) {
	w = started(t, change)
	l := w.log("orders", 0)
	w.write(l, 60)
	w.ship()
	w.write(l, 3)
	records = testkit.ReadAll(t, l, 0)
	w.damageFirstBatch(l)
	return w, records
}

func TestOnlineRepairBlocksNoOtherPartitionAndIsShipped(t *testing.T) {
	effort.Slow(t)
	for name, change := range map[string]func(*seglog.DirOptions){
		"plain":   nil,
		"journal": func(o *seglog.DirOptions) { o.Journal, o.Log.Sync = true, seglog.SyncAlways },
		"sync":    func(o *seglog.DirOptions) { o.Remote.Sync, o.Log.Sync = true, seglog.SyncAlways },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, records := damagedWorld(t, change)
				other := w.log("other", 0)
				require.NoError(t, w.Scrub(t.Context()))
				require.Len(t, w.Damage(), 1)

				finish := w.pausedRepair(t.Context())
				w.write(other, 5)
				w.ship()
				require.NoError(t, w.Maintain(t.Context()))
				during := restored(t, w.store.Client(), time.Time{})
				require.Equal(t, other.Offsets().End, during["other-0"].End)
				require.EqualValues(t, len(records), during["orders-0"].End, "the end was shipped before the repair")
				_, err := w.Reindex(t.Context(), "orders", 0, seglog.ReindexOptions{})
				require.ErrorIs(t, err, seglog.ErrOffline)

				report, err := finish()
				require.NoError(t, err)
				require.Empty(t, report.Removed)
				require.Equal(t, []string{"00000000000000000000.log"}, report.Downloaded)
				l := w.log("orders", 0)
				require.Equal(t, records, testkit.ReadAll(t, l, 0))
				require.NoError(t, w.Scrub(t.Context()))
				require.Empty(t, w.Damage())

				w.write(l, 5)
				w.ship()
				require.NoError(t, w.RemoteStats().Err)
				want := viewOf(t, w.Dir)
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
				requireValidBackup(t, w.store)
				w.killProcess()
				require.Equal(t, want, viewAt(t, w.disk, "data"))
			})
		})
	}
}

func TestRepairOfAHealthyPartitionKeepsItOnline(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l := w.log("orders", 0)
		w.write(l, 60)
		synctest.Wait() // the files of a roll that is still in progress can look as if they needed a repair
		report, err := w.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		require.False(t, report.Needed())
		require.Equal(t, l.Offsets().End, report.Records)
		w.write(l, 1)
	})
}

func TestACancelledRepairBringsThePartitionBack(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w, records := damagedWorld(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		finish := w.pausedRepair(ctx)
		cancel()
		_, err := finish()
		require.ErrorIs(t, err, context.Canceled)
		require.EqualValues(t, len(records), w.log("orders", 0).Offsets().End)
		require.NoError(t, w.Close())
	})
}

func TestADeletionAndACloseWaitForARepair(t *testing.T) {
	effort.Slow(t)
	for name, do := range map[string]func(*world) error{
		"delete": func(w *world) error { return w.DeletePartition("orders", 0) },
		"close":  func(w *world) error { return w.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := damagedWorld(t, nil)
				finish, done := w.pausedRepair(t.Context()), make(chan error, 1)
				go func() { done <- do(w) }()
				advanceClock(time.Minute)
				require.Empty(t, done)
				if _, err := finish(); name == "delete" {
					require.NoError(t, err)
				} else {
					require.ErrorIs(t, err, seglog.ErrClosed)
				}
				require.NoError(t, <-done)
			})
		})
	}
}

func TestAnOpenDirIsBackedUpToAnotherStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, second := started(t, nil), simstore.New()
		_, err := w.BackupTo(t.Context(), w.client, seglog.BackupOptions{})
		require.ErrorContains(t, err, "already ships to this store")
		var points []time.Time
		var views []view
		for range 3 {
			w.write(w.log("orders", 0), 30)
			res, err := w.BackupTo(t.Context(), renamed{second.Client()}, seglog.BackupOptions{})
			require.NoError(t, err)
			points, views = append(points, res.Time), append(views, viewOf(t, w.Dir))
			advanceClock(time.Second)
		}
		for i, at := range points {
			require.Equal(t, views[i], restored(t, second.Client(), at))
		}
		requireValidBackup(t, second)
	})
}

type renamed struct{ *simstore.Client }

func (renamed) String() string { return "sim://second" }
