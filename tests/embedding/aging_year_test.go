package embedding_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
)

// The tests in aging_*_test.go check that idle programs write nothing, and that costs do not grow with age. Most of them
// run on the fake clock of testing/synctest.

const day = 24 * time.Hour

// countingStore uses a new client for each request, because a client's list of requests would grow the heap.
type countingStore struct {
	*simstore.Store
	gets, puts, others atomic.Int64
}

func newStore() *countingStore {
	s := &countingStore{Store: simstore.New()}
	s.Latency = 20 * time.Millisecond
	return s
}

func (s *countingStore) String() string { return s.Client().String() }

func (s *countingStore) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	s.puts.Add(1)
	return s.Client().Create(ctx, key, body, size)
}

func (s *countingStore) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	s.gets.Add(1)
	return s.Client().Read(ctx, key, position, length)
}

func (s *countingStore) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	s.others.Add(1)
	return s.Client().List(ctx, prefix, after)
}

func (s *countingStore) Delete(ctx context.Context, keys ...string) error {
	s.others.Add(1)
	return s.Client().Delete(ctx, keys...)
}

func (s *countingStore) has(text string) bool {
	for _, data := range s.Objects() {
		if bytes.Contains(data, []byte(text)) {
			return true
		}
	}
	return false
}

func files(t *testing.T, dir string) (paths []string) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func onDisk(t *testing.T, dir, text string) bool {
	for _, path := range files(t, dir) {
		if bytes.Contains(testkit.ReadFile(t, path), []byte(text)) {
			return true
		}
	}
	return false
}

func memory() (m runtime.MemStats) {
	runtime.GC()
	runtime.GC() // the second one empties the pools
	runtime.ReadMemStats(&m)
	return m
}

// put appends a record with the current time. An empty value deletes the key.
func put(t *testing.T, l *seglog.Log, key, value string) {
	r := seglog.Record{Key: []byte(key)}
	if value != "" {
		r.Value = []byte(value)
	}
	testkit.AppendEach(t, l, r)
}

func ensure(t *testing.T, d *seglog.Dir, topic string) *seglog.Log {
	l, err := d.EnsurePartition(topic, 0)
	require.NoError(t, err)
	return l
}

func consume(t *testing.T, c *consumer.Consumer, duration time.Duration) (records int) {
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	for _, err := range c.Records(ctx) {
		if err != nil {
			require.ErrorIs(t, err, context.DeadlineExceeded)
			break
		}
		records++
	}
	return records
}

func logOptions() seglog.Options {
	o := seglog.AppOptions()
	o.SegmentBytes = 32 << 10
	o.SegmentIndexBytes = 1024
	return o
}

func dirOptions() seglog.DirOptions {
	o := seglog.AppDirOptions()
	o.Log = logOptions()
	o.AutoJournal = false
	o.Cleaner.MapBytes = 64 << 10
	return o
}

// program has a constant amount of live data: two weeks of events, a few keys, and temporary topics.
type program struct {
	*testing.T
	path     string
	store    *countingStore
	resident bool // it stays open

	node   *embedded.Node
	reader *consumer.Consumer
}

func (p *program) open() {
	events, users := logOptions(), logOptions()
	events.RetentionTime = 14 * day
	events.SegmentAge = day
	events.Tiered = true
	events.LocalRetentionTime = 3 * day
	users.CleanupPolicy = seglog.CleanupCompact
	var err error
	p.node, err = embedded.Open(p.path, func(o *embedded.Options) {
		o.Dir = dirOptions()
		o.Dir.Topics = map[string]seglog.Options{"events": events, "users": users}
		o.Dir.Remote.Store = p.store
		if p.resident { // a year of the default timers would take minutes
			o.Dir.ManualMaintenance = true
			o.Dir.Remote.Interval = 6 * time.Hour
			o.Groups.RetentionCheckInterval = day
			o.Transactions.CheckInterval = day
		}
	})
	require.NoError(p, err)
	ensure(p.T, p.node.Dir(), "events")
	p.reader, err = p.node.NewConsumer("billing")
	require.NoError(p, err)
	require.NoError(p, p.reader.Assign(p.Context(), offsetslog.TopicPartition{Topic: "events"}))
}

