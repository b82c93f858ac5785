// Command example replicates a counter over three raft nodes on loopback, each with a raftstore.Store. It
// stops the leader half-way. Run it again on the same directory, and the counter goes on.
//
//	go run ./example DIR
package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seglog/seglog/raftstore"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: example DIR")
		os.Exit(2)
	}
	if err := run(os.Stdout, os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "example:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, dir string) (err error) {
	// Each run takes free ports, so raft knows a node by its id, and asks the address book where it is.
	book, transports := addressBook{}, map[raft.ServerID]raft.Transport{}
	var cluster raft.Configuration
	for _, id := range []raft.ServerID{"a", "b", "c"} {
		transport, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, &raft.NetworkTransportConfig{
			ServerAddressProvider: book, Logger: config(id).Logger, Timeout: 10 * time.Second, MaxPool: 2,
		})
		if err != nil {
			return err
		}
		book[id], transports[id] = transport.LocalAddr(), transport
		cluster.Servers = append(cluster.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id)})
	}
	nodes := map[raft.ServerID]*node{}
	defer func() {
		for _, n := range nodes {
			err = errors.Join(err, n.stop())
		}
	}()
	for id, transport := range transports {
		n, err := start(filepath.Join(dir, string(id)), config(id), transport)
		if err != nil {
			return err
		}
		nodes[id] = n
		if err := n.BootstrapCluster(cluster).Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return err
		}
	}

	leader, err := count(out, nodes, 100)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "stopping %s\n", leader)
	if err := nodes[leader].stop(); err != nil {
		return err
	}
	delete(nodes, leader)
	_, err = count(out, nodes, 100)
	return err
}

// count waits for a leader, and increments the counter n times.
func count(out io.Writer, nodes map[raft.ServerID]*node, n int) (raft.ServerID, error) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		for id, node := range nodes {
			if node.State() != raft.Leader {
				continue
			}
			var applied raft.ApplyFuture
			for range n {
				applied = node.Apply([]byte("increment"), 10*time.Second)
				if err := applied.Error(); err != nil {
					return id, err
				}
			}
			fmt.Fprintf(out, "%s is the leader; the counter is %d\n", id, applied.Response())
			return id, nil
		}
	}
	return "", errors.New("no leader was elected")
}

type node struct {
	*raft.Raft
	store *raftstore.Store
}

func start(dir string, config *raft.Config, transport raft.Transport) (*node, error) {
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, config.Logger)
	if err != nil {
		return nil, err
	}
	store, err := raftstore.Open(filepath.Join(dir, "raft"), raftstore.Options{})
	if err != nil {
		return nil, err
	}
	r, err := raft.NewRaft(config, new(counter), store, store, snapshots, transport)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return &node{r, store}, nil
}

func (n *node) stop() error { return errors.Join(n.Shutdown().Error(), n.store.Close()) }

func config(id raft.ServerID) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = id, hclog.NewNullLogger()
	return c
}

type addressBook map[raft.ServerID]raft.ServerAddress

func (b addressBook) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) { return b[id], nil }

// counter is the replicated state machine, and also its snapshot.
type counter struct{ n uint64 }

func (c *counter) Apply(*raft.Log) any {
	c.n++
	return c.n
}

func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return &counter{c.n}, nil }
func (c *counter) Restore(r io.ReadCloser) error       { return binary.Read(r, binary.BigEndian, &c.n) }
func (c *counter) Release()                            {}

func (c *counter) Persist(sink raft.SnapshotSink) error {
	if err := binary.Write(sink, binary.BigEndian, c.n); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
