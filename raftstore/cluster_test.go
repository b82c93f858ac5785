package raftstore_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/raftstore"
)

// history is a state machine that keeps each command with its index.
type history struct {
	sync.Mutex
	commands []string
}

func (h *history) Apply(log *raft.Log) any {
	h.Lock()
	defer h.Unlock()
	h.commands = append(h.commands, fmt.Sprint(log.Index, "=", string(log.Data)))
	return nil
}

func (h *history) all() []string {
	h.Lock()
	defer h.Unlock()
	return slices.Clone(h.commands)
}

func (h *history) Snapshot() (raft.FSMSnapshot, error) { return &history{commands: h.all()}, nil }
func (h *history) Release()                            {}

func (h *history) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(h.commands); err != nil {
		return err
	}
	return sink.Close()
}

func (h *history) Restore(r io.ReadCloser) error {
	h.Lock()
	defer h.Unlock()
	h.commands = nil
	return json.NewDecoder(r).Decode(&h.commands)
}

type node struct {
	*raft.Raft
	store   *raftstore.Store
	history *history
}

// startNode starts a node that takes snapshots often, and keeps few entries after them.
func startNode(t *testing.T, dir string, id int, addresses []string, transport raft.Transport) *node {
	c := raft.DefaultConfig()
	c.LocalID, c.Logger, c.RestoreCommittedLogs = raft.ServerID(strconv.Itoa(id)), hclog.NewNullLogger(), true
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout = 300*time.Millisecond, 300*time.Millisecond, 300*time.Millisecond, 5*time.Millisecond
	c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = 200*time.Millisecond, 200, 50
	dir = filepath.Join(dir, string(c.LocalID))
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(dir, 1, c.Logger)
	require.NoError(t, err)
	n := &node{store: open(t, filepath.Join(dir, "raft"), raftstore.Options{SegmentBytes: 10_000}), history: new(history)}
	if last, _ := n.store.LastIndex(); last == 0 {
		var cluster raft.Configuration
		for i, address := range addresses {
			cluster.Servers = append(cluster.Servers, raft.Server{ID: raft.ServerID(strconv.Itoa(i)), Address: raft.ServerAddress(address)})
		}
		if err := raft.BootstrapCluster(c, n.store, n.store, snapshots, transport, cluster); err != raft.ErrCantBootstrap {
			require.NoError(t, err)
		}
	}
	n.Raft, err = raft.NewRaft(c, n.history, n.store, n.store, snapshots, transport)
	require.NoError(t, err)
	t.Cleanup(func() { n.stop(t) })
	return n
}

func (n *node) stop(t *testing.T) {
	require.NoError(t, n.Shutdown().Error())
	require.NoError(t, n.store.Close())
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	require.Eventually(t, done, 2*time.Minute, 10*time.Millisecond, what)
}

func TestFollowersCatchUpAfterAnAbsenceAndAfterARestore(t *testing.T) {
	dir, addresses := t.TempDir(), []string{"0", "1", "2"}
	nodes, transports := make([]*node, 3), make([]*raft.InmemTransport, 3)
	// start returns how far the node has applied its entries before it is connected.
	start := func(id int) (applied uint64) {
		_, transports[id] = raft.NewInmemTransportWithTimeout(raft.ServerAddress(addresses[id]), 5*time.Second)
		nodes[id] = startNode(t, dir, id, addresses, transports[id])
		applied = nodes[id].AppliedIndex()
		for other, transport := range transports {
			if transport != nil && other != id {
				transport.Connect(transports[id].LocalAddr(), transports[id])
				transports[id].Connect(transport.LocalAddr(), transport)
			}
		}
		return applied
	}
	stop := func(id int) {
		for _, transport := range transports {
			transport.Disconnect(transports[id].LocalAddr())
		}
		nodes[id].stop(t)
	}
	// withLeader repeats a call until a leader has carried it out.
	withLeader := func(do func(*node) error) (leader int) {
		await(t, "a leader", func() bool {
			leader = slices.IndexFunc(nodes, func(n *node) bool { return n.State() == raft.Leader })
			return leader >= 0 && do(nodes[leader]) == nil
		})
		return leader
	}
	apply := func(n *node) error {
		for i := range 150 {
			n.Apply(fmt.Append(nil, i), 0)
		}
		return n.Barrier(0).Error()
	}
	requireEqual := func() []string {
		want := nodes[withLeader(apply)].history.all()
		await(t, "all nodes have the same commands", func() bool {
			return !slices.ContainsFunc(nodes, func(n *node) bool { return !slices.Equal(want, n.history.all()) })
		})
		return want
	}
	for id := range nodes {
		start(id)
	}
	requireEqual()
	for _, n := range nodes { // the commit index stays below the first entry until that is deleted
		_ = n.Snapshot().Error() // it fails if raft has just taken one
	}
	requireEqual()

	away := (withLeader(apply) + 1) % 3
	committed, err := nodes[away].store.GetCommitIndex()
	require.NoError(t, err)
	require.NotZero(t, committed)
	stop(away)
	withLeader(apply)
	for id, n := range nodes {
		if id != away {
			_ = n.Snapshot().Error() // it fails if raft has just taken one
		}
	}
	applied := start(away)
	require.GreaterOrEqual(t, applied, committed)
	requireEqual()
	first, err := nodes[away].store.FirstIndex()
	require.NoError(t, err)
	require.Greater(t, first, applied, "the follower has needed a snapshot")

	const backup = `["from a backup"]`
	leader := withLeader(func(n *node) error {
		return n.Restore(&raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: 100_000, Term: 1, Size: int64(len(backup))}, strings.NewReader(backup), 0)
	})
	stop(leader)
	start(leader)
	require.Equal(t, "from a backup", requireEqual()[0])
	for _, n := range nodes {
		first, err := n.store.FirstIndex()
		require.NoError(t, err)
		require.Greater(t, first, uint64(100_000))
	}
}

