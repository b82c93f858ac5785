package table_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/table"
)

// The sleeps of these tests are in a bubble.

func openJSON[V any](t *testing.T, l *seglog.Log) *table.Table[V] {
	tab, err := table.Open(t.Context(), l, table.JSON[V](), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, tab.Close()) })
	return tab
}

func TestConditions(t *testing.T) {
	ctx, l := t.Context(), testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tab := open(t, l, nil)
	conflict := func(actual int64) func(int64, error) {
		return func(_ int64, err error) {
			t.Helper()
			var c *seglog.ConflictError
			require.ErrorAs(t, err, &c)
			require.Equal(t, actual, c.Actual)
		}
	}
	at := func(want int64) func(int64, error) {
		return func(offset int64, err error) {
			t.Helper()
			require.NoError(t, err)
			require.Equal(t, want, offset)
		}
	}
	conflict(seglog.NoOffset)(tab.PutIf(ctx, "a", 0, "1"))
	at(0)(tab.Create(ctx, "a", "1"))
	conflict(0)(tab.Create(ctx, "a", "2"))
	at(1)(tab.PutIf(ctx, "a", 0, "2"))
	conflict(1)(tab.DeleteIf(ctx, "a", 0))
	at(2)(tab.DeleteIf(ctx, "a", 1))
	at(3)(tab.Create(ctx, "a", "3"))
	for offset := int64(4); offset < 200; offset += 2 { // the table has often not read the other writer's record yet
		testkit.Put(t, l, "a", "another writer's")
		conflict(offset)(tab.PutIf(ctx, "a", offset-1, "stale"))
		at(offset + 1)(tab.PutIf(ctx, "a", offset, "fresh"))
	}
	_, err := l.Erase(ctx, &seglog.EraseOptions{Keys: [][]byte{[]byte("a")}})
	require.NoError(t, err)
	conflict(seglog.NoOffset)(tab.PutIf(ctx, "a", 199, "erased"))
}

func TestUpdatesHoldAgainstEveryWriter(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	tables := []*table.Table[map[string]int]{openJSON[map[string]int](t, l), openJSON[map[string]int](t, l)}
	var writers sync.WaitGroup
	var created atomic.Int64
	for w := range 8 {
		writers.Go(func() {
			for i := range 100 {
				_, err := tables[w%2].Update(t.Context(), "counter", func(v map[string]int, found bool) (map[string]int, error) {
					if !found {
						v = map[string]int{}
					}
					v["n"]++ // in place
					return v, nil
				})
				assert.NoError(t, err)
				if _, err := tables[w%2].Create(t.Context(), fmt.Sprint(i), nil); err == nil {
					created.Add(1)
				} else {
					assert.ErrorIs(t, err, seglog.ErrConflict)
				}
			}
		})
	}
	writers.Wait()
	require.NoError(t, tables[0].CatchUp(t.Context()))
	counter, _, err := tables[0].Get("counter")
	require.NoError(t, err)
	require.Equal(t, 800, counter["n"])
	require.EqualValues(t, 100, created.Load())
}

func TestSeveralKeysChangeAtOnce(t *testing.T) {
	tab, errPoor := openJSON[int](t, testkit.OpenLog(t, t.TempDir(), testkit.Compacted)), errors.New("too poor")
	_, err := tab.Put(t.Context(), "0", 100)
	require.NoError(t, err)
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			for i := range 100 {
				from, to := fmt.Sprint((w+i)%3), fmt.Sprint((w+i/2)%3)
				_, err := tab.Change(t.Context(), func(tx *table.Tx[int]) error {
					had, _, _ := tx.Get(from)
					_ = tx.Put(from, had-30)
					has, _, _ := tx.Get(to)
					_ = tx.Put(to, has+30)
					if had < 30 {
						return errPoor
					}
					return nil
				})
				assert.True(t, err == nil || err == errPoor, err)
				sum := 0
				for e, err := range tab.Scan(t.Context(), table.Range{}) {
					sum += e.Value
					assert.True(t, err == nil && e.Value >= 0, "%v %v", e, err)
				}
				assert.Equal(t, 100, sum)
			}
		})
	}
	writers.Wait()
}

