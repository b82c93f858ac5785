// Package monitor shows a running server or program to an operator's tools: metrics for Prometheus, and health.
package monitor

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

// Monitor serves /metrics, /healthz, /readyz and /livez. A nil Monitor does nothing.
type Monitor struct {
	http    http.Server
	watched atomic.Pointer[Subject] // nil while the server starts or stops, and while it is a standby
	standby *Standby
	traffic *traffic   // nil without a server
	disk    *vfs.Watch // may be nil
}

// Subject is an open directory, and what runs on it.
type Subject struct {
	dir          *seglog.Dir
	groups       *offsetslog.Store
	transactions *txn.Coordinator
	// Each of these three is nil unless there is one.
	srv       *server.Server
	forwarder *forward.Forwarder
	scheduler *schedule.Scheduler
	suspended bool // the clients' ports are closed

	checks  check[findings]
	metrics check[[]prometheus.Metric]
}

// OfServer returns the Subject of a server. The forwarder may be nil.
func OfServer(srv *server.Server, forwarder *forward.Forwarder) *Subject {
	s := OfProgram(srv.Transactions(), nil, srv)
	s.forwarder = forwarder
	return s
}

// OfProgram returns the Subject of a coordinator's directory. The scheduler and the server may be nil.
func OfProgram(transactions *txn.Coordinator, scheduler *schedule.Scheduler, srv *server.Server) *Subject {
	return &Subject{dir: transactions.Dir(), groups: transactions.Store(), transactions: transactions, scheduler: scheduler, srv: srv}
}

func (s *Subject) disk() *vfs.Watch { return vfs.WatchOf(s.dir.Options().FS) }

// Of returns a Monitor that has no listener.
func Of(s *Subject) *Monitor {
	m := &Monitor{disk: s.disk()}
	if s.srv != nil {
		m.traffic = newTraffic()
		s.srv.Hooks().AddObserver(m.traffic)
	}
	m.watched.Store(s)
	return m
}

// Start serves on l until Close, and sets the Observer and the file system in config. Call it before the Dir is
// opened, so that a probe gets an answer during a long recovery. standby may be nil.
func Start(l net.Listener, config *server.Config, standby *Standby) *Monitor {
	m, registry := &Monitor{standby: standby, traffic: newTraffic(), disk: vfs.Watched(config.Dir.FS)}, prometheus.NewRegistry()
	registry.MustRegister(m, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	config.Server.Observer, config.Dir.FS = m.traffic, m.disk

	logger := slog.NewLogLogger(config.Server.Logger.Handler(), slog.LevelWarn)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog: logger, ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: 4,
	}))
	mux.HandleFunc("GET /healthz", m.ServeHealth)
	mux.HandleFunc("GET /readyz", m.ready)
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "not found: GET /metrics, /healthz, /readyz or /livez", http.StatusNotFound)
	})
	m.http = http.Server{
		Handler: mux, ErrorLog: logger, ConnState: LimitConnections(),
		ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
	}
	go func() {
		if err := m.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			logger.Print("the metrics listener has stopped: ", err)
		}
	}()
	return m
}

// maxConnections keeps this address from using up the descriptors that the logs need.
const maxConnections = 64

// LimitConnections returns an http.Server.ConnState that closes connections beyond maxConnections.
func LimitConnections() func(net.Conn, http.ConnState) {
	var open atomic.Int32
	return func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			open.Add(-1)
		} else if state == http.StateNew && open.Add(1) > maxConnections {
			c.Close()
		}
	}
}

// Serving marks the server as accepting requests.
func (m *Monitor) Serving(s *Subject) {
	if m != nil {
		m.watched.Store(s)
	}
}

// Suspended marks the server as running with its ports closed, because a standby may have replaced it.
func (m *Monitor) Suspended(srv *server.Server) {
	s := OfServer(srv, nil)
	s.suspended = true
	m.Serving(s)
}

// Stopping marks the server as no longer accepting requests.
func (m *Monitor) Stopping() {
	if m != nil {
		m.watched.Store(nil)
	}
}

// Close closes the listener and its connections.
func (m *Monitor) Close() {
	if m != nil {
		m.http.Close()
	}
}

func (s *Subject) stats(p seglog.PartitionInfo) (seglog.Stats, error) {
	log, err := s.dir.Hooks().Partition(p.Topic, p.Partition)
	if err != nil {
		return seglog.Stats{}, err
	}
	return log.Stats()
}
