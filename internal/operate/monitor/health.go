package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

var (
	unhealthy       = describe("seglog_unhealthy", "1 if /healthz answers 503 for this cause.", "cause")
	damagedSegments = describe("seglog_damaged_segments", "Local segments in which damage was found.")
	scrubFinished   = describe("seglog_scrub_finished_timestamp_seconds", "End of the latest complete round of the scrub, or 0.")
	scrubRunning    = describe("seglog_scrub_running", "1 during a round of the scrub.")
	scrubRead       = describe("seglog_scrub_read_bytes_total", "Bytes that the scrub has read.")
	scrubFailures   = describe("seglog_scrub_failures_total", "Segments that the scrub could not check.")
)

// notServing is the only cause while the server starts or stops.
const notServing = "not_serving"

const startsOrStops = "the server is starting or stopping"

// causes are all other reasons for a 503. /healthz and seglog_unhealthy both come from this table, so
// that no reason lacks its metric. The reasons of a cause are those that its check finds, and the
// logged conditions of that name.
var causes = []struct {
	name  string
	check func(*Subject) []error // may be nil
}{
	{"files_moved", func(s *Subject) []error { return oneOrNone(s.dir.CheckFiles()) }},
	{"disk_full", func(s *Subject) []error { return oneOrNone(s.dir.CheckSpace()) }},
	{string(condition.HungDisk), nil},
	{"failed_partition", (*Subject).failedPartitions},
	{"damaged_segment", (*Subject).damagedPartitions},
	{string(condition.MissingSegment), nil},
	{string(condition.MissingPartition), nil},
	{"uncleanable_partition", (*Subject).uncleanablePartitions},
	{"transaction_state", (*Subject).transactionProblems},
	{string(condition.RemoteStore), func(s *Subject) []error {
		return oneOrNone(remoteHealth(s.dir.RemoteStats(), s.dir.Hooks().RemoteOptions().Interval))
	}},
	{standbyCause, (*Subject).writerProblems},
	{string(condition.Forwarding), (*Subject).forwardingProblems},
	{string(condition.Logged), nil},
}

// reasons returns the reasons for a 503 by their cause.
func (s *Subject) reasons() map[string][]error {
	found := map[string][]error{}
	for _, c := range causes {
		found[c.name] = nil
		if c.check != nil {
			found[c.name] = c.check(s)
		}
	}
	for _, c := range s.dir.HealthWarnings() {
		if c.Cause == string(condition.HeldSpace) && len(found["disk_full"]) > 0 {
			found["disk_full"] = append(found["disk_full"], errors.New(c.Text))
		}
	}
	for _, c := range s.dir.HealthProblems() {
		if _, known := found[c.Cause]; !known {
			c.Cause = string(condition.Logged)
		}
		found[c.Cause] = append(found[c.Cause], logged{errors.New(c.Text), c.Since})
	}
	return found
}

// logged is a reason whose start is known.
type logged struct {
	error
	since time.Time
}

func oneOrNone(err error) []error {
	if err == nil {
		return nil
	}
	return []error{err}
}

// maxReasons is how many lines /healthz has for one cause.
const maxReasons = 20

// Health is what /healthz reports.
type Health struct{ Problems, Warnings []seglog.HealthProblem }

type findings struct {
	byCause  map[string][]error
	warnings []seglog.HealthProblem
}

// Health runs the checks. While they wait for a slow disk, it reports what they have found before.
func (s *Subject) Health() (h Health) {
	found, _, stuck := s.checks.result(s.disk(), func() findings { return findings{s.reasons(), warnings(s.dir)} })
	for _, c := range causes {
		errs := found.byCause[c.name]
		if c.name == string(condition.HungDisk) {
			errs = oneOrNone(cmp.Or(s.disk().Hung(), stuck))
		} else if more := len(errs) - maxReasons; more > 0 {
			errs = append(errs[:maxReasons:maxReasons], fmt.Errorf("and %d more like these", more))
		}
		for _, err := range errs {
			line, _ := err.(logged)
			h.Problems = append(h.Problems, seglog.HealthProblem{Cause: c.name, Text: properties.ForOperator(err.Error()), Since: line.since})
		}
	}
	h.Warnings = slices.Clone(found.warnings)
	return h
}

// healthOf accepts a nil s, which is a standby, or a server that starts or stops.
func (m *Monitor) healthOf(s *Subject) Health {
	switch role, problem := m.role(s); {
	case s != nil:
		return s.Health()
	case problem != nil:
		return Health{Problems: []seglog.HealthProblem{{Cause: standbyCause, Text: properties.ForOperator(problem.Error())}}}
	case role == "":
		return Health{Problems: []seglog.HealthProblem{{Cause: notServing, Text: startsOrStops}}}
	}
	return Health{}
}

