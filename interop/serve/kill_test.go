package serve_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
)

const killTopic, killGroup, killPartitions, killProducers = "ledger", "readers", 3, 2

// impatient clients retry at once and for ever.
var impatient = []kgo.Opt{
	kgo.RetryBackoffFn(func(int) time.Duration { return 5 * time.Millisecond }),
	kgo.RequestRetries(math.MaxInt32), kgo.RetryTimeout(time.Hour), kgo.AlwaysRetryEOF(),
}

// TestKills sends SIGKILL 200 times under idempotent producers and a committing group.
func TestKills(t *testing.T) {
	t.Parallel()
	kills(t, 200)
}

func TestKillsWithAJournal(t *testing.T) {
	t.Parallel()
	kills(t, interop.Size(10, 200), "--journal")
}

func kills(t *testing.T, times int, flags ...string) {
	s := interop.StartServer(t, "", flags...)
	at(t, s.Addr).create(killTopic, killPartitions, "segment.bytes=200000")
	w := &workload{t: t, acked: map[string]int64{}}
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for id := range killProducers {
		client := connect(t, s.Addr, append(impatient, kgo.MaxBufferedRecords(30), kgo.ProducerLinger(0))...)
		workers.Go(func() { w.produce(ctx, client, id) })
	}
	reader := connect(t, s.Addr, append(impatient, kgo.ConsumerGroup(killGroup), kgo.ConsumeTopics(killTopic), kgo.DisableAutoCommit())...)
	workers.Go(func() { w.consume(ctx, reader) })

	for range times {
		acks, commits := w.acks.Load(), w.commits.Load()
		s.Await("new acks and commits", func() bool { return w.acks.Load() > acks && w.commits.Load() > commits })
		time.Sleep(rand.N(5 * time.Millisecond)) // varies the moment of the kill
		s.Kill()
		if slices.Contains(flags, "--journal") {
			require.DirExists(t, filepath.Join(s.LogDir, "seglog.journal.run_logtool_replay"))
		}
		w.checkCommits(s.LogDir)
		s.Start()
	}
	stop()
	workers.Wait()
	reader.Close()
	w.checkRecords(at(t, s.Addr))
	s.Stop()
	mustRun(t, exec.Command(interop.LogtoolPath(t), "verify", s.LogDir))
	t.Logf("%d records and %d commits were acknowledged", w.acks.Load(), w.commits.Load())
}

type workload struct {
	t             *testing.T
	acks, commits atomic.Int64
	committed     [killPartitions]atomic.Int64

	mu    sync.Mutex
	acked map[string]int64 // offsets by value
}

func (w *workload) produce(ctx context.Context, client *kgo.Client, id int) {
	sending, giveUp := context.WithCancel(context.Background())
	defer giveUp()
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Minute, giveUp) })
	for i := 0; ctx.Err() == nil; i++ {
		r := &kgo.Record{Topic: killTopic, Partition: int32(i % killPartitions), Value: fmt.Appendf(nil, "%d %d", id, i/killPartitions)}
		client.Produce(sending, r, func(r *kgo.Record, err error) {
			assert.NoError(w.t, err)
			w.mu.Lock()
			defer w.mu.Unlock()
			w.acked[fmt.Sprintf("%d %s", r.Partition, r.Value)] = r.Offset
			w.acks.Add(1)
		})
	}
	assert.NoError(w.t, client.Flush(sending))
}

func (w *workload) consume(ctx context.Context, client *kgo.Client) {
	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		if len(records) == 0 || client.CommitRecords(ctx, records...) != nil {
			continue
		}
		for _, r := range records {
			w.committed[r.Partition].Store(r.Offset + 1)
		}
		w.commits.Add(1)
	}
}

// checkCommits reads the files while the server is down. After its start, a new commit
// could hide a lost one.
func (w *workload) checkCommits(path string) {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{ReadOnly: true})
	require.NoError(w.t, err)
	defer dir.Close()
	store, err := offsetslog.OpenReadOnly(dir, 50, offsetslog.Options{})
	require.NoError(w.t, err)
	defer store.Close()
	stored, err := store.Fetch(w.t.Context(), offsetslog.FetchRequest{Group: killGroup})
	require.NoError(w.t, err)
	var offsets [killPartitions]int64
	for _, f := range stored {
		offsets[f.Partition] = f.Offset
	}
	for n, offset := range offsets {
		require.GreaterOrEqual(w.t, offset, w.committed[n].Load(), "the commit of partition %d went back", n)
	}
}

// checkRecords wants each record once, in its producer's order, at its acknowledged offset.
func (w *workload) checkRecords(c cluster) {
	require.Equal(w.t, len(w.acked), c.size(killTopic))
	var next [killPartitions][killProducers]int
	for _, r := range c.consume(killTopic, len(w.acked)) {
		id := int(r.Value[0] - '0')
		require.Equal(w.t, fmt.Sprint(id, next[r.Partition][id]), string(r.Value))
		require.Equal(w.t, w.acked[fmt.Sprintf("%d %s", r.Partition, r.Value)], r.Offset)
		next[r.Partition][id]++
	}
}
