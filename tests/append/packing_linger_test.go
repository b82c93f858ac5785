package append_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

var one = []seglog.Record{{Key: []byte("k"), Value: []byte("v")}}

func longLinger(o *seglog.Options) { o.Linger = time.Hour }

// The sleeps move the fake clock of synctest.
func TestRecordsAreWrittenAndSyncedAfterLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, 0, func(o *seglog.Options) { o.Sync, o.TimestampType = seglog.SyncAlways, record.LogAppendTime })
		first := must(h.AppendLater(one))
		soon, cancel := context.WithTimeout(ctx, 4*time.Millisecond)
		defer cancel()
		_, err := first.Wait(soon)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		second := must(h.AppendLater(append(one, one...)))
		require.Zero(t, h.Offsets().End)
		time.Sleep(time.Millisecond) // on the test's own clock
		synctest.Wait()
		require.Equal(t, seglog.Offsets{Durable: 3, End: 3}, h.Offsets())
		require.Equal(t, seglog.AppendResult{BaseOffset: 1, LastOffset: 2, Timestamp: time.Now().UnixMilli()}, must(second.Wait(ctx)))
		require.Equal(t, "[3]", counts(h.Log))
	})
}

func TestLingeringRecordsAreWrittenBeforeLaterOperations(t *testing.T) {
	for name, next := range map[string]func(*history){
		"Append":      func(h *history) { must(h.Append(one, nil)) },
		"AppendAsync": func(h *history) { must(h.AppendAsync(one)) },
		"AppendBatch": func(h *history) { h.send(1) },
		"a large one": func(h *history) { must(h.AppendLater([]seglog.Record{{Value: make([]byte, 2000)}})) },
		"Flush":       func(h *history) { must(0, h.Flush()) },
		"Sync":        func(h *history) { must(0, h.Sync()); require.EqualValues(t, 2, h.Offsets().Durable) },
		"Close":       (*history).reopen,
	} {
		h := newHistory(t, 0, longLinger)
		must(h.AppendLater(one))
		p := must(h.AppendLater(one))
		next(h)
		require.EqualValues(t, 2, each(h.Log, record.Batch.Count)[0], name)
		require.EqualValues(t, 1, must(p.Wait(ctx)).BaseOffset, name)
	}
}

func TestADirWritesLingeringRecordsWhenItCloses(t *testing.T) {
	path, opts := t.TempDir(), seglog.DirOptions{Log: seglog.Options{Linger: time.Hour}}
	d := testkit.OpenDir(t, path, opts)
	l := testkit.Create(t, d, "t", 0)
	p := must(l.AppendLater(one))
	require.NoError(t, d.Close())
	must(p.Wait(ctx))
	_, err := l.AppendLater(one)
	require.ErrorIs(t, err, seglog.ErrClosed)
	require.Equal(t, "[1]", counts(testkit.Partition(t, testkit.OpenDir(t, path, opts), "t", 0)))
}

func TestInvalidRecordDoesNotAffectLingeringRecords(t *testing.T) {
	h := newHistory(t, 0, func(o *seglog.Options) { longLinger(o); o.CleanupPolicy = seglog.CleanupCompact })
	must(h.AppendLater(one))
	key := one[0].Key
	for _, bad := range [][]seglog.Record{nil, {one[0], {}}, {{Key: key, Timestamp: -1 << 63}}, {{Key: make([]byte, 2<<20)}}, {{Key: make([]byte, 3000)}}} {
		p, err := h.AppendLater(bad)
		require.Error(t, err)
		_, err = p.Wait(ctx)
		require.Error(t, err)
	}
	require.NoError(t, h.Flush())
	require.Equal(t, "[1]", counts(h.Log))
}

