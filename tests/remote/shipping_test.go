package remote_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

func storeDown(simstore.Request) simstore.Fault { return simstore.Fail }

func defaultSizes(o *seglog.DirOptions) { o.Remote.Window, o.Log.SegmentBytes = 0, 1<<20 }

func TestOneRequestASecondForAllPartitionsAndNoneWhenIdle(t *testing.T) {
	for _, partitions := range []int32{1, effort.Size[int32](50, 1000)} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, defaultSizes)
			for n := range partitions {
				w.log("orders", n)
			}
			advanceClock(1500 * time.Millisecond)
			before := len(w.client.Requests())
			for range 10 {
				for n := range partitions {
					w.write(w.log("orders", n), 1)
				}
				require.Equal(t, 500*time.Millisecond, w.RemoteStats().Lag)
				advanceClock(time.Second)
			}
			require.Len(t, w.client.Requests(), before+10)
			advanceClock(time.Minute)
			require.Len(t, w.client.Requests(), before+10)
			require.Zero(t, w.RemoteStats().Lag)
			require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
		})
	}
}

func TestRequestsEndOnceTheCleanUpIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		for range 10 {
			w.step()
			advanceClock(time.Second)
		}
		advanceClock(2 * window)
		done := len(w.client.Requests())
		advanceClock(10 * window)
		require.Len(t, w.client.Requests(), done)
	})
}

// A slow partition gets a small extent each second. A restore must not need a request for each.
func TestMergingLimitsTheRequestsOfARestore(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { defaultSizes(o); o.Remote.Window = 10 * time.Minute })
		for range effort.Size(1500, 5000) {
			w.write(w.log("slow", 0), 1)
			advanceClock(time.Second)
		}
		advanceClock(time.Minute)
		reader := w.store.Client()
		require.Equal(t, viewOf(t, w.Dir), restored(t, reader, time.Time{}))
		require.Less(t, len(reader.Requests()), 25)
		size, err := w.log("slow", 0).Size()
		require.NoError(t, err)
		require.Less(t, w.RemoteStats().UploadedBytes, 10*size)
		objects, _ := storeBytes(w.store, "")
		require.Less(t, objects, 750, "the window has 600 entries")
	})
}

func TestSealedSegmentsHaveObjectsOfTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l, err := w.CreatePartition("orders.eu", 3, &seglog.CreateOptions{TopicID: [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}})
		require.NoError(t, err)
		for range 20 {
			w.write(l, 4)
			advanceClock(time.Second)
		}
		advanceClock(3 * time.Second)
		bases := testkit.Bases(t, l)
		require.Greater(t, len(bases), 3)
		for _, base := range bases[:len(bases)-1] {
			want, err := w.disk.ReadFile(fmt.Sprintf("data/orders.eu-3/%020d.log", base))
			require.NoError(t, err)
			var found [][]byte
			for key, data := range w.store.Objects() {
				if rest, ok := strings.CutPrefix(key, fmt.Sprintf("segments/orders.eu-AAECAwQFBgcICQoLDA0ODw/3/%020d-", base)); ok {
					require.Regexp(t, `^[\w-]{22}\.log$`, rest)
					found = append(found, data)
				}
			}
			require.Equal(t, [][]byte{want}, found)
		}
	})
}

func TestEveryPointIsConsistentAcrossPartitions(t *testing.T) {
	w := started(t, func(o *seglog.DirOptions) { o.Remote.Interval, o.Remote.Window = time.Millisecond, time.Hour })
	input, output := w.log("a-input", 0), w.log("b-output", 0)
	require.NoError(t, w.StoreTopicSettings("b-output", map[string]string{"cleanup.policy": "compact"}))
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { // each input record is copied, and deleted only after that
		for i := int64(1); ctx.Err() == nil; i++ {
			record := []seglog.Record{{Key: fmt.Append(nil, i%5), Value: fmt.Appendf(nil, "%0200d", i)}}
			_, errIn := input.Append(record, nil)
			_, errOut := output.Append(record, nil)
			assert.NoError(t, errors.Join(errIn, errOut))
			if i%25 == 0 {
				assert.NoError(t, input.DeleteBefore(i))
				assert.NoError(t, w.Maintain(context.Background()))
			}
		}
	})
	var times []time.Time
	for range effort.Size(15, 100) {
		require.NoError(t, output.Wait(ctx, output.Offsets().End+7))
		w.ship()
		times = append(times, time.Now())
	}
	stop()
	writer.Wait()
	for _, at := range times {
		got := restored(t, w.store.Client(), at)
		in, out := got["a-input-0"], got["b-output-0"]
		require.Contains(t, []int64{0, 1}, in.End-out.End)
		require.LessOrEqual(t, in.Start, out.End)
		require.Len(t, in.Records, int(in.End-in.Start))
		for i, r := range out.Records[len(out.Records)-5:] {
			require.Equal(t, fmt.Sprintf("%0200d", out.End-4+int64(i)), string(r.Value))
		}
	}
}

