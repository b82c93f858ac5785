package operate_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/operate"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/server"
)

func open(t *testing.T, path string, fsys seglog.FS, logs slog.Handler) *embedded.Node {
	node, err := embedded.Open(path, func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Logger, o.Dir.AutoJournal = fsys, slog.New(logs), false
		o.Dir.Log.SegmentIndexBytes, o.Dir.Log.AheadBytes, o.Groups.Partitions, o.Transactions.Partitions = 4096, -1, 1, 1
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, node.Close()) })
	return node
}

func scrape(op *operate.Operator) string {
	registry, page := prometheus.NewRegistry(), httptest.NewRecorder()
	registry.MustRegister(op.Collector())
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
	return page.Body.String()
}

func probe(op *operate.Operator) string {
	page := httptest.NewRecorder()
	op.HealthHandler().ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
	return fmt.Sprint(page.Code, " ", page.Body)
}

// hangingDisk blocks one kind of call on .log files while its lock is held.
type hangingDisk struct {
	seglog.FS
	call string
	gate sync.RWMutex
}

type hangingFile struct {
	seglog.File
	disk *hangingDisk
}

func (d *hangingDisk) OpenFile(name string, flag int, perm fs.FileMode) (seglog.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return hangingFile{f, d}, nil
}

func (d *hangingDisk) pass(call string) {
	if call == d.call {
		d.gate.RLock()
		defer d.gate.RUnlock()
	}
}

func (f hangingFile) Sync() error {
	f.disk.pass("sync")
	return f.File.Sync()
}

func (f hangingFile) WriteAt(b []byte, at int64) (int, error) {
	f.disk.pass("write")
	return f.File.WriteAt(b, at)
}

type errorLines struct {
	slog.Handler
	lines chan string
}

func (h errorLines) Enabled(context.Context, slog.Level) bool { return true }
func (h errorLines) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h errorLines) Handle(_ context.Context, r slog.Record) error {
	if r.Level == slog.LevelError {
		h.lines <- r.Message
	}
	return nil
}

func TestHealthReportsADiskThatHangs(t *testing.T) {
	for _, call := range []string{"sync", "write"} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			disk, logged := &hangingDisk{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), call: call}, make(chan string, 100)
			watch := vfs.Watched(disk)
			watch.HungAfter = time.Second
			node := open(t, "data", watch, errorLines{slog.DiscardHandler, logged})
			op, log := operate.New(node, nil), try(node.Dir().EnsurePartition("orders", 0))
			require.Equal(t, "200 ok\n", probe(op))

			disk.gate.Lock()
			appended := make(chan error)
			go func() {
				_, err := log.Append([]seglog.Record{{}}, nil)
				appended <- err
			}()
			assert.Contains(t, <-logged, "the disk hangs")
			assert.Regexp(t, `^503 the disk hangs: a sync or a write has not returned for \d+s\n$`, probe(op))
			assert.Equal(t, "hung_disk", op.Health().Problems[0].Cause)
			assert.Regexp(t, `(?s)seglog_disk_oldest_call_seconds [1-9].*seglog_unhealthy{cause="hung_disk"} 1`, scrape(op))

			disk.gate.Unlock()
			require.NoError(t, <-appended)
			require.True(t, op.Health().OK())
			require.NoError(t, op.Close())
			require.Contains(t, probe(op), "503")
		})
	}
}

