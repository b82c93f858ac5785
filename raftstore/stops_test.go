package raftstore_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/raftstore"
)

// stopping copies the node's directory before and after each call that changes the store. Those copies are
// what a stop at any call leaves, also at one that only reads.
type stopping struct {
	*raftstore.Store
	t     *testing.T
	dir   string
	mu    sync.Mutex
	stops map[string]string // the copy, by the name of the moment
}

func copyOf(t *testing.T, dir string) string {
	to := t.TempDir()
	assert.NoError(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func (s *stopping) around(call string, do func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stops == nil {
		return do()
	}
	name := fmt.Sprint(len(s.stops)/2, " ", call)
	s.stops[name+" begins"] = copyOf(s.t, s.dir)
	err := do()
	s.stops[name+" ends"] = copyOf(s.t, s.dir)
	return err
}

func (s *stopping) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

func (s *stopping) StoreLogs(logs []*raft.Log) error {
	return s.around("StoreLogs", func() error { return s.Store.StoreLogs(logs) })
}

func (s *stopping) DeleteRange(from, to uint64) error {
	return s.around("DeleteRange", func() error { return s.Store.DeleteRange(from, to) })
}

func (s *stopping) Set(key, value []byte) error {
	return s.around("Set", func() error { return s.Store.Set(key, value) })
}

func (s *stopping) SetUint64(key []byte, value uint64) error {
	return s.around("SetUint64", func() error { return s.Store.SetUint64(key, value) })
}

// pair is a voter, and a follower without a vote.
type pair struct {
	t      *testing.T
	nodes  [2]*node
	stores [2]*stopping
}

// startPair bootstraps the nodes if recorded is true, and then records their stops.
func startPair(t *testing.T, dirs [2]string, recorded bool) *pair {
	p, transports := &pair{t: t}, [2]*raft.InmemTransport{}
	cluster := raft.Configuration{Servers: []raft.Server{{ID: "0", Address: "0"}, {ID: "1", Address: "1", Suffrage: raft.Nonvoter}}}
	for id, server := range cluster.Servers {
		_, transports[id] = raft.NewInmemTransportWithTimeout(server.Address, 5*time.Second)
	}
	for id, server := range cluster.Servers {
		transports[id].Connect(transports[1-id].LocalAddr(), transports[1-id])
		c := raft.DefaultConfig()
		c.LocalID, c.Logger, c.RestoreCommittedLogs, c.TrailingLogs = server.ID, hclog.NewNullLogger(), true, 1
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout = 20*time.Millisecond, 20*time.Millisecond, 20*time.Millisecond, 5*time.Millisecond
		snapshots, err := raft.NewFileSnapshotStoreWithLogger(dirs[id], 1, c.Logger)
		require.NoError(t, err)
		s := &stopping{Store: open(t, filepath.Join(dirs[id], "raft"), raftstore.Options{SegmentBytes: 10_000}), t: t, dir: dirs[id]}
		if recorded {
			require.NoError(t, raft.BootstrapCluster(c, s, s, snapshots, transports[id], cluster))
			s.stops = map[string]string{}
		}
		n := &node{store: s.Store, history: new(history)}
		n.Raft, err = raft.NewRaft(c, n.history, s, s, snapshots, transports[id])
		require.NoError(t, err)
		p.nodes[id], p.stores[id] = n, s
	}
	t.Cleanup(p.stop)
	return p
}

// stop ends the leader first, which would otherwise wait for the follower's answer.
func (p *pair) stop() {
	for _, n := range p.nodes {
		n.stop(p.t)
	}
}

// apply returns the commands once the given nodes have applied one more.
func (p *pair) apply(ids ...int) []string {
	await(p.t, "the voter leads", func() bool { return p.nodes[0].Apply([]byte("x"), 0).Error() == nil })
	want := p.nodes[0].history.all()
	for _, id := range ids {
		await(p.t, "the node has all commands", func() bool { return slices.Equal(want, p.nodes[id].history.all()) })
	}
	return want
}

func TestANodeRecoversFromAStopAtEachCall(t *testing.T) {
	dirs := [2]string{t.TempDir(), t.TempDir()}
	p := startPair(t, dirs, true)
	p.apply(1)
	const backup = `["from a backup"]`
	require.NoError(t, p.nodes[0].Restore(&raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(len(backup))}, strings.NewReader(backup), 0))
	p.apply(1)
	require.NoError(t, p.nodes[0].Snapshot().Error())
	p.apply(1)
	p.stop()
	for id, s := range p.stores {
		var deletions int
		for moment, dir := range s.stops {
			deletions += strings.Count(moment, "DeleteRange begins")
			t.Run(fmt.Sprint("node ", id, " at ", moment), func(t *testing.T) {
				t.Parallel()
				if id == 1 {
					require.Equal(t, "from a backup", startPair(t, [2]string{copyOf(t, dirs[0]), dir}, false).apply(1)[0])
					return
				}
				restored, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*"))
				commands := startPair(t, [2]string{dir, t.TempDir()}, false).apply(1)
				require.Equal(t, len(restored) > 0, commands[0] == "from a backup", commands)
			})
		}
		require.Positive(t, deletions, "node %d", id)
	}
}

func TestOnlyTheFirstEntriesAfterAnOpenMayFollowAGap(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, raftstore.Options{})
	require.NoError(t, s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}))
	require.NoError(t, s.Close())
	s = open(t, dir, raftstore.Options{})
	require.ErrorIs(t, s.StoreLogs([]*raft.Log{{Index: 5}, {Index: 7}}), raftstore.ErrNotContiguous)
	require.ErrorIs(t, s.StoreLog(&raft.Log{Index: 2}), raftstore.ErrNotContiguous)
	require.NoError(t, s.GetLog(1, new(raft.Log)))
	require.NoError(t, s.StoreLog(&raft.Log{Index: 5}))
	require.Equal(t, raft.ErrLogNotFound, s.GetLog(2, new(raft.Log)))
	require.ErrorIs(t, s.StoreLog(&raft.Log{Index: 7}), raftstore.ErrNotContiguous)
}