const nodeVariable = "RAFTSTORE_TEST_NODE"

// TestNoAcknowledgedEntryIsLostWhenLeadersAreKilled runs itself as the three nodes. In every third round it
// kills all of them, so that only the stores have the entries.
func TestNoAcknowledgedEntryIsLostWhenLeadersAreKilled(t *testing.T) {
	if arguments := os.Getenv(nodeVariable); arguments != "" {
		serveNode(t, strings.Split(arguments, "\n"))
		return
	}
	c := &processes{t: t, dir: t.TempDir(), histories: map[int][]string{}}
	var reserved []net.Listener
	for range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		reserved, c.addresses = append(reserved, l), append(c.addresses, l.Addr().String())
	}
	for id, l := range reserved {
		require.NoError(t, l.Close())
		c.start(id)
	}
	rounds := size(6, 50)
	for round := range rounds {
		victims := []int{c.awaitAcknowledgements(500)}
		if round%3 == 2 {
			victims = []int{0, 1, 2}
		}
		for _, id := range victims {
			require.NoError(t, c.commands[id].Process.Kill())
		}
		for _, id := range victims {
			<-c.ended[id]
			c.start(id)
		}
	}
	c.awaitAcknowledgements(500)
	c.Lock()
	acknowledged := slices.Clone(c.acknowledged)
	c.Unlock()
	for id, input := range c.inputs {
		_, err := fmt.Fprintln(input, acknowledged[len(acknowledged)-1])
		require.NoError(t, err, "node %d", id)
	}
	await(t, "each node prints its commands", func() bool {
		c.Lock()
		defer c.Unlock()
		return len(c.histories) == 3
	})
	for id, commands := range c.histories {
		has := map[string]bool{}
		for _, command := range commands {
			has[command] = true
		}
		require.Empty(t, slices.DeleteFunc(slices.Clone(acknowledged), func(command string) bool { return has[command] }), "node %d", id)
		common := min(len(commands), len(c.histories[0]))
		require.Equal(t, c.histories[0][:common], commands[:common])
	}
	t.Logf("%d entries were acknowledged in %d rounds", len(acknowledged), rounds)
}

// serveNode applies commands while it is the leader, and prints each acknowledged one. When it reads a
// command, it prints its history, once that has the command and a hundred more.
func serveNode(t *testing.T, arguments []string) {
	id, err := strconv.Atoi(arguments[1])
	require.NoError(t, err)
	addresses := arguments[2:]
	transport, err := raft.NewTCPTransport(addresses[id], nil, 2, 2*time.Second, io.Discard)
	require.NoError(t, err)
	n := startNode(t, arguments[0], id, addresses, transport)
	var serial atomic.Int64
	var output sync.Mutex
	say := func(kind, text string) {
		output.Lock()
		defer output.Unlock()
		fmt.Println(kind, text)
	}
	for range 8 {
		go func() {
			for {
				data := fmt.Sprint(os.Getpid(), "-", serial.Add(1))
				if applied := n.Apply([]byte(data), 0); applied.Error() == nil {
					say("acknowledged", fmt.Sprint(applied.Index(), "=", data))
				} else {
					time.Sleep(10 * time.Millisecond) // until this node is the leader
				}
			}
		}()
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		await(t, "the last command", func() bool {
			all := n.history.all()
			at := slices.Index(all, input.Text())
			return at >= 0 && at+100 < len(all)
		})
		say("history", strings.Join(n.history.all(), " "))
	}
}

type processes struct {
	t         *testing.T
	dir       string
	addresses []string
	commands  [3]*exec.Cmd
	inputs    [3]io.Writer
	ended     [3]chan struct{}

	sync.Mutex
	acknowledged []string
	leader       int
	histories    map[int][]string
}

func (c *processes) start(id int) {
	t, ended := c.t, make(chan struct{})
	cmd := exec.Command(os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), nodeVariable+"="+strings.Join(append([]string{c.dir, strconv.Itoa(id)}, c.addresses...), "\n"))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	require.NoError(t, err)
	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	c.commands[id], c.inputs[id], c.ended[id] = cmd, input, ended
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have been killed before
		<-ended
	})
	go func() {
		defer close(ended)
		for r := bufio.NewReader(output); ; {
			line, err := r.ReadBytes('\n')
			if err != nil {
				_ = cmd.Wait() // it was killed
				return
			}
			c.note(id, string(bytes.TrimSpace(line)))
		}
	}()
}

func (c *processes) note(id int, line string) {
	c.Lock()
	defer c.Unlock()
	switch kind, text, _ := strings.Cut(line, " "); kind {
	case "acknowledged":
		c.acknowledged, c.leader = append(c.acknowledged, text), id
	case "history":
		c.histories[id] = strings.Fields(text)
	default:
		c.t.Errorf("node %d: %s", id, line)
	}
}

func (c *processes) awaitAcknowledgements(n int) (leader int) {
	c.Lock()
	n += len(c.acknowledged)
	c.Unlock()
	await(c.t, "acknowledgements", func() bool {
		c.Lock()
		defer c.Unlock()
		leader = c.leader
		return len(c.acknowledged) >= n
	})
	return leader
}
