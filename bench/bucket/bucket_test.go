// Package bucket_test measures Kafka clients against a server that waits for a slow bucket. Each benchmark runs for
// a fixed time, so pass -benchtime 1x. See docs/reference/benchmarks.md#a-slow-bucket.
package bucket_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/remote/s3"
	"github.com/seglog/seglog/server"
)

var (
	endpoint  = flag.String("bucket.s3", "", "the `URL` of an S3 server with the bucket and keys of package s3test")
	classpath = flag.String("bucket.classpath", "", "the `path` of Kafka's jars, for Java's producer")
	duration  = flag.Duration("bucket.for", 20*time.Second, "how long a benchmark runs")
)

// discarding reads large objects but does not keep them, so that a run needs little memory.
type discarding struct{ remote.Store }

func (d discarding) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	if size < 1<<20 {
		return d.Store.Create(ctx, key, body, size)
	}
	_, err := io.Copy(struct{ io.Writer }{io.Discard}, body)
	return err
}

// behindProxy returns the store of -bucket.s3, behind a proxy that adds the bucket's delays.
func behindProxy(b *testing.B, bucket *simstore.Bucket) remote.Store {
	target, err := url.Parse(*endpoint)
	require.NoError(b, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 64}
	proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // canceled requests are expected
	s3test.Serve(b, func(w http.ResponseWriter, r *http.Request) {
		if bucket.Delay(r.Context(), r.Method == http.MethodPut, r.ContentLength) != nil {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}).Setenv(b)
	store, err := s3.Open(b.Context(), fmt.Sprintf("s3://%s/%d", s3test.Bucket, time.Now().UnixNano()))
	require.NoError(b, err)
	return store
}

// serve starts a server with the topic "t".
func serve(b *testing.B, partitions int32, slowEvery int64) (address string, bucket *simstore.Bucket) {
	bucket = &simstore.Bucket{Store: discarding{simstore.New().Client()}, SlowEvery: slowEvery}
	opts := seglog.DirOptions{Served: true, Remote: seglog.RemoteOptions{Store: bucket, Sync: true}}
	if *endpoint != "" {
		opts.Remote.Store = behindProxy(b, bucket)
	}
	dir, err := seglog.OpenDir(b.TempDir(), opts)
	require.NoError(b, err)
	b.Cleanup(func() { assert.NoError(b, dir.Close()) })
	for n := range partitions {
		_, err := dir.CreatePartition("t", n, &seglog.CreateOptions{TopicID: [16]byte{1, 2}})
		require.NoError(b, err)
	}
	srv, err := server.New(dir, server.Options{Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)
	b.Cleanup(func() { assert.NoError(b, srv.Shutdown(context.Background())) })
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	go srv.Serve(listener)
	return listener.Addr().String(), bucket
}

func connect(b *testing.B, address string, opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.SeedBrokers(address), kgo.DefaultProduceTopic("t"))
	client, err := kgo.NewClient(append(opts, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	require.NoError(b, err)
	b.Cleanup(client.Close)
	return client
}

// BenchmarkLatency sends 200 records a second at random times, from 50 clients. One PUT in 100 is slow.
func BenchmarkLatency(b *testing.B) {
	address, bucket := serve(b, 1, 100)
	var sent sync.WaitGroup
	clients := make([]*kgo.Client, 50)
	for i := range clients {
		clients[i] = connect(b, address, kgo.ProducerLinger(0))
		sent.Go(func() { assert.NoError(b, clients[i].ProduceSync(b.Context(), kgo.StringRecord("first")).FirstErr()) })
	}
	sent.Wait()
	random := rand.New(rand.NewPCG(1, 2))
	took := make([]time.Duration, int(200*duration.Seconds()))
	before, began := bucket.Requests.Load(), time.Now()
	next := began
	for i := range took {
		next = next.Add(time.Duration(random.ExpFloat64() * float64(5*time.Millisecond)))
		due := next
		time.Sleep(time.Until(due)) // the workload's pace
		sent.Go(func() {
			assert.NoError(b, clients[i%len(clients)].ProduceSync(b.Context(), kgo.StringRecord("value")).FirstErr())
			took[i] = time.Since(due)
		})
	}
	sent.Wait()
	slices.Sort(took)
	for _, p := range []int{50, 90, 99} {
		b.ReportMetric(float64(took[len(took)*p/100].Milliseconds()), fmt.Sprintf("p%d-ms", p))
	}
	b.ReportMetric(float64(bucket.Requests.Load()-before)/time.Since(began).Seconds(), "requests/s")
}

// BenchmarkThroughput has 4 producers, values of 10 KB, and 12 partitions.
func BenchmarkThroughput(b *testing.B) {
	address, bucket := serve(b, 12, 0)
	value := make([]byte, 10_000)
	var stored atomic.Int64
	var producers sync.WaitGroup
	before, began := bucket.Puts.Load(), time.Now()
	for range 4 {
		client := connect(b, address)
		producers.Go(func() {
			for time.Since(began) < *duration {
				client.Produce(b.Context(), kgo.SliceRecord(value), func(_ *kgo.Record, err error) {
					assert.NoError(b, err)
					stored.Add(int64(len(value)))
				})
			}
			assert.NoError(b, client.Flush(b.Context()))
		})
	}
	producers.Wait()
	b.ReportMetric(float64(stored.Load())/1e6/time.Since(began).Seconds(), "MB/s")
	b.ReportMetric(float64(bucket.Puts.Load()-before)/time.Since(began).Seconds(), "PUTs/s")
}

// BenchmarkJava runs Java's producer with values of 1 KB and one partition. 16384 is its default batch.size.
func BenchmarkJava(b *testing.B) {
	if *classpath == "" {
		b.Skip("needs -bucket.classpath")
	}
	for _, batch := range []int{16 << 10, 256 << 10} {
		b.Run(fmt.Sprint("batch.size=", batch), func(b *testing.B) {
			address, _ := serve(b, 1, 0)
			records := int(duration.Seconds()) * batch / 12
			// A consumer sees a record once the store has it. The first quarter is the JVM's warm-up.
			consumer := connect(b, address, kgo.ConsumeTopics("t"))
			rate := make(chan float64, 1)
			go func() {
				var seen, warmUp int
				var began time.Time
				for seen < records && b.Context().Err() == nil {
					seen += consumer.PollFetches(b.Context()).NumRecords()
					if warmUp < records/4 {
						warmUp = seen
						began = time.Now()
					}
				}
				rate <- float64(seen-warmUp) * 1024 / 1e6 / time.Since(began).Seconds()
			}()
			out, err := exec.CommandContext(b.Context(), "java", "-cp", *classpath,
				"org.apache.kafka.tools.ProducerPerformance", "--topic", "t", "--throughput", "-1",
				"--record-size", "1024", "--num-records", fmt.Sprint(records),
				"--producer-props", "bootstrap.servers="+address, fmt.Sprint("batch.size=", batch)).CombinedOutput()
			require.NoError(b, err, "%s", out)
			require.Contains(b, string(out), fmt.Sprint(records, " records sent"))
			b.ReportMetric(<-rate, "MB/s")
		})
	}
}

// BenchmarkTransaction commits one record and one offset at a time.
func BenchmarkTransaction(b *testing.B) {
	ctx := b.Context()
	address, bucket := serve(b, 1, 0)
	client := connect(b, address, kgo.TransactionalID("id"))
	transact := func() {
		require.NoError(b, client.BeginTransaction())
		require.NoError(b, client.ProduceSync(ctx, kgo.StringRecord("value")).FirstErr())
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID = "id"
		req.Group = "g"
		var err error
		req.ProducerID, req.ProducerEpoch, err = client.ProducerID(ctx)
		require.NoError(b, err)
		offsets := []kmsg.TxnOffsetCommitRequestTopicPartition{kmsg.NewTxnOffsetCommitRequestTopicPartition()}
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: offsets}}
		resp, err := req.RequestWith(ctx, client)
		require.NoError(b, err)
		require.Zero(b, resp.Topics[0].Partitions[0].ErrorCode)
		require.NoError(b, client.EndTransaction(ctx, kgo.TryCommit))
	}
	transact()
	before, began := bucket.Puts.Load(), time.Now()
	var n float64
	for ; time.Since(began) < *duration; n++ {
		transact()
	}
	b.ReportMetric(float64(bucket.Puts.Load()-before)/n, "PUTs/transaction")
	b.ReportMetric(float64(time.Since(began).Milliseconds())/n, "ms/transaction")
}