func simulated(t *testing.T, opts seglog.Options) *seglog.Log {
	opts.FS, opts.CleanupPolicy = logtest.NewDisk(logtest.DiskOptions{}).FS(), seglog.CleanupCompact
	return testkit.OpenLog(t, "log", opts)
}

func TestAConditionWaitsForATransactionOnItsKey(t *testing.T) {
	for result, want := range map[seglog.TransactionResult]string{seglog.Commit: "theirs+", seglog.Abort: "+"} {
		synctest.Test(t, func(t *testing.T) {
			l := simulated(t, seglog.Options{})
			tab := open(t, l, nil)
			inTransaction(t, l, 1, "a", "theirs")
			increase := func(ctx context.Context, key string) (string, error) {
				return tab.Update(ctx, key, func(v string, _ bool) (string, error) { return v + "+", nil })
			}
			_, err := increase(t.Context(), "b")
			require.NoError(t, err)
			soon, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err = increase(soon, "a")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, seglog.ErrUnconfirmed)

			time.AfterFunc(time.Second, func() { (&testkit.Producer{T: t, Log: l, ID: 1, Txn: true}).End(result) })
			got, err := increase(t.Context(), "a")
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

func TestAConditionFailsAtAHangingTransactionOnItsKey(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	inTransaction(t, l, 7, "a", "1")
	testkit.Put(t, l, "b", "1")
	tab := open(t, testkit.Reopen(t, l, testkit.Compacted), nil)
	require.Equal(t, map[string]string{"b": "1"}, contents(t, tab))
	_, err := tab.Create(t.Context(), "a", "2")
	require.ErrorAs(t, err, new(*seglog.HangingTransactionError))
}

func putFor(t *testing.T, tab *table.Table[string], key string, ttl time.Duration) {
	t.Helper()
	_, err := tab.Put(t.Context(), key, "1", table.TTL(ttl))
	require.NoError(t, err)
}

func isDeleted(t *testing.T, l *seglog.Log, key string) bool {
	r, found, err := l.LatestByKey(t.Context(), []byte(key))
	require.NoError(t, err)
	return found && r.Value == nil
}

func TestAKeyExpiresAtItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := simulated(t, seglog.Options{})
		tab, other := open(t, l, nil), open(t, l, nil)
		for _, key := range []string{"brief", "kept", "renewed", "updated"} {
			putFor(t, tab, key, time.Minute)
		}
		next, stop := iter.Pull2(tab.Watch(t.Context(), "brief"))
		defer stop()
		e, _, _ := next()
		require.True(t, time.Now().Add(time.Minute).Equal(e.Expires))

		time.Sleep(time.Minute - time.Nanosecond)
		put(t, tab, "kept=1")
		putFor(t, other, "renewed", time.Hour)
		_, err := tab.Update(t.Context(), "updated", func(string, bool) (string, error) { return "2", nil })
		require.NoError(t, err)
		require.Len(t, contents(t, tab), 4)
		time.Sleep(time.Nanosecond)
		require.Equal(t, map[string]string{"kept": "1", "renewed": "1"}, contents(t, tab))
		e, _, _ = next()
		require.Equal(t, table.Entry[string]{Key: "brief", Deleted: true}, e)
		synctest.Wait()
		require.True(t, isDeleted(t, l, "brief") && isDeleted(t, l, "updated"))
		require.EqualValues(t, 9, l.Offsets().End, "two tables append one tombstone for each key")

		_, err = tab.Put(t.Context(), "a", "1", table.TTL(0))
		require.ErrorIs(t, err, seglog.ErrOption)
	})
}

func TestAPassiveTableHidesAKeyAndAppendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := simulated(t, seglog.Options{})
		tab := open(t, l, &table.Options{Passive: true})
		putFor(t, tab, "a", time.Second)
		putFor(t, tab, "b", time.Second)
		time.Sleep(time.Hour)
		_, found, err := tab.Get("a")
		require.True(t, err == nil && !found && len(contents(t, tab)) == 0)
		offset, err := tab.Create(t.Context(), "a", "2")
		require.True(t, err == nil && offset == 2, err)

		require.NoError(t, tab.Expire(t.Context()))
		require.True(t, isDeleted(t, l, "b") && !isDeleted(t, l, "a"))
	})
}

