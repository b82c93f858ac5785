// Package servertest gives a Go test its own Kafka broker, without a container.
//
//	addr := servertest.Start(t)
//
// The broker listens on a free loopback port, stores its topics in a temporary directory
// and stops with the test. Any number can run at once. New returns a Broker that can also
// misbehave on demand.
package servertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testbroker"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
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

// WithOptions lets edit change the settings. A test broker differs from a server in four
// defaults: it does not wait for the disk, it takes any session timeout, it accepts any
// replication factor, and it logs warnings to the test.
func WithOptions(edit func(*server.Options, *seglog.DirOptions)) Option {
	return func(c *config) { edit(&c.server, &c.dir) }
}

// Broker is a running broker. Call CreateTopic, ForgetGroup and Restart from the test's
// goroutine, and the other methods from any.
type Broker struct {
	tb     testing.TB
	config config
	port   testbroker.Port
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
		Groups: offsetslog.Options{MinSessionTimeout: time.Millisecond},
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
	socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	b.check(err)
	tb.Cleanup(func() { socket.Close() })
	b.port.Socket = socket
	b.start()
	tb.Cleanup(func() { b.run.Load().stop() })
	for _, create := range b.config.topics {
		create(b)
	}
	return b
}

func (b *Broker) check(err error) {
	b.tb.Helper()
	if err != nil {
		b.tb.Fatalf("servertest: %v", err)
	}
}

func (b *Broker) start() {
	b.tb.Helper()
	listener, err := b.port.Lend()
	b.check(err)
	b.config.dir.Served = true
	dir, err := seglog.OpenDir(b.config.path, b.config.dir)
	b.check(err)
	srv, err := server.New(dir, b.config.server)
	if err != nil {
		b.check(errors.Join(err, dir.Close()))
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(listener) }()
	b.run.Store(&run{dir: dir, server: srv, stop: sync.OnceFunc(func() {
		err := errors.Join(srv.Shutdown(context.Background()), dir.Close())
		if end := <-served; !errors.Is(end, server.ErrServerClosed) {
			err = errors.Join(err, end)
		}
		if err != nil {
			b.tb.Errorf("servertest: %v", err)
		}
	})})
}

// Addr returns the host:port for a client's bootstrap servers.
func (b *Broker) Addr() string { return b.port.Socket.Addr().String() }

// Dir returns the broker's logs, to read or write records without a client. Restart
// replaces it.
func (b *Broker) Dir() *seglog.Dir { return b.run.Load().dir }

// Server returns the server. Restart replaces it.
func (b *Broker) Server() *server.Server { return b.run.Load().server }

// CreateTopic creates a topic. Each setting looks like "cleanup.policy=compact".
func (b *Broker) CreateTopic(name string, partitions int32, settings ...string) {
	b.tb.Helper()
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

// Restart stops the broker and starts it again, with the same address and data.
func (b *Broker) Restart() {
	b.tb.Helper()
	b.run.Load().stop()
	b.start()
}
