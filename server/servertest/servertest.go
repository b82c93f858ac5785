// Package servertest gives a Go test its own Kafka broker, without a container.
//
//	addr := servertest.Start(t)
//
// The broker listens on a free loopback port, stores its topics in a temporary directory
// and stops with the test. Any number can run at once. New returns a Broker that can also
// misbehave on demand.
package servertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/testbroker"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

// Start starts a broker and returns its host:port. The broker is ready at once.
func Start(tb testing.TB, opts ...Option) string {
	tb.Helper()
	return New(tb, opts...).Addr()
}

// Option changes how a broker starts.
type Option func(*config)

type config struct {
	path   string
	dir    seglog.DirOptions
	server server.Options
	topics []func(*Broker)

	listener server.ListenerOptions
	users    []func(*access.Policy) error
}

// WithTopic creates a topic. Without it, a client's first use creates a topic with one
// partition. Each setting looks like "cleanup.policy=compact".
func WithTopic(name string, partitions int32, settings ...string) Option {
	return func(c *config) {
		c.topics = append(c.topics, func(b *Broker) { b.CreateTopic(name, partitions, settings...) })
	}
}

// WithDir serves the given log directory instead of an empty one.
func WithDir(path string) Option { return func(c *config) { c.path = path } }

// WithOptions lets edit change the settings. A test broker differs from a server in five
// defaults: it does not wait for the disk, it keeps records of any age, it takes any session
// timeout, it accepts any replication factor, and it logs warnings to the test.
func WithOptions(edit func(*server.Options, *seglog.DirOptions)) Option {
	return func(c *config) { edit(&c.server, &c.dir) }
}

// keepRecords turns off the retention of options that come from Kafka's settings, which would delete the records of a test with old timestamps.
func (c *config) keepRecords() {
	c.dir.Log.RetentionTime = cmp.Or(c.dir.Log.RetentionTime, -1)
	c.dir.Topics = maps.Clone(c.dir.Topics)
	for topic, o := range c.dir.Topics {
		o.RetentionTime = cmp.Or(o.RetentionTime, -1)
		c.dir.Topics[topic] = o
	}
}

// Broker is a running broker. Call CreateTopic, ForgetGroup, Shutdown, Kill, StartAgain and
// Restart from the test's goroutine, and the other methods from any.
type Broker struct {
	tb     testing.TB
	config config
	port   *testbroker.Port
	down   bool
	run    atomic.Pointer[run]
	faults testbroker.Faults
}

// run is a broker between a start and a stop.
type run struct {
	dir    *seglog.Dir
	server *server.Server
	stop   func()
}

// New starts a broker, as Start does.
func New(tb testing.TB, opts ...Option) *Broker {
	tb.Helper()
	b := &Broker{tb: tb}
	b.config.server = server.Options{
		Sync:   seglog.SyncNever,
		Groups: offsetslog.Options{MinSessionTimeout: time.Millisecond, ExpireWithRecords: true},
		Logger: slog.New(slog.NewTextHandler(tb.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		Faults: b.faults.Next,

		AcceptAnyReplicationFactor: true,
	}
	for _, opt := range opts {
		opt(&b.config)
	}
	if b.config.path == "" {
		b.config.path = tb.TempDir()
	}
	b.config.keepRecords()
	address := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	b.check(b.config.secure(address))
	socket, err := listen(address)
	b.check(err)
	b.port = testbroker.NewPort(socket, listen)
	tb.Cleanup(b.port.Close)
	b.start()
	tb.Cleanup(func() { b.run.Load().stop() })
	for _, create := range b.config.topics {
		create(b)
	}
	return b
}

func listen(address *net.TCPAddr) (net.Listener, error) { return net.ListenTCP("tcp", address) }

func (b *Broker) check(err error) {
	b.tb.Helper()
	if err != nil {
		b.tb.Fatalf("servertest: %v", err)
	}
}

func (b *Broker) start() {
	b.tb.Helper()
	b.check(b.port.Open())
	listener, err := b.port.Lend()
	b.check(err)
	b.config.dir.Served = true
	b.config.server.IgnoreEarlierUsers = true // tests may share a directory, and differ in their security
	dir, err := seglog.OpenDir(b.config.path, b.config.dir)
	b.check(err)
	srv, err := server.New(dir, b.config.server)
	if err != nil {
		b.check(errors.Join(err, dir.Close()))
	}
	served := make(chan error, 1)
	go func() { served <- srv.ServeListener(listener, b.config.listener) }()
	b.down = false
	b.run.Store(&run{dir: dir, server: srv, stop: sync.OnceFunc(func() {
		err := errors.Join(srv.Shutdown(context.Background()), dir.Close())
		if end := <-served; !errors.Is(end, server.ErrServerClosed) && !errors.Is(end, net.ErrClosed) { // Kill closes the port first
			err = errors.Join(err, end)
		}
		if err != nil {
			b.tb.Errorf("servertest: %v", err)
		}
	})})
}

// Addr returns the host:port for a client's bootstrap servers.
func (b *Broker) Addr() string { return b.port.Addr() }

// Dir returns the broker's logs, to read or write records without a client. Each start
// replaces it.
func (b *Broker) Dir() *seglog.Dir { return b.run.Load().dir }

// Server returns the server. Each start replaces it.
func (b *Broker) Server() *server.Server { return b.run.Load().server }

// CreateTopic creates a topic. Each setting looks like "cleanup.policy=compact".
func (b *Broker) CreateTopic(name string, partitions int32, settings ...string) {
	b.tb.Helper()
	b.checkRunning()
	props := map[string]string{}
	for _, s := range settings {
		key, value, ok := strings.Cut(s, "=")
		if !ok {
			b.check(fmt.Errorf("setting %q of topic %s, want key=value", s, name))
		}
		props[key] = value
	}
	b.check(b.Server().CreateTopic(name, partitions, props))
}

func (b *Broker) checkRunning() {
	b.tb.Helper()
	if b.down {
		b.check(errors.New("the broker is down: call StartAgain first"))
	}
}

// Shutdown stops the broker cleanly, and keeps its data. Connections are refused until StartAgain.
func (b *Broker) Shutdown() {
	b.run.Load().stop()
	b.port.Close()
	b.down = true
}

// Kill is like Shutdown, but acts like a crash: no waiting request gets an answer, and the next start
// recovers the logs. Both do nothing if the broker is down.
func (b *Broker) Kill() {
	b.tb.Helper()
	if b.down {
		return
	}
	testbroker.Disconnect(b.Server(), b.port)
	b.Shutdown()
	b.check(testbroker.MarkCrashed(b.config.dir.FS, b.config.path))
}

// StartAgain starts the broker after Shutdown or Kill, with the same address, data and planned faults.
func (b *Broker) StartAgain() {
	b.tb.Helper()
	if !b.down {
		b.check(errors.New("the broker is running: call Shutdown or Kill first, or Restart"))
	}
	b.start()
}

// Restart stops the broker, unless it is down, and starts it again with the same address and data.
func (b *Broker) Restart() {
	b.tb.Helper()
	b.run.Load().stop()
	b.start()
}
