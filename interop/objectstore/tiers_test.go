package objectstore

import (
	"fmt"
	"io"
	"io/fs"
	"log"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/interop"
)

// The sizes of the tiered topic. Retention and segments are per partition.
var (
	tieredBytes    = int64(interop.Size(512, 20<<10)) << 20
	localRetention = int64(interop.Size(24, 256)) << 20
	segmentBytes   = int64(interop.Size(4, 32)) << 20
	cacheBytes     = int64(interop.Size(128, 256)) << 20
)

// largerThanItsDisk puts a topic through "logtool serve" that is many times its local retention,
// reads it back, and serves it again after the loss of the disk. It logs times, and asserts none.
func largerThanItsDisk(t *testing.T, store *interop.S3Server) {
	interop.Classpath(t) // so that a broken build fails before the long part
	s := &tieredServer{t: t, dir: filepath.Join(t.TempDir(), "data"), store: store.URL("tiers"), addr: "127.0.0.1:0"}
	s.start(store.Endpoint, "--sync", "never", "--remote-window", "10s", "--remote-interval", "500ms")
	s.awaitAddresses()
	peakDisk := watchDisk(t, s.dir)
	model, rng := newLedger(), rand.New(rand.NewPCG(1+level.Seed(), 2))

	began := time.Now()
	s.fill(model)
	t.Logf("produced and tiered %d records of %d MiB in %.0f s, with %d MiB of uploads",
		model.records, model.bytes>>20, time.Since(began).Seconds(), s.metric("seglog_remote_uploaded_bytes_total")>>20)
	offloaded := s.metric("seglog_log_offloaded_size_bytes")
	require.Greater(t, offloaded, tieredBytes-tieredPartitions*(localRetention+segmentBytes))

	// Each client reads every partition. The short form uses one isolation level for each.
	var byFranz, byJava []query
	for p := range int32(tieredPartitions) {
		for turn := range int32(interop.Size(1, 2)) {
			byFranz = append(byFranz, model.whole(isolations[(p+turn)%2], p))
			byJava = append(byJava, model.whole(isolations[(p+turn+1)%2], p))
		}
	}
	began = time.Now()
	model.check(t, s.addr, model.samples(rng, interop.Size(20, 200)), model.samples(rng, interop.Size(20, 200)))
	model.check(t, s.addr, byFranz, byJava)
	downloaded := s.metric("seglog_remote_read_bytes_total")
	t.Logf("read it back in %.0f s: %d MiB downloaded in %d requests; the server's peak memory is %d MiB",
		time.Since(began).Seconds(), downloaded>>20, s.metric("seglog_remote_read_requests_total"), s.peakMemory()>>20)
	assert.GreaterOrEqual(t, downloaded, offloaded)
	peak := peakDisk()
	t.Logf("the directory had at most %d MiB, with %d MiB of local retention and %d MiB of cache", peak>>20, tieredPartitions*localRetention>>20, cacheBytes>>20)
	assert.Less(t, peak, 2*tieredPartitions*localRetention+cacheBytes)

	// A restore reads each shipment since the last snapshot. There are up to 100 of them at one shipment a
	// second, and up to 1,000 with "--sync remote".
	link := newSlowLink(t, store.Endpoint, 20*time.Millisecond)
	for _, shipments := range []int{100, 100, 100, 100, 100, 900}[:interop.Size(1, 6)] {
		s.shipOneByOne(store, model, shipments)
		s.Kill()
		require.NoError(t, os.RemoveAll(s.dir))
		link.requests.Store(0)
		link.downloaded.Store(0)
		began = time.Now()
		s.start(link.Endpoint, "--restore")
		s.awaitFirstRecord()
		took, requests, bytes := time.Since(began), link.requests.Load(), link.downloaded.Load()
		s.awaitAddresses()
		t.Logf("on an empty disk, %d shipments after a snapshot, the first fetch had remote records after %.2f s, %d requests and %d MiB; the server's peak memory is %d MiB",
			shipments, took.Seconds(), requests, bytes>>20, s.peakMemory()>>20)
		assert.Less(t, bytes, tieredPartitions*localRetention)
	}

	model.produce(t, s.client(), 0, 1<<20)
	tail := model.whole("read_committed", 0)
	tail.first = tail.last - localRetention/4096
	model.check(t, s.addr, append(model.samples(rng, 4), tail), nil)

	// Each client outlasts an outage in a read and in a look-up by time. The cache has none of these records.
	for p, entries := range model.entries {
		e := entries[len(entries)/2]
		queries := []query{{"read_uncommitted", int32(p), e.offset, e.offset}}
		if p >= 2 {
			queries[0] = query{"time", int32(p), model.timestamp(e.id), 0}
		}
		s.duringOutage(link, func() {
			if p%2 == 0 {
				model.check(t, s.addr, queries, nil)
			} else {
				model.check(t, s.addr, nil, queries)
			}
		})
	}
	require.Zero(t, s.Stop())
}

