package serve_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

func noise(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

var uncompressed = kgo.ProducerBatchCompression(kgo.NoCompression())

func healthy(t *testing.T, s *interop.Server) bool {
	resp, err := http.Get(regexp.MustCompile(`http://[\d.:]+`).FindString(s.Output()) + "/healthz")
	require.NoError(t, err)
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// takeRest fills a disk as another program does.
func takeRest(t *testing.T, path string) {
	f, err := os.Create(path)
	require.NoError(t, err)
	defer f.Close()
	_, err = io.Copy(f, rand.Reader)
	require.ErrorIs(t, err, syscall.ENOSPC)
}

// A producer fills a real disk, and another program takes the rest, also while the server is down. An
// operator sees the alert and lowers the retention. Reads and commits of another topic never fail.
func TestAServerGetsOutOfAFullDisk(t *testing.T) {
	t.Parallel()
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=48m"); err != nil {
		t.Skipf("a small file system cannot be mounted here (user %d): %v", os.Getuid(), err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	s := interop.StartServer(t, filepath.Join(disk, "data"), "--metrics", "127.0.0.1:0")
	c, ctx := at(t, s.Addr), limited(t)
	c.create("bulk", 1, "segment.bytes=2000000")
	c.create("orders", 1)
	c.produce("orders", 1, numbers(0, 100)...)
	open := connect(t, s.Addr, kgo.TransactionalID("open"), kgo.TransactionTimeout(5*time.Minute))
	require.NoError(t, open.BeginTransaction())
	require.NoError(t, open.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("100")}).FirstErr())
	require.True(t, healthy(t, s))

	// The producer repeats a refused record until it is accepted. Record i must get the offset i.
	const records = 600 // 60 MB
	var acknowledged atomic.Int64
	var load sync.WaitGroup
	defer load.Wait()
	producer := connect(t, s.Addr, uncompressed, kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))
	load.Go(func() {
		for i := range int64(records) {
			r := &kgo.Record{Topic: "bulk", Key: fmt.Append(nil, i), Value: noise(100_000)}
			if !assert.NoError(t, producer.ProduceSync(ctx, r).FirstErr()) || !assert.Equal(t, i, r.Offset) {
				return
			}
			acknowledged.Add(1)
		}
	})
	defer producer.Close()
	requireBulk := func(from int64) {
		for i, r := range c.consume("bulk", int(acknowledged.Load()-from)) {
			require.Equal(t, fmt.Sprint(from+int64(i)), string(r.Key))
			require.Equal(t, from+int64(i), r.Offset)
		}
	}
	// keepCommitting commits without retries, until the returned function is called.
	keepCommitting := func() (stop func()) {
		admin := kadm.NewClient(connect(t, s.Addr, kgo.RequestRetries(0)))
		running, cancel := context.WithCancel(ctx)
		var done sync.WaitGroup
		done.Go(func() {
			for n := int64(0); running.Err() == nil; n++ {
				var offsets kadm.Offsets
				offsets.AddOffset("orders", 0, n%100, -1)
				if !assert.NoError(t, admin.CommitAllOffsets(ctx, "steady", offsets)) {
					return
				}
				time.Sleep(2 * time.Millisecond) // the pace of the load
			}
		})
		stop = func() { cancel(); done.Wait() }
		t.Cleanup(stop)
		return stop
	}

	s.Await("the alert", func() bool { return !healthy(t, s) })
	takeRest(t, filepath.Join(disk, "a"))
	stop := keepCommitting() // the first commit creates __consumer_offsets
	require.NoError(t, open.EndTransaction(ctx, kgo.TryCommit))
	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	c.expect("orders", numbers(0, 101), committed, kgo.ConsumerGroup("first"))
	requireBulk(0)
	stop()
	stuck := acknowledged.Load()
	require.Less(t, stuck, int64(records))

	for i, end := range []func(){func() { s.Kill() }, func() { require.Zero(t, s.Process.Stop()) }} {
		end()
		takeRest(t, filepath.Join(disk, fmt.Sprint("b", i)))
		s.Start()
		c = at(t, s.Addr)
		require.False(t, healthy(t, s))
		c.expect("orders", numbers(0, 101), committed, kgo.ConsumerGroup(fmt.Sprint("after-restart-", i)))
		offsets, err := c.admin.FetchOffsets(ctx, "first")
		require.NoError(t, err)
		require.GreaterOrEqual(t, offsets["orders"][0].At, int64(101))
	}
	requireBulk(0)
	require.LessOrEqual(t, acknowledged.Load(), stuck+1, "produces do not use the reserve")

	stop = keepCommitting()
	altered, err := c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.bytes", Value: kadm.StringPtr("8000000")}}, "bulk")
	require.NoError(t, err)
	require.NoError(t, altered[0].Err)
	s.Await("the end of the alert", func() bool { return healthy(t, s) })
	load.Wait()
	stop()
	require.EqualValues(t, records, acknowledged.Load())
	require.Zero(t, s.Process.Stop()) // this applies the retention once more
	s.Start()
	c = at(t, s.Addr)
	starts, err := c.admin.ListStartOffsets(ctx, "bulk")
	require.NoError(t, err)
	require.LessOrEqual(t, starts["bulk"][0].Offset, int64(records-79), "retention keeps 8 MB")
	requireBulk(starts["bulk"][0].Offset)
	c.expect("orders", numbers(0, 101), committed)
	s.Stop()
}