// ServeHealth answers /healthz. It adds the warnings only on request, because a probe may compare the plain answer with "ok".
func (m *Monitor) ServeHealth(w http.ResponseWriter, r *http.Request) {
	s := m.watched.Load()
	if role, _ := m.role(s); role != "" {
		w.Header().Set(RoleHeader, role)
	}
	h := m.healthOf(s)
	var lines []string
	for _, p := range h.Problems {
		lines = append(lines, p.Text)
	}
	if len(lines) > 0 {
		http.Error(w, strings.Join(lines, "\n"), http.StatusServiceUnavailable)
	} else {
		fmt.Fprintln(w, "ok")
	}
	for i := 0; i < len(h.Warnings) && r.URL.Query().Has("verbose"); i++ {
		fmt.Fprintln(w, WarningPrefix+h.Warnings[i].Text)
	}
}

func (m *Monitor) collectHealth(out scrape, s *Subject) {
	h, found := m.healthOf(s), map[string]bool{}
	for _, p := range h.Problems {
		found[p.Cause] = true
	}
	out.gauge(unhealthy, oneIf(found[notServing]), notServing)
	for _, c := range causes {
		out.gauge(unhealthy, oneIf(found[c.name]), c.name)
	}
	if s != nil {
		collectWarnings(out, h.Warnings)
	}
}

// failedPartitions has an error for each partition that could not be opened, or that
// refuses writes after an I/O error. It opens none.
func (s *Subject) failedPartitions() (errs []error) {
	for _, p := range s.dir.Partitions() {
		if p.Err == nil && p.Open {
			stats, _ := s.stats(p) // an error means that it was just deleted
			p.Err = stats.Failed
		}
		var damage *seglog.CorruptionError
		switch {
		case errors.As(p.Err, &damage) && damage.File == layout.TiersName && s.dir.Hooks().RemoteOptions().Store == nil:
			errs = append(errs, fmt.Errorf("%s: %w; restart the server with --remote URL, and it fetches the file from that store", p.Name, p.Err))
		case errors.Is(p.Err, seglog.ErrCorrupt):
			repair := scrub.RepairCommand(filepath.Join(s.dir.Path(), p.Name))
			problem := strings.ReplaceAll(p.Err.Error(), repair, "a repair")
			errs = append(errs, fmt.Errorf("%s: %s; run: %s", p.Name, problem, repair))
		case p.Err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", p.Name, p.Err))
		}
	}
	return errs
}

// damagedPartitions has an error for the first damaged segment of each partition.
func (s *Subject) damagedPartitions() (errs []error) {
	samePartition := func(a, b seglog.SegmentDamage) bool { return a.Topic == b.Topic && a.Partition == b.Partition }
	for _, d := range slices.CompactFunc(s.dir.Damage(), samePartition) {
		if s.scheduler != nil && s.dir.Hooks().RefuseGiven(d.Topic, d.Partition) != nil {
			d.Problem += "; stop the program, which uses it"
		}
		errs = append(errs, fmt.Errorf("%s-%d is damaged: %s; run: %s", d.Topic, d.Partition, d.Problem, d.Command))
	}
	return errs
}

// uncleanablePartitions has an error for each partition whose compaction has failed, unless another
// cause explains that.
func (s *Subject) uncleanablePartitions() (errs []error) {
	failed := s.dir.CleanerStats().Uncleanable
	damaged := map[string]bool{}
	for _, d := range s.dir.Damage() {
		damaged[fmt.Sprintf("%s-%d", d.Topic, d.Partition)] = true
	}
	for _, name := range slices.Sorted(maps.Keys(failed)) {
		err := failed[name]
		if explained := vfs.IsNoSpace(err) || (damaged[name] && errors.Is(err, seglog.ErrCorrupt)); !explained {
			errs = append(errs, fmt.Errorf("%s cannot be compacted: %w", name, err))
		}
	}
	return errs
}

// transactionProblems has an error for each partition of __transaction_state that was not loaded.
func (s *Subject) transactionProblems() (errs []error) {
	for _, err := range s.transactions.Stats().Problems {
		errs = append(errs, fmt.Errorf("%w; the server loads it again only at a restart", err))
	}
	return errs
}

func (s *Subject) collectScrub(out scrape) {
	out.gauge(damagedSegments, float64(len(s.dir.Damage())))
	stats, finished := s.dir.ScrubStats(), 0.0
	if !stats.Finished.IsZero() {
		finished = float64(stats.Finished.UnixMilli()) / 1000
	}
	out.gauge(scrubFinished, finished)
	out.gauge(scrubRunning, oneIf(stats.Running))
	out <- prometheus.MustNewConstMetric(scrubRead, prometheus.CounterValue, float64(stats.Bytes))
	out <- prometheus.MustNewConstMetric(scrubFailures, prometheus.CounterValue, float64(stats.Failures))
}