func TestALostBatchIsReportedUntilFlush(t *testing.T) {
	h := newHistory(t, 0, func(o *seglog.Options) { longLinger(o); o.MaxBytes = 2000 })
	var last seglog.Pending
	p, err := h.AppendLater(one)
	for ; err == nil; p, err = h.AppendLater(one) {
		last = p
	}
	require.ErrorContains(t, err, "call Flush")
	_, err = last.Wait(ctx)
	require.ErrorIs(t, err, seglog.ErrFull)
	require.NoError(t, h.DeleteBefore(h.Offsets().End))
	require.ErrorIs(t, h.Sync(), seglog.ErrFull)
	require.ErrorIs(t, h.Flush(), seglog.ErrFull)
	must(h.AppendLater(one))
	require.NoError(t, h.Close())
}

func TestEventCallbackMayUseLogWhileBatchWaitsForSpace(t *testing.T) {
	var h *history
	removals := 0
	h = newHistory(t, 0, func(o *seglog.Options) {
		o.Linger, o.MaxBytes, o.Events.Removed = time.Hour, 2000, func(seglog.RetentionResult) { removals++; assert.NoError(t, h.Sync()) }
	})
	hold := must(h.Hold("", 0, 0))
	for range 500 {
		must(h.AppendLater(one))
		hold.Advance(h.Offsets().End)
	}
	require.NoError(t, h.Flush())
	require.EqualValues(t, 500, h.Offsets().End)
	require.Positive(t, removals)
}

func TestEachWriterGetsItsOwnOffsetsAndTheySurviveAPowerCut(t *testing.T) {
	h := newHistory(t, 0, func(o *seglog.Options) { o.Sync, o.Linger, o.LingerBytes = seglog.SyncAlways, 50*time.Microsecond, 300 })
	values := make([]string, 4*200)
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			var pending []seglog.Pending
			reused := make([]seglog.Record, 1)
			for i := range 200 {
				reused[0].Value = fmt.Append(reused[0].Value[:0], w, i)
				pending = append(pending, must(h.AppendLater(reused)))
			}
			last := int64(-1)
			for i, p := range pending {
				at := must(p.Wait(ctx)).BaseOffset
				assert.Greater(t, at, last)
				assert.Greater(t, h.Offsets().Durable, at)
				values[at], last = fmt.Sprint(w, i), at
			}
		})
	}
	writers.Wait()
	for _, size := range each(h.Log, record.Batch.Size) {
		require.LessOrEqual(t, size, 300)
	}
	for disk := range h.disk.States(1, 1) {
		require.Equal(t, values, valuesOn(disk))
	}
}

func valuesOn(disk *logtest.Disk) (values []string) {
	l := must(seglog.Open("log", options(disk)))
	defer l.Close()
	for r, err := range l.Records(ctx, 0, nil) {
		values = append(values, string(must(r, err).Value))
	}
	return values
}

func TestAppendLaterAllocatesNothingForARecord(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Linger: time.Hour})
	require.Zero(t, testing.AllocsPerRun(10_000, func() { must(l.AppendLater(one)) }))
}

func Example() {
	log, err := seglog.Open("clicks", seglog.Options{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()})
	if err != nil {
		panic(err)
	}
	defer log.Close()
	var pending seglog.Pending
	for _, click := range []string{"home", "cart"} {
		if pending, err = log.AppendLater([]seglog.Record{{Value: []byte(click)}}); err != nil {
			panic(err)
		}
	}
	at, err := pending.Wait(ctx) // optional: the offset, once the record is as durable as Options.Sync says
	fmt.Println(at.BaseOffset, err)
	// Output: 1 <nil>
}

func BenchmarkARecord(b *testing.B) {
	records := slices.Repeat([]seglog.Record{{Timestamp: 1, Key: make([]byte, 16), Value: make([]byte, 128)}}, 100)
	b.Run("in a batch of 100", func(b *testing.B) {
		l := testkit.OpenLog(b, b.TempDir(), testkit.Quick)
		for range b.N / 100 {
			must(l.Append(records, nil))
		}
	})
	b.Run("that may wait", func(b *testing.B) {
		l := testkit.OpenLog(b, b.TempDir(), testkit.Quick)
		for range b.N {
			must(l.AppendLater(records[:1]))
		}
	})
}