func TestRetentionWaitsForTheStoreUnlessTheDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Log.RetentionBytes = 5000 })
		l := w.log("orders", 0)
		retain := func() int64 {
			_, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			return l.Offsets().Start
		}
		w.write(l, 1)
		w.ship()
		w.client.SetFaults(storeDown)
		w.write(l, 100)
		advanceClock(10 * time.Minute)
		require.Zero(t, retain())
		stats := w.RemoteStats()
		require.Equal(t, 10*time.Minute, stats.Lag)
		require.ErrorIs(t, stats.Err, simstore.ErrInjected)

		w.client.SetFaults(nil)
		advanceClock(5 * time.Second)
		stats = w.RemoteStats()
		require.NoError(t, stats.Err)
		require.Zero(t, stats.Lag)
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
		require.Positive(t, retain())
		w.ship()
		require.Empty(t, w.RemoteStats().Gaps)

		shipped := l.Offsets().End
		w.client.SetFaults(storeDown)
		w.disk.SetCapacity(1 << 20)
		for range 100 {
			w.write(l, 60) // together more than the disk holds
			retain()
		}
		start := l.Offsets().Start
		require.Greater(t, start, shipped)
		w.client.SetFaults(nil)
		w.ship()
		gaps := w.RemoteStats().Gaps
		require.Len(t, gaps, 1)
		require.Equal(t, seglog.BackupGap{Log: "orders-0", From: shipped, To: start, Time: gaps[0].Time}, gaps[0])
		require.Equal(t, gaps, requireValidBackup(t, w.store).Gaps)
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
	})
}

func TestDirOpensAndClosesDuringAStoreOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, nil)
		w.client.SetFaults(storeDown)
		require.ErrorIs(t, w.open(), simstore.ErrInjected, "the first start must see the store")
		w.client.SetFaults(nil)
		require.NoError(t, w.open())
		w.step()
		require.NoError(t, w.Close())

		w.client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Hang })
		require.NoError(t, w.open())
		w.step()
		advanceClock(time.Minute)
		require.ErrorContains(t, w.RemoteStats().Err, "does not answer")
		want := viewOf(t, w.Dir)
		require.ErrorIs(t, w.Close(), seglog.ErrNotShipped)

		w.client.SetFaults(nil)
		require.NoError(t, w.open())
		require.NoError(t, w.Close())
		require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
	})
}

func TestACleanRestartReadsAndUploadsNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := func(o *seglog.DirOptions) { defaultSizes(o); o.Log.SegmentIndexBytes = 1 << 16 }
		w := started(t, large)
		for range 70 {
			w.write(w.log("orders", 0), 100)
			advanceClock(time.Millisecond) // if all records had one timestamp, the open would scan them
		}
		advanceClock(3 * time.Second)
		require.NoError(t, w.Close())
		counting := &countingFS{FS: w.disk.FS()}
		w.change = func(o *seglog.DirOptions) { large(o); o.FS = counting }
		require.NoError(t, w.open())
		w.ship()
		require.Zero(t, w.RemoteStats().UploadedBytes)
		require.Less(t, counting.read.Load(), int64(200_000), "of 1.9 MB in two segments")
	})
}

func TestChangesToAClosedDirectoryAreShipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, defaultSizes)
		rewrite := func(l *seglog.Log, middle string) { // the size and both ends of the file stay the same
			require.NoError(t, l.TruncateTo(0))
			for _, value := range []string{"first", middle, "final"} {
				_, err := l.Append([]seglog.Record{{Timestamp: 5, Value: []byte(strings.Repeat(value, 2000))}}, nil)
				require.NoError(t, err)
			}
		}
		rewrite(w.log("orders", 0), "older")
		require.NoError(t, w.Close())
		advanceClock(time.Second)
		alone := testkit.OpenLog(t, "data/orders-0", seglog.Options{FS: w.disk.FS()})
		rewrite(alone, "newer")
		require.NoError(t, alone.Close())
		require.NoError(t, w.open())
		w.ship()
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
	})
}