// shipOneByOne makes the server write a snapshot, and then the given number of shipments.
func (s *tieredServer) shipOneByOne(store *interop.S3Server, model *ledger, shipments int) {
	assert.Zero(s.t, s.Stop())
	s.start(store.Endpoint, "--remote-window", "10s", "--remote-interval", "100ms")
	s.awaitAddresses()
	time.Sleep(2 * time.Second) // with this window, a snapshot follows the claim after half a second
	assert.Zero(s.t, s.Stop())
	s.start(store.Endpoint, "--sync", "remote")
	s.awaitAddresses()
	producer := s.client(kgo.ProducerLinger(0))
	for range shipments {
		model.produce(s.t, producer, 0, 1)
	}
}

// duringOutage makes the store refuse reads until the function `read` has been given two storage errors.
func (s *tieredServer) duringOutage(link *slowLink, read func()) {
	errors := func() int64 { return max(0, s.tryMetric(`seglog_errors_total{code="56"}`)) }
	enough := errors() + 2
	link.refuse.Store(true)
	go func() {
		for s.t.Context().Err() == nil && errors() < enough {
			time.Sleep(20 * time.Millisecond) // polls
		}
		link.refuse.Store(false)
	}()
	read()
	require.GreaterOrEqual(s.t, errors(), enough)
}

// tieredServer is a process of "logtool serve" whose address stays after its first start.
type tieredServer struct {
	*interop.Process
	t                         *testing.T
	dir, store, addr, metrics string
}

func (s *tieredServer) start(endpoint s3test.Endpoint, flags ...string) {
	cmd := exec.Command(interop.LogtoolPath(s.t), append([]string{
		"serve", s.dir, "--listen", s.addr, "--metrics", "127.0.0.1:0", "--remote", s.store,
		"--set", fmt.Sprint("remote.log.index.file.cache.total.size.bytes=", cacheBytes),
	}, flags...)...)
	cmd.Env = endpoint.Environ()
	s.Process = interop.StartProcess(s.t, cmd)
}

func (s *tieredServer) awaitAddresses() {
	lines := regexp.MustCompile(`(?s)serving \S+ on (\S+)\n.*metrics on (\S+)\n`)
	s.Await("the server starts", func() bool { return lines.MatchString(s.Output()) })
	found := lines.FindStringSubmatch(s.Output())
	s.addr, s.metrics = found[1], found[2]
}

func (s *tieredServer) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(256<<10), kgo.TransactionTimeout(10*time.Minute))...)
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	return client
}

// fill produces tieredBytes, and waits until the store has all of it. A long transaction spans more
// than two segments of each partition, between short transactions and plain records.
func (s *tieredServer) fill(model *ledger) {
	t, plain, short, long := s.t, s.client(), s.client(kgo.TransactionalID("short")), s.client(kgo.TransactionalID("long"))
	settings := map[string]*string{}
	for key, value := range map[string]any{
		"remote.storage.enable": true, "local.retention.bytes": localRetention, "segment.bytes": segmentBytes, "message.timestamp.after.max.ms": 1 << 40,
	} {
		settings[key] = kadm.StringPtr(fmt.Sprint(value))
	}
	_, err := kadm.NewClient(plain).CreateTopic(t.Context(), tieredPartitions, 1, settings, tieredTopic)
	require.NoError(t, err)

	transactions := 0
	transact := func(producer *kgo.Client, abort bool, body func(transaction int)) {
		transactions++
		id := transactions
		require.NoError(t, producer.BeginTransaction())
		body(id)
		require.NoError(t, producer.EndTransaction(t.Context(), kgo.TransactionEndTry(!abort)))
		model.aborted[id] = abort
	}
	// As with Kafka, nothing slows a producer down that is faster than the store.
	awaitStore := func(segments int64) {
		s.Await("the segments are tiered", func() bool {
			return s.metric("seglog_log_remote_copy_lag_bytes") <= segments*tieredPartitions*segmentBytes
		})
	}
	for round := 0; model.bytes < tieredBytes; round++ {
		transact(long, round%3 == 1, func(id int) {
			for turn := range 3 {
				model.produce(t, long, id, segmentBytes/2)
				transact(short, (round+turn)%4 == 0, func(id int) { model.produce(t, short, id, segmentBytes/2) })
				model.produce(t, plain, 0, 2*segmentBytes)
			}
		})
		awaitStore(4)
	}
	model.produce(t, plain, 0, 1<<20)
	awaitStore(1)
	s.Await("local retention is applied, and the store has all records", func() bool {
		local := s.metric(`seglog_log_size_bytes{partition="\d+",topic="` + tieredTopic + `"}`)
		return local <= tieredPartitions*(localRetention+segmentBytes) && s.metric("seglog_remote_lag_seconds") == 0
	})
}

