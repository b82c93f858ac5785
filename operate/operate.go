// Package operate gives a program with an embedded.Node what "logtool serve" has: logtool's commands on its directory,
// health, and metrics.
//
//	op := operate.New(node, nil)
//	defer op.Close()
//	err := op.Listen() // for logtool
//	http.Handle("/healthz", op.HealthHandler())
//	prometheus.MustRegister(op.Collector())
//
// Nothing listens, and nothing is registered, until you ask for it.
package operate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/server"
)

// Operator shows a Node to an operator's tools. Its methods may be called from any goroutine.
type Operator struct {
	node    *embedded.Node
	subject *monitor.Subject
	monitor *monitor.Monitor
	logger  *slog.Logger

	mu     sync.Mutex
	closed bool
	socket *control.Server
	server *server.Server // the program's, or else one that runs while logtool is connected
	users  int            // of `server`; the program counts as one
	given  bool           // `server` is the program's
}

// New returns the Operator of a Node. If the Node has a server, from server.NewOn, pass that, and otherwise nil.
// New starts nothing.
func New(node *embedded.Node, srv *server.Server) *Operator {
	dir := node.Dir()
	o := &Operator{node: node, server: srv, given: srv != nil, logger: dir.Hooks().ReportingLogger(dir.Options().Logger)}
	o.subject = monitor.OfProgram(node.Transactions(), node.Schedule(), srv)
	o.monitor = monitor.Of(o.subject)
	if o.given {
		o.users = 1
	}
	return o
}

// Health is the result of all checks. docs/server/monitoring.md explains each cause.
type Health struct {
	// Problems need an operator. It has at most 21 of one cause. Since is zero for those that a check has found.
	Problems []seglog.HealthProblem
	// Warnings are effects of the settings, such as a group that retention has overtaken.
	Warnings []seglog.HealthProblem
}

// OK reports whether there are no problems.
func (h Health) OK() bool { return len(h.Problems) == 0 }

// Health checks the Node. It also answers while the disk hangs.
func (o *Operator) Health() Health { return Health(o.subject.Health()) }

// HealthHandler answers with 200 and "ok", or with 503 and a line for each problem. The query "verbose" adds the warnings.
func (o *Operator) HealthHandler() http.Handler { return http.HandlerFunc(o.monitor.ServeHealth) }

// Collector has the metrics of "logtool serve", and those of queues and of jobs for later. Their labels have the names of
// topics and groups.
func (o *Operator) Collector() prometheus.Collector { return o.monitor }

// Listen lets logtool change the directory, through a Unix socket in it. Only the program's user and root can connect.
// The tool refuses a command that would close a *seglog.Log which the program has obtained.
//
// The error matches errors.ErrUnsupported except on Linux, macOS and FreeBSD. A second call does nothing.
func (o *Operator) Listen() (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		err = seglog.ErrClosed
	} else if o.socket == nil {
		o.socket, err = control.Listen(o.node.Transactions(), control.Options{
			Logger: o.logger, MapBytes: o.node.Dir().Options().Cleaner.MapBytes, InProgram: true, Health: o.subject.Health, Server: o.lendServer,
		})
	}
	if err != nil {
		return fmt.Errorf("listen for logtool: %w", err)
	}
	return nil
}

// lendServer starts a server if there is none. It stops it again when it is unused, because a server syncs every append.
func (o *Operator) lendServer() (_ *server.Server, release func(), err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return nil, nil, seglog.ErrClosed
	}
	if o.users == 0 {
		o.server, err = server.NewOn(o.node, server.Options{Logger: o.logger, IgnoreEarlierUsers: true}) // it has no port
		if errors.Is(err, seglog.ErrLocked) {
			return nil, nil, fmt.Errorf("%w; the program must pass its server to operate.New", err)
		} else if err != nil {
			return nil, nil, err
		}
		syncAll(o.node.Dir())
	}
	o.users++
	return o.server, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.users--
		if o.users == 0 {
			if err := o.stopServer(); err != nil {
				o.logger.Error("cannot stop the server for logtool", "cause", err)
			}
		}
	}, nil
}

// syncAll is for a new server, which shows only what is durable.
func syncAll(dir *seglog.Dir) {
	for _, p := range dir.Partitions() {
		if !p.Open {
			continue
		}
		if log, err := dir.Hooks().Partition(p.Topic, p.Partition); err == nil {
			_ = log.SyncLocal(log.Offsets().End) // health reports a failure
		}
	}
}

func (o *Operator) stopServer() error {
	srv := o.server
	if srv == nil || o.given {
		return nil
	}
	o.server = nil
	srv.CloseConnections()
	return srv.Shutdown(context.Background())
}

// Close removes the socket, and cancels the running commands. From then on the handler answers 503. Call Close before you
// close the Node. It does not stop the program's own server.
func (o *Operator) Close() error {
	o.mu.Lock()
	socket := o.socket
	o.closed, o.socket = true, nil
	o.mu.Unlock()
	o.monitor.Stopping()
	if socket != nil {
		socket.Close()
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.stopServer()
}