func TestWithRemoteSyncOnlyShippedRecordsAreDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, syncRemote)
		l := w.log("orders", 0)
		w.write(l, 5)
		acknowledged := viewOf(t, w.Dir)
		require.Equal(t, acknowledged, restored(t, w.store.Client(), time.Time{}))

		w.client.SetFaults(storeDown)
		end := l.Offsets().End
		_, err := l.Append(w.records(1), nil)
		require.ErrorIs(t, err, seglog.ErrNotShipped)
		require.ErrorIs(t, err, simstore.ErrInjected)
		require.ErrorIs(t, l.Sync(), seglog.ErrNotShipped)
		later, err := l.AppendLater(w.records(1))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = later.Wait(ctx)
		require.Error(t, err)
		require.Equal(t, seglog.Offsets{Durable: end, End: end + 2}, l.Offsets())

		var seen atomic.Int64
		go func() {
			for r, err := range l.Records(t.Context(), end, &seglog.IterOptions{Durable: true, Follow: true}) {
				if err == nil {
					seen.Store(r.Offset)
				}
			}
		}()
		advanceClock(time.Minute)
		require.Zero(t, seen.Load())
		w.client.SetFaults(nil)
		require.NoError(t, l.WaitDurable(t.Context(), end+2))
		synctest.Wait()
		require.Equal(t, end+1, seen.Load())

		require.NoError(t, l.TruncateTo(end))
		w.write(l, 1) // its offset was shipped before, with another record
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
	})
}

func TestWithRemoteSyncWritersShareUploadsAndWaitForAtMostTwo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const put = 20 * time.Millisecond
		w := newWorld(t, 1, func(o *seglog.DirOptions) { syncRemote(o); defaultSizes(o) })
		w.store.Latency = put
		require.NoError(t, w.open())
		before := len(w.client.Requests())
		var writers sync.WaitGroup
		for n := range int32(16) {
			l, records := w.log("orders", n), w.records(1)
			writers.Go(func() {
				for range 20 {
					time.Sleep(rand.N(put)) // on the fake clock, to arrive at any stage of an upload
					began := time.Now()
					_, err := l.Append(records, nil)
					assert.NoError(t, err)
					assert.LessOrEqual(t, time.Since(began), 2*put+put/10)
				}
			})
		}
		writers.Wait()
		require.Less(t, len(w.client.Requests())-before, 50, "for 320 appends")
	})
}

func TestCompactedSegmentsAreUploadedBeforeTheirSwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) {
			defaultSizes(o)
			o.Log.SegmentBytes, o.Log.SegmentIndexBytes, o.Log.CleanupPolicy = 8<<20, 1<<20, seglog.CleanupCompact
		})
		l := w.log("users", 0)
		for i := range 300 {
			_, err := l.Append([]seglog.Record{{Key: fmt.Append(nil, i%200), Value: make([]byte, 10_000)}}, nil)
			require.NoError(t, err)
		}
		testkit.Roll(t, l)
		advanceClock(3 * time.Second)
		_, entries := storeBytes(w.store, "entries/")
		_, err := l.Compact(t.Context(), nil)
		require.NoError(t, err)
		advanceClock(3 * time.Second)
		_, after := storeBytes(w.store, "entries/")
		require.Less(t, after-entries, 2000)
		segments, _ := storeBytes(w.store, "segments/")
		require.Equal(t, 2, segments)
		require.Len(t, restored(t, w.store.Client(), time.Time{})["users-0"].Records, 200)
	})
}

func TestObjectsThatTheStoreLosesAreShippedAgain(t *testing.T) {
	for _, prefix := range []string{"segments/", "packs/", ""} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, nil)
			w.write(w.log("orders", 0), 50)
			advanceClock(10 * time.Second)
			lost := 0
			for key := range w.store.Objects() {
				if strings.HasPrefix(key, prefix) {
					w.store.Set(key, nil)
					lost++
				}
			}
			require.Positive(t, lost)
			w.write(w.log("other", 0), 1)
			advanceClock(10 * time.Second)
			require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}), prefix)
		})
	}
}

func TestLocalDamageDoesNotReplaceTheGoodCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l := w.log("orders", 0)
		w.write(l, 3)
		w.ship()
		want := viewOf(t, w.Dir)
		flipByte(t, w.disk, "data/orders-0/00000000000000000000.log", 100)
		testkit.Roll(t, l)
		advanceClock(3 * window)
		require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
	})
}

func TestAPartitionThatDoesNotOpenStaysInTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		w.write(w.log("sick", 0), 3)
		want := viewOf(t, w.Dir)["sick-0"]
		require.NoError(t, w.Close())
		w.disk.Fail(logtest.Calls{Name: "sick-0"}, errors.New("input/output error"))
		require.NoError(t, w.open())
		w.write(w.log("sound", 0), 3)
		advanceClock(3 * window)
		require.ErrorContains(t, w.RemoteStats().Err, "sick-0 is not shipped")
		got := restored(t, w.store.Client(), time.Time{})
		require.Equal(t, want, got["sick-0"])
		require.NotEmpty(t, got["sound-0"].Records)
	})
}
