package remote_test

import (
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
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// These tests measure Remote.Sync on the fake clock, where only the bucket takes time. With -v they print the
// figures of docs/reference/benchmarks.md#a-slow-bucket.

func onBucket(t *testing.T, slowEvery int64, minInterval time.Duration) (*world, *simstore.Bucket) {
	bucket := &simstore.Bucket{SlowEvery: slowEvery}
	defer synctest.Wait() // for the first background shipment
	return started(t, func(o *seglog.DirOptions) {
		bucket.Store = o.Remote.Store
		o.Log.SegmentBytes = 1 << 30
		o.Log.SegmentIndexBytes = 8 << 10
		o.Log.Sync = seglog.SyncAlways
		o.Remote = seglog.RemoteOptions{Store: bucket, Sync: true}
		o.Remote.MinInterval = minInterval
	}), bucket
}

// appendAtRandom appends 200 records a second. It returns their p99 latency, and the requests per second.
func appendAtRandom(t *testing.T, slowEvery int64, minInterval time.Duration) (p99 time.Duration, requests float64) {
	synctest.Test(t, func(t *testing.T) {
		w, bucket := onBucket(t, slowEvery, minInterval)
		l := w.log("t", 0)
		w.write(l, 1)
		took := make([]time.Duration, effort.Size(2400, 12000))
		before, began := bucket.Requests.Load(), time.Now()
		var appends sync.WaitGroup
		for i := range took {
			advanceClock(time.Duration(w.rand.ExpFloat64() * float64(5*time.Millisecond)))
			appends.Go(func() {
				began := time.Now()
				_, err := l.Append(oneRecord("value"), nil)
				assert.NoError(t, err)
				took[i] = time.Since(began).Round(time.Millisecond)
			})
		}
		appends.Wait()
		requests = float64(bucket.Requests.Load()-before) / time.Since(began).Seconds()
		slices.Sort(took)
		p99 = took[len(took)*99/100]
		t.Logf("one slow PUT in %d, MinInterval %v: p50 %v, p90 %v, p99 %v, %.1f requests/s",
			slowEvery, minInterval, took[len(took)/2], took[len(took)*9/10], p99, requests)
	})
	return p99, requests
}

func TestBucketWithSlowRequests(t *testing.T) {
	_, even := appendAtRandom(t, 0, 0)
	p99, requests := appendAtRandom(t, 100, 0)
	require.LessOrEqual(t, p99, 300*time.Millisecond)
	require.LessOrEqual(t, requests, 1.05*even)
}

func TestBucketWithMinInterval(t *testing.T) {
	for _, interval := range []time.Duration{250 * time.Millisecond, time.Second} {
		p99, requests := appendAtRandom(t, 100, interval)
		require.LessOrEqual(t, p99, interval+250*time.Millisecond)
		require.LessOrEqual(t, requests, 1/interval.Seconds()+1.2) // the writer also looks for a takeover
	}
}

// pipeline sends batches as a Kafka client does on one connection, and waits for them in order, as the server does.
func pipeline(t *testing.T, l *seglog.Log, batches, size, inFlight int, roundTrip time.Duration) {
	free := make(chan time.Time, inFlight) // when the client's next request can arrive
	for range inFlight {
		free <- time.Now()
	}
	tickets := make(chan seglog.Ticket, inFlight)
	go func() {
		defer close(tickets)
		value := testkit.Noise(size + batches)
		for i := range batches {
			time.Sleep(max(time.Until(<-free), 200*time.Microsecond)) // on the fake clock
			ticket, err := l.AppendAsync([]seglog.Record{{Value: value[i : i+size]}})
			assert.NoError(t, err)
			tickets <- ticket
		}
	}()
	for ticket := range tickets {
		assert.NoError(t, ticket.Durable(t.Context()))
		free <- time.Now().Add(roundTrip)
	}
}

func TestBucketWithPipelinedRequests(t *testing.T) {
	for _, c := range []struct {
		inFlight  int
		roundTrip time.Duration
		want      float64
	}{{1, 0, 0.3}, {5, time.Millisecond, 1.3}, {5, 4 * time.Millisecond, 1.3}} {
		synctest.Test(t, func(t *testing.T) {
			const batches, size = 200, 15 << 10 // Java's default batch holds 15 values of 1 KB
			w, _ := onBucket(t, 0, 0)
			began := time.Now()
			pipeline(t, w.log("t", 0), batches, size, c.inFlight, c.roundTrip)
			rate := batches * size / 1e6 / time.Since(began).Seconds()
			t.Logf("%d in flight, round trip %v: %.2f MB/s", c.inFlight, c.roundTrip, rate)
			assert.GreaterOrEqual(t, rate, c.want)
		})
	}
}

func TestBucketWithLargeShipments(t *testing.T) {
	effort.Slow(t)
	for _, partitions := range []int{1, 12} {
		synctest.Test(t, func(t *testing.T) {
			const megabytes = 48
			w, _ := onBucket(t, 0, 0)
			value := testkit.Noise(1e6)
			for i := range megabytes {
				_, err := w.log("t", int32(i%partitions)).AppendAsync([]seglog.Record{{Value: value[i:]}})
				require.NoError(t, err)
			}
			began := time.Now()
			w.ship()
			rate := megabytes / time.Since(began).Seconds()
			t.Logf("%d partitions: %.0f MB/s", partitions, rate)
			require.GreaterOrEqual(t, rate, 200.0)
			requireValidBackup(t, w.store)
		})
	}
}

func TestBucketWithTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const transactions = 50
		ctx := t.Context()
		bucket := &simstore.Bucket{Store: simstore.New().Client()}
		a := openApplication(t, logtest.NewDisk(logtest.DiskOptions{}).FS(), bucket)
		p, err := a.Transactions().Init(ctx, "id", 0)
		require.NoError(t, err)
		before := bucket.Puts.Load()
		for i := range transactions {
			tx, err := p.Begin(ctx)
			require.NoError(t, err)
			_, err = tx.Append(ctx, "t", 0, oneRecord(fmt.Sprint(i))...)
			require.NoError(t, err)
			require.NoError(t, a.log.Sync()) // as acks=all does
			require.NoError(t, tx.SendOffsets(ctx, "g", nil, offsetslog.Commit{TopicPartition: partitionT}))
			require.NoError(t, tx.Commit(ctx))
		}
		puts := float64(bucket.Puts.Load()-before) / transactions
		t.Logf("%.2f PUTs per transaction", puts)
		require.LessOrEqual(t, puts, 3.2)
	})
}