// tryMetric returns the sum of the series that match a pattern, rounded up, or -1 after an error.
func (s *tieredServer) tryMetric(pattern string) int64 {
	resp, err := http.Get(s.metrics)
	if err != nil {
		return -1
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	series := regexp.MustCompile(`(?m)^`+pattern+`(?:\{.*\})? (\S+)$`).FindAllSubmatch(page, -1)
	if err != nil || len(series) == 0 {
		return -1
	}
	var sum float64
	for _, m := range series {
		value, _ := strconv.ParseFloat(string(m[1]), 64)
		sum += value
	}
	return int64(math.Ceil(sum))
}

func (s *tieredServer) metric(pattern string) int64 {
	n := s.tryMetric(pattern)
	require.GreaterOrEqual(s.t, n, int64(0), pattern)
	return n
}

// peakMemory returns the largest resident size of the server so far, or 0 without Linux's /proc.
func (s *tieredServer) peakMemory() (bytes int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.Pid()))
	if m := regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status); m != nil {
		bytes, _ = strconv.ParseInt(string(m[1]), 10, 64)
	}
	return bytes << 10
}

// awaitFirstRecord fetches offset 0 until the answer has records.
func (s *tieredServer) awaitFirstRecord() {
	req, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	req.MaxWaitMillis, req.MinBytes, req.SessionEpoch = 500, 1, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: tieredTopic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	broker := s.client(kgo.MaxVersions(kversion.V2_8_0())).SeedBrokers()[0] // which names topics
	s.Await("a fetch has records", func() bool {
		resp, err := req.RequestWith(s.t.Context(), broker)
		if err != nil { // the server does not listen yet
			return false
		}
		require.Zero(s.t, resp.Topics[0].Partitions[0].ErrorCode)
		return len(resp.Topics[0].Partitions[0].RecordBatches) > 0
	})
}

// watchDisk samples the size of all files in dir, until peak is called.
func watchDisk(t *testing.T, dir string) (peak func() int64) {
	stop, result := make(chan struct{}), make(chan int64, 1)
	go func() {
		for most, tick := int64(0), time.Tick(200*time.Millisecond); ; {
			var size int64
			_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // files come and go
				if err == nil {
					if info, err := e.Info(); err == nil {
						size += info.Size()
					}
				}
				return nil
			})
			most = max(most, size)
			select {
			case <-tick:
			case <-t.Context().Done():
				return
			case <-stop:
				result <- most
				return
			}
		}
	}()
	return func() int64 {
		close(stop)
		return <-result
	}
}

// slowLink is a proxy that delays and counts the requests to a store.
type slowLink struct {
	s3test.Endpoint
	requests, downloaded atomic.Int64
	refuse               atomic.Bool // reads of remote segments fail
}

func newSlowLink(t *testing.T, to s3test.Endpoint, delay time.Duration) *slowLink {
	target, err := url.Parse(string(to))
	require.NoError(t, err)
	link, proxy := new(slowLink), httputil.NewSingleHostReverseProxy(target) // it keeps the signed Host header
	proxy.Transport, proxy.ErrorLog = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}, log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		link.downloaded.Add(max(0, r.ContentLength))
		return nil
	}
	link.Endpoint = s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		link.requests.Add(1)
		time.Sleep(delay) // the simulated network
		if link.refuse.Load() && r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/segments/") {
			s3test.Fail(w, http.StatusForbidden, "AccessDenied") // the server would retry a 503 for 10 seconds
			return
		}
		proxy.ServeHTTP(w, r)
	})
	return link
}