func TestWhatHasExpiredMeanwhileIsDeletedAtTheOpen(t *testing.T) {
	for _, snapshot := range []string{"", filepath.Join(t.TempDir(), "snapshot")} {
		synctest.Test(t, func(t *testing.T) {
			l, opts := simulated(t, seglog.Options{MaxMessageBytes: 1000}), &table.Options{Snapshot: snapshot}
			tab := open(t, l, opts)
			for i := range 50 { // more than one batch takes
				putFor(t, tab, fmt.Sprint(strings.Repeat("k", 100), i), time.Minute)
			}
			putFor(t, tab, "later", 2*time.Hour)
			require.NoError(t, tab.Close())
			time.Sleep(time.Hour)
			tab = open(t, l, opts)
			require.Len(t, contents(t, tab), 1)
			synctest.Wait()
			require.EqualValues(t, 101, l.Offsets().End)
			time.Sleep(time.Hour)
			synctest.Wait()
			require.True(t, isDeleted(t, l, "later"))
		})
	}
}

func TestARenewalInATransactionWins(t *testing.T) {
	for result, want := range map[seglog.TransactionResult]bool{seglog.Commit: false, seglog.Abort: true} {
		synctest.Test(t, func(t *testing.T) {
			l := simulated(t, seglog.Options{})
			tab := open(t, l, nil)
			putFor(t, tab, "a", time.Second)
			putFor(t, tab, "b", time.Second)
			inTransaction(t, l, 1, "a", "renewed")
			time.Sleep(time.Minute)
			require.True(t, !isDeleted(t, l, "a") && isDeleted(t, l, "b"))
			(&testkit.Producer{T: t, Log: l, ID: 1, Txn: true}).End(result)
			synctest.Wait()
			require.Equal(t, want, isDeleted(t, l, "a"))
		})
	}
}

func TestAMalformedTimeIsReportedAndNeverDue(t *testing.T) {
	l, opts := testkit.OpenLog(t, t.TempDir(), testkit.Compacted), &table.Options{Snapshot: filepath.Join(t.TempDir(), "snapshot")}
	times := []string{"", "soon", "-5", "0", "1.5", "99999999999999999999"}
	for _, text := range times {
		testkit.AppendEach(t, l, seglog.Record{Key: []byte(text), Value: []byte("1"), Headers: []seglog.Header{{Key: "seglog.due.v1", Value: []byte(text)}}})
	}
	for range 2 {
		tab := open(t, l, opts)
		require.NoError(t, tab.Expire(t.Context()))
		for _, key := range times {
			_, _, err := tab.Get(key)
			require.ErrorContains(t, err, "its header seglog.due.v1 is")
		}
		require.NoError(t, tab.Close())
	}
	require.EqualValues(t, len(times), l.Offsets().End)
}

func TestAForwardStepOfTheClockExpiresNothingEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, step := time.Now(), new(atomic.Int64)
		defer wallclock.Simulate(func() (time.Time, time.Duration) { return time.Now(), time.Since(began) - time.Duration(step.Load()) })()
		l := simulated(t, seglog.Options{})
		tab := open(t, l, nil)
		putFor(t, tab, "a", time.Hour)
		step.Store(int64(59 * time.Minute)) // the next sleep takes no time for the process
		time.Sleep(59 * time.Minute)
		time.Sleep(time.Hour - time.Second)
		require.Len(t, contents(t, tab), 1)
		time.Sleep(time.Second)
		synctest.Wait()
		require.True(t, isDeleted(t, l, "a"))
	})
}

func TestATimeToLiveBeginsAfterTheWaitForATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := simulated(t, seglog.Options{})
		tab := open(t, l, nil)
		inTransaction(t, l, 1, "lock", "theirs")
		require.NoError(t, tab.CatchUp(t.Context()))
		time.AfterFunc(time.Minute, func() { (&testkit.Producer{T: t, Log: l, ID: 1, Txn: true}).End(seglog.Abort) })
		_, err := tab.Create(t.Context(), "lock", "ours", table.TTL(time.Second))
		require.NoError(t, err)
		require.Equal(t, map[string]string{"lock": "ours"}, contents(t, tab))
	})
}
