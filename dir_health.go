package seglog

import (
	"errors"
	"log/slog"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// HealthProblem is a problem that was logged, and that needs an operator.
type HealthProblem struct {
	// Cause is the kind of problem, such as "missing_segment". docs/monitoring.md lists them.
	Cause string
	// Text is the logged message with its fields, as one line.
	Text string
	// Since is when the problem was first logged.
	Since time.Time
}

// HealthProblems is meant for health checks. It lists the logged problems that last: those of the Dir and its
// logs, and of a server, coordinators and forwarders on it. It works without a Logger. A problem whose end
// cannot be seen is listed for 15 minutes after its last line.
//
// It leaves out what CheckFiles, CheckSpace, Partitions, Damage, CleanerStats and RemoteStats show.
func (d *Dir) HealthProblems() []HealthProblem {
	var all []HealthProblem
	for _, r := range d.conditions.Reports() {
		all = append(all, HealthProblem{Cause: string(r.Cause), Text: r.Text, Since: r.Since})
	}
	return all
}

// ReportingLogger returns a logger that writes to log, which may be nil, and whose warnings and errors
// also appear in HealthProblems. It is for code that runs on a Dir, as packages server and txn do.
func (d *Dir) ReportingLogger(log *slog.Logger) *slog.Logger { return d.conditions.Logger(log) }

func (d *Dir) logger() *slog.Logger { return d.ReportingLogger(d.opts.Logger).With("dir", d.path) }

func (p *partition) reportingLogger(log *slog.Logger) *slog.Logger { return p.dir.ReportingLogger(log) }

// isChecked reports whether CheckSpace, Partitions or RemoteStats shows the state that has caused err.
func isChecked(err error) bool {
	return vfs.IsNoSpace(err) || errors.Is(err, ErrFailed) || errors.Is(err, ErrOffline) || errors.Is(err, ErrClosed) ||
		errors.Is(err, ErrNotShipped)
}
