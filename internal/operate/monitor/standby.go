package monitor

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog"
)

// These metrics exist only with --standby.
var (
	role              = describe("seglog_role", "1 for the role that the server has: writer or standby.", "role")
	standbyLag        = describe("seglog_standby_lag_seconds", "Time since the standby's copy last had everything in the store. Absent until the copy is complete.")
	standbySilence    = describe("seglog_standby_writer_silence_seconds", "How long the standby has seen no sign of the writer while the store answered.")
	standbyDownloaded = describe("seglog_standby_downloaded_bytes_total", "Bytes that the standby has read from the store.")
)

// standbyCause is the cause of a 503 from a standby that would not take over, and from a writer that may have been replaced.
const standbyCause = "standby"

// RoleHeader is the header in which /healthz describes the role of a server with --standby.
const RoleHeader = "Seglog-Role"

// Standby has the status of a server while it is a standby. The zero value, and nil, is a server that is none.
type Standby struct {
	status atomic.Pointer[seglog.StandbyStatus]
}

// Set records the status. nil means that the server is no standby any more.
func (s *Standby) Set(status *seglog.StandbyStatus) { s.status.Store(status) }

func (s *Standby) get() *seglog.StandbyStatus {
	if s == nil {
		return nil
	}
	return s.status.Load()
}

// Describe returns the role with the lag, and why the standby would not take over. The role is "" unless the
// server is a standby.
func (s *Standby) Describe() (role string, problem error) {
	status := s.get()
	if status == nil {
		return "", nil
	}
	role, problem = "standby", status.Err
	if lag := time.Since(status.Current); !status.Current.IsZero() {
		role = fmt.Sprintf("standby, %v behind", lag.Round(time.Millisecond))
		if problem == nil && lag > minLagLimit {
			problem = errors.New("it is still catching up")
		}
	}
	if problem != nil {
		problem = fmt.Errorf("this standby would not take over: %w", problem)
	}
	return role, problem
}

// writerProblems has an error if a standby may have replaced the server.
func (s *Subject) writerProblems() []error {
	h := s.dir.Heartbeat()
	if h.Err == nil {
		return nil
	}
	return []error{fmt.Errorf("this server may have been replaced, so it serves no client: %w", h.Err)}
}

// role returns "" without --standby, and while the server starts or stops. s may be nil.
func (m *Monitor) role(s *Subject) (role string, problem error) {
	if s == nil {
		return m.standby.Describe()
	} else if s.dir.Heartbeat().Interval > 0 {
		return "writer", nil
	}
	return "", nil
}

// ready answers 200 only while the server takes clients.
func (m *Monitor) ready(w http.ResponseWriter, _ *http.Request) {
	s := m.watched.Load()
	role, _ := m.role(s)
	switch {
	case s == nil && role != "":
		http.Error(w, role, http.StatusServiceUnavailable)
	case s == nil:
		http.Error(w, startsOrStops, http.StatusServiceUnavailable)
	case s.suspended || s.writerProblems() != nil:
		http.Error(w, "this server may have been replaced", http.StatusServiceUnavailable)
	default:
		fmt.Fprintln(w, "ok")
	}
}

func (m *Monitor) collectRole(out scrape, s *Subject) {
	if name, _ := m.role(s); name != "" {
		out.gauge(role, oneIf(s != nil), "writer")
		out.gauge(role, oneIf(s == nil), "standby")
	}
	status := m.standby.get()
	if s != nil || status == nil {
		return
	}
	if !status.Current.IsZero() {
		out.gauge(standbyLag, time.Since(status.Current).Seconds())
	}
	out.gauge(standbySilence, status.Silence.Seconds())
	out <- prometheus.MustNewConstMetric(standbyDownloaded, prometheus.CounterValue, float64(status.DownloadedBytes))
}
