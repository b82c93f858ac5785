package server_test

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

func onDisk(fsys vfs.FS) seglog.DirOptions {
	return seglog.DirOptions{FS: fsys, ManualMaintenance: true, Log: seglog.Options{SegmentIndexBytes: 1 << 10, AheadBytes: -1}}
}

func startOn(t *testing.T, fsys vfs.FS, policy seglog.SyncPolicy) (*servertest.Broker, *client) {
	return start(t, servertest.WithDir("/data"), servertest.WithOptions(func(o *server.Options, d *seglog.DirOptions) {
		o.Sync, *d = policy, onDisk(fsys)
	}))
}

// shortestAfterPowerLoss is the fewest records that a power loss now would leave.
func shortestAfterPowerLoss(t *testing.T, disk *logtest.Disk) int64 {
	shortest := int64(math.MaxInt64)
	for state := range disk.States(20, 1) {
		dir, err := seglog.OpenDir("/data", onDisk(state.FS()))
		require.NoError(t, err)
		shortest = min(shortest, logOf(t, dir).Offsets().End)
		require.NoError(t, dir.Close())
	}
	return shortest
}

func TestWhatAPowerLossLeaves(t *testing.T) {
	for policy, want := range map[seglog.SyncPolicy][]int{seglog.SyncAlways: {1, 2}, seglog.SyncNever: {0, 0}} {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		_, c := startOn(t, disk.FS(), policy)
		req := produceRequest("t", 1, batch("a"))
		req.Topics = append(req.Topics, produceRequest("t", 0, batch("a")).Topics...)
		ask(c, req)
		is(t, want[0], shortestAfterPowerLoss(t, disk))
		req.Acks = 1
		ask(c, req)
		is(t, 0, c.commit(2))
		is(t, want[1], shortestAfterPowerLoss(t, disk))
	}
}

// gatedFS lets a test hold back, count and fail the syncs of segments.
type gatedFS struct {
	vfs.FS
	gate   sync.RWMutex
	syncs  atomic.Int64
	broken atomic.Bool
}

type gatedFile struct {
	vfs.File
	fsys *gatedFS
}

func (g *gatedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := g.FS.OpenFile(name, flag, perm)
	if err == nil && strings.HasSuffix(name, ".log") {
		f = gatedFile{f, g}
	}
	return f, err
}

func (f gatedFile) Sync() error {
	f.fsys.gate.RLock()
	defer f.fsys.gate.RUnlock()
	if f.fsys.syncs.Add(1); f.fsys.broken.Load() {
		return errors.New("the disk is broken")
	}
	return f.File.Sync()
}

func TestConnectionsShareASync(t *testing.T) {
	fsys := &gatedFS{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}
	b, c := startOn(t, fsys, seglog.SyncAlways)
	req, log := produceRequest("t", 0, batch("a")), logOf(t, b.Dir())
	ask(c, req)
	fsys.gate.Lock()
	before := fsys.syncs.Load()
	var clients []*client
	for range 8 {
		c := dial(t, b.Addr())
		for range 5 {
			c.send(req)
		}
		c.send(fetchRequest(0)) // its response must not overtake
		clients = append(clients, c)
	}
	eventually(t, func() bool { return log.Offsets().End == 41 })
	fsys.gate.Unlock()
	for _, c := range clients {
		for range 5 {
			is(t, 0, receive[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0].ErrorCode)
		}
	}
	require.Contains(t, []int64{1, 2}, fsys.syncs.Load()-before)

	fsys.broken.Store(true)
	is(t, 56, c.produce("t", 0, batch("a")).ErrorCode)
	fsys.broken.Store(false)
	is(t, 0, c.produce("t", 1, batch("a")).ErrorCode)
	is(t, 0, c.deleteTopic("t"))
}

func TestATopicIsWholeOrGoneAfterACrash(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	b, c := startOn(t, disk.FS(), seglog.SyncAlways)
	var mu sync.Mutex
	var states []*logtest.Disk
	disk.OnCrash(2, 1, new(logtest.Model), func(crash logtest.Crash) {
		mu.Lock()
		defer mu.Unlock()
		states = append(states, crash.Disk)
	})
	b.CreateTopic("x", 2, "retention.ms=-1")
	c.produce("x", 0, batch("a"))
	is(t, 0, c.deleteTopic("x"))
	disk.OnOp(nil)
	outcomes := map[string]bool{}
	for _, state := range states {
		dir, err := seglog.OpenDir("/data", onDisk(state.FS()))
		require.NoError(t, err)
		srv, err := server.New(dir, server.Options{})
		require.NoError(t, err)
		outcomes[fmt.Sprint(dir.Incarnation("x", 0).Serial != 0, dir.Incarnation("x", 1).Serial != 0, dir.TopicSettings("x"))] = true
		require.NoError(t, errors.Join(srv.Shutdown(t.Context()), dir.Close()))
	}
	is(t, map[string]bool{"false false map[]": true, "true true map[retention.ms:-1]": true}, outcomes)
}

func TestAFullDisk(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	b, c := startOn(t, disk.FS(), seglog.SyncAlways)
	b.CreateTopic("hog", 2, "retention.ms=-1")
	c.produce("t", 0, batch("a"))
	disk.SetCapacity(1)
	is(t, 56, c.produce("t", 0, batch(large)).ErrorCode)
	is(t, 56, ask(c, createRequest("x", 1, 1)).Topics[0].ErrorCode)
	require.NotEmpty(t, c.fetch(fetchRequest(0)).RecordBatches)
	is(t, 0, c.deleteTopic("hog"))
	require.NotContains(t, b.Dir().Topics(), "hog")

	disk.SetCapacity(1 << 30)
	is(t, 1, c.produce("t", 0, batch("b")).BaseOffset)
	b.CreateTopic("hog", 1)
	require.Empty(t, b.Dir().TopicSettings("hog"))
}

func TestProducersGetARetriableErrorFromAMovedPartition(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	b, c := startOn(t, disk.FS(), seglog.SyncAlways)
	b.CreateTopic("x", 1, "segment.bytes=1048576")
	is(t, 0, c.produce("x", 0, batch(large)).ErrorCode)
	require.NoError(t, disk.FS().Rename("/data/x-0", "/moved"))
	is(t, 56, c.produce("x", 0, batch(large)).ErrorCode)
	require.NoError(t, disk.FS().Rename("/moved", "/data/x-0"))
	is(t, 1, c.produce("x", 0, batch(large)).BaseOffset)
}
