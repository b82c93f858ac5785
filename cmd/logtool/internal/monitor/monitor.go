// Package monitor shows a running server to an operator's tools: metrics for Prometheus,
// health over HTTP, logs as JSON, and readiness for systemd.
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
	"github.com/seglog/seglog/server"
)

// Monitor serves /metrics, /healthz, /readyz and /livez. A nil Monitor does nothing.
type Monitor struct {
	http    http.Server
	watched atomic.Pointer[watched] // nil while the server starts or stops, and while it is a standby
	standby *Standby
}

type watched struct {
	dir *seglog.Dir
	srv *server.Server
	// forwarder is nil unless the server forwards.
	forwarder *forward.Forwarder
	suspended bool // the clients' ports are closed
}

// Start serves on l until Close, and sets the hooks in config. Call it before the Dir is
// opened, so that a probe gets an answer during a long recovery. standby may be nil.
func Start(l net.Listener, config *server.Config, standby *Standby) *Monitor {
	m, registry := &Monitor{standby: standby}, prometheus.NewRegistry()
	registry.MustRegister(m, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	traffic := newTraffic(registry)
	config.Server.Observer, config.Dir.FS = traffic, vfs.TimedOS(traffic.synced)

	logger := slog.NewLogLogger(config.Server.Logger.Handler(), slog.LevelWarn)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorLog: logger, ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: 4,
	}))
	mux.HandleFunc("GET /healthz", m.healthAndWarnings)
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

// Serving marks the server as accepting requests. The forwarder may be nil.
func (m *Monitor) Serving(dir *seglog.Dir, srv *server.Server, forwarder *forward.Forwarder) {
	if m != nil {
		m.watched.Store(&watched{dir: dir, srv: srv, forwarder: forwarder})
	}
}

// Suspended marks the server as running with its ports closed, because a standby may have replaced it.
func (m *Monitor) Suspended(dir *seglog.Dir, srv *server.Server) {
	if m != nil {
		m.watched.Store(&watched{dir: dir, srv: srv, suspended: true})
	}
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

func (s *watched) stats(p seglog.PartitionInfo) (seglog.Stats, error) {
	log, err := s.dir.Partition(p.Topic, p.Partition)
	if err != nil {
		return seglog.Stats{}, err
	}
	return log.Stats()
}