func TestQueuesAndJobsAreCountedAndDeadLettersSentBackOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, node := t.Context(), open(t, "data", logtest.NewDisk(logtest.DiskOptions{}).FS(), slog.DiscardHandler)
		op, q := operate.New(node, nil), consumer.Queue{Topic: "mails.eu", Group: "sender", Delays: []time.Duration{time.Minute}}
		for _, topic := range []string{"mails", "mails.eu", "gone"} {
			try(node.Dir().EnsurePartition(topic, 0))
		}
		var mu sync.Mutex
		var works atomic.Bool
		var done []string
		run := func(d time.Duration) {
			limited, cancel := context.WithTimeout(ctx, d)
			defer cancel()
			require.NoError(t, q.Run(limited, node.Dir(), node.Groups(), func(_ context.Context, j consumer.Job) error {
				if !works.Load() {
					return errors.New("no")
				}
				mu.Lock()
				defer mu.Unlock()
				done = append(done, fmt.Sprintf("%s %s %d", j.Value, j.Topic, j.Attempt))
				return nil
			}))
		}
		expect := func(depth, dead int) {
			t.Helper()
			page := scrape(op)
			require.Contains(t, page, fmt.Sprintf("seglog_queue_depth{group=\"sender\",topic=\"mails.eu\"} %d\n", depth))
			require.Contains(t, page, fmt.Sprintf("seglog_queue_dead_letters{group=\"sender\",topic=\"mails.eu\"} %d\n", dead))
		}
		run(time.Second)
		for i, id := range []string{"a", "b", "c"} { // each comes with a marker
			require.NoError(t, node.Schedule().Put(ctx, schedule.Job{ID: id, At: time.Now().Add(time.Duration(i) * time.Second), Topic: q.Topic, Value: []byte(id)}))
		}
		require.NoError(t, node.Schedule().Put(ctx,
			schedule.Job{ID: "late", At: time.Now().Add(time.Second), Topic: "gone"}, schedule.Job{ID: "later", At: time.Now().Add(time.Hour), Topic: "mails"}))
		require.NoError(t, node.Dir().DeletePartition("gone", 0))
		time.Sleep(10 * time.Second)
		expect(3, 0)
		require.Contains(t, scrape(op), "seglog_jobs_overdue 1\n")
		require.Contains(t, scrape(op), "seglog_jobs_waiting 2\n")
		require.Regexp(t, `seglog_sync_duration_seconds_count [1-9]`, scrape(op))

		run(time.Second)
		expect(3, 0)
		require.Contains(t, scrape(op), `seglog_group_lag{group="sender",topic="mails.eu"}`)
		run(2 * time.Minute)
		expect(0, 3)
		require.EqualValues(t, 3, try(q.SendBack(ctx, node.Transactions())))
		require.Zero(t, try(q.SendBack(ctx, node.Transactions())))
		expect(3, 0)
		run(2 * time.Minute)
		expect(0, 3)

		require.NoError(t, node.Dir().DeletePartition(q.Topic, 0))
		again := try(node.Dir().EnsurePartition(q.Topic, 0))
		try(again.Append([]seglog.Record{{Key: []byte("another")}}, nil))
		try(again.Erase(ctx, &seglog.EraseOptions{Keys: [][]byte{[]byte("another")}}))
		tx := try(try(node.Transactions().Init(ctx, "slow", 0)).Begin(ctx))
		try(tx.Append(ctx, q.Topic, 0, seglog.Record{}, seglog.Record{}))
		expect(2, 3)
		require.NoError(t, tx.Abort(ctx))

		works.Store(true)
		time.AfterFunc(time.Second, func() { assert.EqualValues(t, 3, try(q.SendBack(ctx, node.Transactions()))) })
		run(2 * time.Second)
		require.Equal(t, []string{"a mails.eu 1", "b mails.eu 1", "c mails.eu 1"}, done)
		expect(0, 0)
	})
}

func TestClientsShareTheGroupsOfANode(t *testing.T) {
	ctx, node := t.Context(), open(t, t.TempDir(), nil, slog.DiscardHandler)
	log := try(node.Dir().EnsurePartition("orders", 0))
	for round, protocol := range []kgo.Opt{kgo.Balancers(kgo.RangeBalancer()), kgo.ServerSideBalancer()} {
		try(log.Append([]seglog.Record{{Value: []byte("before")}}, nil))
		srv := try(server.NewOn(node, server.Options{}))
		_, err := server.NewOn(node, server.Options{})
		require.ErrorIs(t, err, seglog.ErrLocked)
		op, listener := operate.New(node, srv), try(net.Listen("tcp", "127.0.0.1:0"))
		go srv.Serve(listener)

		client := try(kgo.NewClient(protocol, kgo.SeedBrokers(listener.Addr().String()), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders")))
		records := client.PollRecords(ctx, 1).Records()
		require.EqualValues(t, 2*round, records[0].Offset, "it continues at the program's commit")
		require.NoError(t, client.CommitRecords(ctx, records...))
		require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("from a client")}).FirstErr())
		client.Close()
		require.Contains(t, scrape(op), `seglog_requests_total{kind="Produce"} 1`)
		require.NoError(t, errors.Join(op.Close(), srv.Shutdown(ctx)))

		c := try(node.NewConsumer("billing"))
		require.NoError(t, c.Assign(ctx, offsetslog.TopicPartition{Topic: "orders"}))
		batches := try(c.Poll(ctx))
		require.Equal(t, "from a client", string(batches[0].Records[0].Value))
		require.NoError(t, c.Close())
		at := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "orders"}, Offset: log.Offsets().End, LeaderEpoch: -1}
		require.NoError(t, node.Groups().Commit(ctx, offsetslog.CommitRequest{Group: "billing", Offsets: []offsetslog.Commit{at}}))
	}
}
