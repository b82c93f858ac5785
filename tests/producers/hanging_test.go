package producers_test

import (
	"context"
	"errors"
	"iter"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// killedInTransaction returns a log with the record 0, the record 1 of producer 7, and the record 2. Their keys are
// "before", "open" and "after".
func killedInTransaction(t *testing.T) (dir string) {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
	testkit.Put(t, l, "before", "v")
	_, err := l.Append([]seglog.Record{{Key: []byte("open"), Value: []byte("v")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Transactional: true}})
	require.NoError(t, err)
	testkit.Put(t, l, "after", "v")
	return testkit.Crash(t, l)
}

func countUntilError[T any](all iter.Seq2[T, error]) (n int, _ error) {
	for _, err := range all {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// wholeReads are the reads that would end at offset 1, with what they yield before.
var wholeReads = map[string]struct {
	before int
	read   func(ctx context.Context, l *seglog.Log) (int, error)
}{
	"Records":     {1, func(ctx context.Context, l *seglog.Log) (int, error) { return countUntilError(l.Records(ctx, 0, nil)) }},
	"from beyond": {0, func(ctx context.Context, l *seglog.Log) (int, error) { return countUntilError(l.Records(ctx, 2, nil)) }},
	"Batches":     {1, func(ctx context.Context, l *seglog.Log) (int, error) { return countUntilError(l.Batches(ctx, 0, nil)) }},
	"a range": {0, func(ctx context.Context, l *seglog.Log) (int, error) {
		return countUntilError(l.Records(ctx, 0, &seglog.IterOptions{Since: time.Now().Add(time.Hour)}))
	}},
	"backwards": {0, func(ctx context.Context, l *seglog.Log) (int, error) {
		return countUntilError(l.RecordsBackward(ctx, seglog.FromStart, nil))
	}},
	"by key": {0, func(ctx context.Context, l *seglog.Log) (int, error) {
		return countUntilError(l.RecordsByKey(ctx, []byte("open"), nil))
	}},
	"by key, newest first": {0, func(ctx context.Context, l *seglog.Log) (int, error) {
		return countUntilError(l.RecordsByKey(ctx, []byte("open"), &seglog.KeyOptions{NewestFirst: true}))
	}},
	"Count": {0, func(ctx context.Context, l *seglog.Log) (int, error) {
		_, err := l.Count(ctx, 0, nil)
		return 0, err
	}},
	"Read": {1, func(_ context.Context, l *seglog.Log) (n int, _ error) {
		for next := int64(0); ; n++ {
			res, err := l.Read(next, 1, nil)
			if err != nil || len(res.Batches) == 0 {
				return n, err
			}
			next = res.NextOffset
		}
	}},
	"Next": {1, func(ctx context.Context, l *seglog.Log) (n int, _ error) {
		c := l.Cursor(nil)
		defer c.Close()
		for c.Next(ctx) {
			n++
		}
		c.Next(ctx)
		return n, c.Err()
	}},
	"Prev": {0, func(ctx context.Context, l *seglog.Log) (n int, _ error) {
		c := l.Cursor(nil)
		defer c.Close()
		c.Prev(ctx)
		c.Prev(ctx)
		return 0, c.Err()
	}},
}

func requireHanging(t *testing.T, err error, producer, first int64) {
	t.Helper()
	var hanging *seglog.HangingTransactionError
	require.ErrorAs(t, err, &hanging)
	require.ErrorIs(t, err, seglog.ErrTransactionOpen)
	require.Equal(t, []int64{producer, first}, []int64{hanging.ProducerID, hanging.FirstOffset})
}

func requireNoReadFails(t *testing.T, l *seglog.Log) {
	t.Helper()
	for name, r := range wholeReads {
		_, err := r.read(t.Context(), l)
		require.NoError(t, err, name)
	}
}

func TestAReadFailsAtATransactionThatNothingWillEnd(t *testing.T) {
	for kind, open := range map[string]func(dir string) *seglog.Log{
		"single log": func(dir string) *seglog.Log { return testkit.OpenLog(t, dir, testkit.Quick) },
		"after a clean close": func(dir string) *seglog.Log {
			return testkit.Reopen(t, testkit.OpenLog(t, dir, testkit.Quick), testkit.Quick)
		},
		"bare Dir": func(dir string) *seglog.Log {
			l, err := testkit.OpenDir(t, filepath.Dir(dir), seglog.DirOptions{}).Partition("orders", 0)
			require.NoError(t, err)
			return l
		},
	} {
		l, ctx := open(killedInTransaction(t)), t.Context()
		testkit.Plain(t, l, 10)
		for name, r := range wholeReads {
			n, err := r.read(ctx, l)
			require.Error(t, err, "%s: %s", kind, name)
			requireHanging(t, err, 7, 1)
			require.Equal(t, r.before, n, "%s: %s", kind, name)
		}
		n, err := countUntilError(l.Records(ctx, 0, &seglog.IterOptions{Follow: true}))
		requireHanging(t, err, 7, 1)
		require.Equal(t, 1, n)
		_, err = l.Get(1)
		requireHanging(t, err, 7, 1)
		require.ErrorContains(t, err, "call Log.AbortTransaction(7, nil)")

		for _, opts := range []seglog.IterOptions{{To: 1}, {To: 1, Follow: true}, {Isolation: seglog.ReadUncommitted}} {
			_, err = countUntilError(l.Records(ctx, 0, &opts))
			require.NoError(t, err, "%+v", opts)
			opts.Follow = false
			_, err = countUntilError(l.RecordsBackward(ctx, 0, &opts))
			require.NoError(t, err, "%+v", opts)
		}
		n, err = countUntilError(l.RecordsByKey(ctx, []byte("after"), nil))
		require.NoError(t, err)
		require.Equal(t, 1, n)
		_, err = l.Read(1, 100, &seglog.ReadOptions{KeepAborted: true})
		require.NoError(t, err)

		_, err = l.AbortTransaction(7, nil)
		require.NoError(t, err)
		requireNoReadFails(t, l)
		require.Len(t, testkit.Committed(t, l), 12)
	}
}

func TestAReadStopsAtATransactionThatMayYetEnd(t *testing.T) {
	t.Run("read-only", func(t *testing.T) {
		w := testkit.OpenLog(t, killedInTransaction(t), testkit.Quick)
		requireNoReadFails(t, testkit.OpenLog(t, w.Dir(), seglog.Options{ReadOnly: true}))
	})
	t.Run("replica", func(t *testing.T) {
		l := testkit.OpenLog(t, killedInTransaction(t), seglog.Options{Replicated: true})
		_, err := l.SetHighWatermark(3)
		require.NoError(t, err)
		requireNoReadFails(t, l)
	})
	t.Run("continued", func(t *testing.T) {
		l := testkit.OpenLog(t, killedInTransaction(t), testkit.Quick)
		p := &testkit.Producer{T: t, Log: l, ID: 7, Seq: 1, Txn: true}
		p.Send(1)
		requireNoReadFails(t, l)
		p.End(seglog.Commit)
		require.Equal(t, testkit.Span(0, 3), testkit.Committed(t, l))
	})
	t.Run("begun below the end at the open", func(t *testing.T) {
		l := testkit.OpenLog(t, killedInTransaction(t), testkit.Quick)
		require.NoError(t, l.ForceTruncateTo(1))
		(&testkit.Producer{T: t, Log: l, ID: 8, Txn: true}).Send(2)
		requireNoReadFails(t, l)
	})
	t.Run("begun before a reindex", func(t *testing.T) {
		d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{})
		l, err := d.EnsurePartition("orders", 0)
		require.NoError(t, err)
		(&testkit.Producer{T: t, Log: l, ID: 8, Txn: true}).Send(3)
		_, err = d.Reindex(t.Context(), "orders", 0, seglog.ReindexOptions{})
		require.NoError(t, err)
		reopened, err := d.Partition("orders", 0)
		require.NoError(t, err)
		require.NotSame(t, l, reopened)
		requireNoReadFails(t, reopened)
	})
}

func TestAWaitingIterationFailsWhenItReachesAHangingTransaction(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	first := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	first.Send(1)
	(&testkit.Producer{T: t, Log: l, ID: 2, Txn: true}).Send(1)
	first.Log = testkit.Reopen(t, l, testkit.Quick)
	first.Send(1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ended := make(chan error)
	go func() {
		_, err := countUntilError(first.Log.Records(ctx, 0, &seglog.IterOptions{Follow: true}))
		ended <- errors.Join(err, ctx.Err())
	}()
	first.End(seglog.Abort)
	err := <-ended
	requireHanging(t, err, 2, 1)
	require.NotErrorIs(t, err, context.DeadlineExceeded)
}

func TestARestartedProducerDoesNotCommitItsInterruptedTransaction(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	(&testkit.Producer{T: t, Log: l, ID: 7, Txn: true}).Send(1)
	l = testkit.Reopen(t, l, testkit.Quick)
	restarted := &testkit.Producer{T: t, Log: l, ID: 7, Epoch: 1, Txn: true}
	_, err := restarted.Try(2, 0)
	require.ErrorIs(t, err, seglog.ErrInvalidTxnState)
	require.ErrorContains(t, err, "Log.AbortTransaction(7, nil)")

	_, err = l.AbortTransaction(7, nil)
	require.NoError(t, err)
	restarted.Send(2)
	restarted.End(seglog.Commit)
	committed, err := l.Count(t.Context(), 0, nil)
	require.NoError(t, err)
	require.EqualValues(t, 2, committed)
}