func (p *program) runDay(n int) {
	if n == 0 || !p.resident {
		p.open()
	}
	d := p.node.Dir()
	put(p.T, ensure(p.T, d, "events"), "key", fmt.Sprintf("event %03d %1000s", n, ""))
	switch n % 30 {
	case 0:
		put(p.T, ensure(p.T, d, "users"), fmt.Sprint(n), fmt.Sprintf("user %03d", n))
	case 1:
		put(p.T, ensure(p.T, d, "users"), fmt.Sprint(n-1), "")
	}
	for i := range 3 {
		topic := fmt.Sprintf("job.%03d.%d", n, i)
		ensure(p.T, d, topic)
		require.NoError(p, d.DeletePartition(topic, 0))
	}
	if p.resident {
		require.Equal(p, 1, consume(p.T, p.reader, 16*time.Second))
		require.NoError(p, d.Maintain(p.Context()))
	} else {
		require.Equal(p, 1, consume(p.T, p.reader, time.Millisecond))
		require.NoError(p, p.node.Close())
	}
	time.Sleep(day)
	synctest.Wait()
}

// costs has a month's requests, its largest sizes, and the heap at its end.
type costs struct{ files, bytes, objects, requests, heap int64 }

func (p *program) runMonth(month int) (c costs) {
	for n := range 30 {
		p.runDay(30*month + n)
		paths := files(p.T, p.path)
		var size int64
		for _, path := range paths {
			if filepath.Base(path) == "seglog.manifest" { // it is rewritten after some hundred edits
				require.Less(p, testkit.FileSize(p, path), int64(32<<10))
			} else if filepath.Base(path) == "seglog.deleted-logs" { // it reaches its limit of 4,096 lines after years
				require.Less(p, testkit.FileSize(p, path), int64(140<<10))
			} else {
				size += testkit.FileSize(p, path)
			}
		}
		c.files = max(c.files, int64(len(paths)))
		c.bytes = max(c.bytes, size)
		c.objects = max(c.objects, int64(len(p.store.Objects())))
	}
	c.requests = p.store.gets.Swap(0) + p.store.puts.Swap(0) + p.store.others.Swap(0)
	c.heap = int64(memory().HeapAlloc)
	for _, data := range p.store.Objects() {
		c.heap -= int64(cap(data))
	}
	return c
}

func TestTheLastMonthOfAYearCostsAsMuchAsTheSecond(t *testing.T) {
	effort.Slow(t)
	for _, kind := range []string{"short-lived", "resident"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &program{T: t, path: t.TempDir(), store: newStore(), resident: kind == "resident"}
				defer func() { require.NoError(t, p.node.Close()) }()
				var months [12]costs
				for i := range months {
					months[i] = p.runMonth(i)
				}
				second, last := months[1], months[11]
				t.Logf("second month: %+v, last month: %+v", second, last)
				assert.LessOrEqual(t, last.files, second.files*5/4, "files")
				assert.LessOrEqual(t, last.bytes, second.bytes*5/4, "bytes")
				assert.LessOrEqual(t, last.objects, second.objects*5/4, "objects")
				assert.LessOrEqual(t, last.requests, second.requests*5/4, "requests")
				assert.LessOrEqual(t, last.heap, second.heap+(256<<10), "heap")
				for _, deleted := range []string{"event 330", "user 330"} {
					assert.False(t, onDisk(t, p.path, deleted), "%s is on the disk", deleted)
					assert.False(t, p.store.has(deleted), "%s is in the store", deleted)
				}
				assert.False(t, onDisk(t, p.path, "event 350"), "not offloaded")
				assert.True(t, p.store.has("event 350"))
				_, err := seglog.VerifyBackup(t.Context(), p.store, seglog.VerifyBackupOptions{})
				require.NoError(t, err)
			})
		})
	}
}
