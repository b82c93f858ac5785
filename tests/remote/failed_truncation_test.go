package remote_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
)

// forEachFailedTruncation calls `run` for each call that can fail in a truncation of a log from fillTwoSegments. The
// function `truncate` returns the truncation's error.
func forEachFailedTruncation(t *testing.T, run func(t *testing.T, truncate func(*seglog.Log, *logtest.Disk) error)) {
	for name, cut := range map[string]func(*seglog.Log) error{
		"between batches":     func(l *seglog.Log) error { return l.TruncateTo(9) },
		"inside a batch":      func(l *seglog.Log) error { return l.TruncateTo(10) },
		"in a sealed segment": func(l *seglog.Log) error { return l.TruncateTo(3) },
		"fully":               func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(4) },
	} {
		var failures int
		for _, kind := range []logtest.Kind{logtest.SyncDir, logtest.Sync, logtest.Write, logtest.Truncate, logtest.Remove, logtest.Create} {
			for calls, hit := (logtest.Calls{Kind: kind, Nth: 1}), true; hit; calls.Nth++ {
				hit = false
				truncate := func(l *seglog.Log, disk *logtest.Disk) error {
					synctest.Wait()
					disk.Fail(calls, syscall.EIO)
					defer disk.Heal()
					err := cut(l)
					hit = disk.Failed() > 0
					if err != nil {
						failures++
					}
					return err
				}
				t.Run(fmt.Sprint(name, ", ", kind, " ", calls.Nth), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { run(t, truncate) })
				})
			}
		}
		require.Greater(t, failures, 5, name)
	}
}

// fillTwoSegments appends the offsets 0 to 11, in batches of three.
func fillTwoSegments(t *testing.T, l *seglog.Log) {
	for i := range 4 {
		if i == 2 {
			testkit.Roll(t, l)
		}
		_, err := l.Append(testkit.Many(3, time.Now().UnixMilli()), nil)
		require.NoError(t, err)
	}
	require.NoError(t, l.Sync())
}

func TestAFailedTruncationLeavesTheNewestPointRestorable(t *testing.T) {
	forEachFailedTruncation(t, func(t *testing.T, truncate func(*seglog.Log, *logtest.Disk) error) {
		w := started(t, nil)
		orders, healthy := w.log("orders", 0), w.log("healthy", 0)
		fillTwoSegments(t, orders)
		w.ship()
		before := w.view()["orders-0"]
		failure := truncate(orders, w.disk)
		w.write(healthy, 1)
		_ = w.Ship(t.Context()) // it may report the log's failure

		got := restored(t, w.store.Client(), time.Time{})
		require.Equal(t, testkit.ReadAll(t, healthy, 0), got["healthy-0"].Records)
		if stored := got["orders-0"]; failure == nil || stored.End != before.End {
			require.Equal(t, testkit.ReadAll(t, orders, orders.Offsets().Start), stored.Records)
		} else {
			require.Equal(t, before, stored)
		}
		once, err := remote.NewDirectory("once", logtest.NewDisk(logtest.DiskOptions{}).FS())
		require.NoError(t, err)
		if _, err := w.BackupTo(t.Context(), once, seglog.BackupOptions{}); err == nil {
			require.Equal(t, testkit.ReadAll(t, orders, orders.Offsets().Start), restored(t, once, time.Time{})["orders-0"].Records)
		} else {
			require.ErrorContains(t, err, "a truncation has failed")
			_, err := w.Backup(t.Context(), "whole") // it must have all partitions
			require.ErrorContains(t, err, "a truncation has failed")
			disk := logtest.NewDisk(logtest.DiskOptions{})
			_, err = seglog.RestoreFrom(t.Context(), once, "copy", seglog.RestoreFromOptions{FS: disk.FS(), Topics: []string{"healthy"}})
			require.NoError(t, err)
			require.Equal(t, got["healthy-0"], viewAt(t, disk, "copy")["healthy-0"])
		}

		w.killProcess()
		require.NoError(t, w.open())
		orders = w.log("orders", 0)
		w.write(orders, 2)
		testkit.Roll(t, orders)
		_, err = orders.Pack(t.Context(), &seglog.PackOptions{Compression: record.Snappy})
		require.NoError(t, err)
		w.ship()
		other, want := w.other(), w.view()
		require.NoError(t, other.takeOver())
		require.Equal(t, want, other.view())
	})
}

func TestASingleLogShipsAgainWhenItIsOpenedAfterAFailedTruncation(t *testing.T) {
	forEachFailedTruncation(t, func(t *testing.T, truncate func(*seglog.Log, *logtest.Disk) error) {
		disk, store := logtest.NewDisk(logtest.DiskOptions{}), simstore.New()
		opts := seglog.Options{FS: disk.FS(), Remote: seglog.RemoteOptions{Store: store.Client()}}
		restore := func() []seglog.Record {
			fs := logtest.NewDisk(logtest.DiskOptions{}).FS()
			_, err := seglog.RestoreFrom(t.Context(), store.Client(), "copy", seglog.RestoreFromOptions{FS: fs})
			require.NoError(t, err)
			l := testkit.OpenLog(t, "copy", seglog.Options{FS: fs})
			return testkit.ReadAll(t, l, l.Offsets().Start)
		}
		l, err := seglog.Open("log", opts)
		require.NoError(t, err)
		defer func() { _ = l.Close() }()
		fillTwoSegments(t, l)
		require.NoError(t, l.Ship(t.Context()))
		want := testkit.ReadAll(t, l, 0)
		failure := truncate(l, disk)

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := l.Ship(ctx); err == nil {
			want = testkit.ReadAll(t, l, l.Offsets().Start)
		} else {
			require.Error(t, failure)
			require.ErrorIs(t, err, seglog.ErrFailed)
			require.ErrorIs(t, err, syscall.EIO)
		}
		require.NoError(t, ctx.Err(), "Ship has waited")
		require.Equal(t, want, restore())

		_ = l.Close() // it may report the log's failure
		reopened, err := seglog.Open("log", opts)
		require.NoError(t, err)
		l = reopened
		testkit.AppendEach(t, l, testkit.Many(2, time.Now().UnixMilli())...)
		require.NoError(t, l.Ship(t.Context()))
		require.Equal(t, testkit.ReadAll(t, l, l.Offsets().Start), restore())
	})
}
