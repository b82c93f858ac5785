package topics

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

// check refuses a change that would harm the directory, before anything is written.
func (c *change) check(create bool) error {
	entries, err := c.app.FS.ReadDir(c.where)
	home := logdir.At(c.app, c.where)
	switch {
	case create && errors.Is(err, fs.ErrNotExist):
		return layout.CheckTopic(c.name)
	case err != nil:
		return err
	case home == nil && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return ondisk.IsLogFile(e.Name()) && e.Name() != layout.LockFileName }):
		return notALogDirectory(c.where)
	case !create && !c.isIn(home):
		return &kafka.MissingError{Topic: c.name, Partition: -1}
	case home == nil || !home.BelongsToBroker():
		return nil
	}
	var opened []logdir.Target
	for _, p := range home.Partitions {
		if p.Topic == c.name || brokermeta.IsInternal(p.Topic) {
			opened = append(opened, home.Target(p))
		}
	}
	if !home.Has(layout.ServerStateName) {
		const reason = "the directory belongs to a Kafka broker, whose metadata would not have the change; make it through the running broker"
		if err := c.UnlessForced(home.Target(layout.Dir{Topic: c.name}), reason); err != nil {
			return err
		}
	}
	return c.Allow(opened, c.CheckEnd)
}

// isIn reports whether home, which may be nil, has a partition of the topic or should have one.
func (c *change) isIn(home *logdir.Dir) bool {
	ofTopic := func(p layout.Dir) bool { return p.Topic == c.name }
	return home != nil && (slices.ContainsFunc(home.Partitions, ofTopic) || slices.ContainsFunc(home.Missing(), ofTopic))
}

// inDirectory serves the directory within this process while do runs, so that a change follows the
// server's rules. The server has no socket, and runs neither retention nor compaction.
func (c *change) inDirectory(create bool, do func(*kafka.Client) error) (err error) {
	if err := c.check(create); err != nil {
		return err
	}
	opts := logdir.WriteDirOptions(c.app, c.where)
	opts.Served = true
	if c.app.Remote != nil {
		opts.Remote = c.app.ReadRemote(c.where)
	}
	if home := logdir.At(c.app, c.where); home != nil {
		home.Close() // Windows cannot change the files while they are open for reading
	}
	logdir.WarnIfIncomplete(c.app, c.where)
	defer logdir.CoverTopics(c.app, c.where, c.name) // afterwards, because a deletion gives the partitions up
	c.app.Verbosef("opening %s for writing", c.where)
	dir, err := seglog.OpenDir(c.where, opts)
	if errors.Is(err, seglog.ErrLocked) {
		return app.Hint(err, "kafka://HOST:PORT of the running broker in place of the directory; "+app.ListenAdvice)
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	srv, err := server.New(dir, server.Options{
		NoAutoCreate: true, Groups: offsetslog.Options{Retention: -1, RetentionCheckInterval: -1}, Transactions: txn.Options{NoProducers: true},
		IgnoreEarlierUsers: true, // it has no listener outside this process
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, srv.Shutdown(context.Background())) }()
	pipes := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	go srv.ServeListener(pipes, server.ListenerOptions{Advertise: "directory:9092"})
	client, err := brokerclient.ConnectWhole(c.app, brokerclient.Through(c.app, "directory", pipes.dial))
	if err != nil {
		return err
	}
	return do(client)
}

// pipeListener is a listener whose connections are in memory.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) dial(ctx context.Context, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (*pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "pipe"} }