// watchMemory samples the server's resident anonymous memory. The returned function gives the peak in MiB.
func watchMemory(t *testing.T, s *interop.Server) (peak func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	most, path, line := 0, fmt.Sprintf("/proc/%d/status", s.Pid()), regexp.MustCompile(`RssAnon:\s+(\d+) kB`)
	var done sync.WaitGroup
	done.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) { // the kernel keeps no peak of this figure
			status, _ := os.ReadFile(path)
			if m := line.FindSubmatch(status); m != nil {
				kB, _ := strconv.Atoi(string(m[1]))
				most = max(most, kB>>10)
			}
		}
	})
	began := time.Now()
	return func() int {
		cancel()
		done.Wait()
		t.Logf("peak of %d MiB, in %v", most, time.Since(began))
		require.Positive(t, most)
		return most
	}
}

func TestManyLargeProducesFitTheMemory(t *testing.T) {
	const producers = 200
	each := interop.Size(1, 10)
	s := interop.StartServer(t, "", "--memory", "128MiB")
	c, ctx, value := at(t, s.Addr), limited(t), noise(900_000)
	c.create("large", 8)
	var load sync.WaitGroup
	start := make(chan struct{})
	for i := range int32(producers) {
		client := connect(t, s.Addr, uncompressed)
		require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "large"}).FirstErr())
		load.Go(func() {
			<-start
			for range each {
				assert.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "large", Partition: i % 8, Value: value}).FirstErr())
			}
		})
	}
	peak := watchMemory(t, s)
	close(start)
	load.Wait()
	require.Less(t, peak(), 128*7/8)
	require.Equal(t, producers*(1+each), c.size("large"))
	require.NotContains(t, s.Output(), "queued.max.request.bytes", "no producer is cut off")
	s.Stop()
}

// The short form has fewer keys and less memory. In both forms the keys do not fit the cleaner's map.
func TestACompactionOfManyKeysFitsTheMemory(t *testing.T) {
	keys, memory := interop.Size(400_000, 3_000_000), interop.Size(48, 128)
	s := interop.StartServer(t, "", "--memory", fmt.Sprint(memory, "MiB"), "--set", "log.cleaner.backoff.ms=50", "--set", "log.initial.task.delay.ms=1")
	c, ctx := at(t, s.Addr), limited(t)
	c.create("keys", 1, "retention.ms=-1")
	producer := connect(t, s.Addr, uncompressed)
	for round := range 2 {
		for i := range keys {
			producer.Produce(ctx, &kgo.Record{Topic: "keys", Key: strconv.AppendInt(nil, int64(i), 10), Value: []byte{byte(round)}}, nil)
		}
	}
	require.NoError(t, producer.Flush(ctx))
	require.Equal(t, 2*keys, c.size("keys"))
	peak := watchMemory(t, s)
	_, err := c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
		{Name: "cleanup.policy", Value: kadm.StringPtr("compact")}, {Name: "min.cleanable.dirty.ratio", Value: kadm.StringPtr("0")},
	}, "keys")
	require.NoError(t, err)
	s.Await("the compaction", func() bool {
		return strings.Contains(readFile(t, filepath.Join(s.LogDir, "cleaner-offset-checkpoint")), fmt.Sprint("keys 0 ", 2*keys))
	})
	require.Less(t, peak(), memory*7/8)
	for i, r := range c.consume("keys", keys) {
		if r.Offset != int64(keys+i) || string(r.Key) != strconv.Itoa(i) {
			require.Failf(t, "a wrong record", "record %d has the offset %d and the key %s", i, r.Offset, r.Key)
		}
	}
	s.Stop()
}

// With SEGLOG_TESTS=long and TMPDIR on a disk, the log of this test has the times of each step.
func TestAWideTopicIsCreatedStoppedAndDeleted(t *testing.T) {
	partitions := interop.Size(100, 5000)
	timed := func(what string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %v", what, time.Since(began))
	}
	s := interop.StartServer(t, "")
	patient := func() cluster {
		c := at(t, s.Addr)
		c.admin = kadm.NewClient(connect(t, s.Addr, kgo.RequestTimeoutOverhead(3*time.Minute)))
		return c
	}
	c, ctx := patient(), t.Context()
	timed("create", func() { c.create("wide", int32(partitions)) })
	c.produce("wide", partitions, numbers(0, partitions)...)
	timed("stop", s.Stop)
	s.Start()
	c = patient()
	c.expect("wide", numbers(0, partitions), kgo.ConsumerGroup("g"))
	require.Equal(t, partitions, c.committed("g"))
	timed("delete", func() {
		_, err := c.admin.DeleteTopic(ctx, "wide")
		require.NoError(t, err)
	})
	s.Kill()
	s.Start()
	c = at(t, s.Addr)
	offsets, err := c.admin.FetchOffsets(ctx, "g")
	require.NoError(t, err)
	require.Empty(t, offsets)
	c.create("wide", 2)
	require.Zero(t, c.size("wide"))
	s.Stop()
}
