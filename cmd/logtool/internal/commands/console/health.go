package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/browse"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/repair"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/cmd/logtool/internal/website"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/server/access"
)

// holdersHealth returns the health of the server or program that holds the directory.
func (r *request) holdersHealth() (monitor.Health, error) {
	if r.live != nil {
		return r.live.Subject.Health(), nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
	defer cancel()
	return r.holder.Health(ctx)
}

func (r *request) isHeld() bool { return r.live != nil || r.holder != nil }

// problems returns what a running server, program or broker reports. Files have problems only after a check.
func (r *request) problems() (all []browse.Finding, err error) {
	if r.isHeld() {
		h, err := r.holdersHealth()
		if err != nil {
			r.notef("The process that holds the directory does not report its health: %v", err)
		}
		for _, p := range h.Problems {
			text, fix := monitor.Advice(p.Cause, p.Text, typed.ShellWord(r.source()))
			if p.Cause == "transaction_state" && r.live != nil && r.live.Dir.Hooks().RemoteOptions().Store != nil && strings.HasSuffix(fix, " --yes") {
				fix += " --remote URL" // the server is stopped for this repair, and cannot lend its store
			}
			all = append(all, browse.Finding{Severity: "damage", Where: p.Cause, Text: text, Fix: fix})
		}
	} else if kafka.IsURL(r.path) {
		c, _, err := brokerclient.Connect(r.run, r.path)
		if err != nil {
			return nil, err
		}
		errs, err := c.Problems(r.ctx)
		for _, problem := range errs {
			all = append(all, browse.Finding{Severity: "damage", Where: "broker", Text: problem.Error()})
		}
		return all, err
	}
	return all, nil
}

// missingPartitions returns the partitions that a directory lacks. A server reports its own among its problems.
func (r *request) missingPartitions() (all []browse.Finding) {
	if r.live != nil || kafka.IsURL(r.path) {
		return nil
	}
	if _, err := r.targets(); err != nil {
		return []browse.Finding{{Severity: "damage", Where: r.path, Text: err.Error()}}
	}
	for _, d := range r.dirs {
		for _, p := range d.Missing() {
			all = append(all, browse.Finding{
				Severity: "damage", Where: filepath.Base(d.PartitionPath(p)), Text: "the partition is missing", Fix: "logtool verify " + typed.ShellWord(d.Path),
			})
		}
	}
	return all
}

// damageOf returns the known damage of a partition: from the server's scrub, from pages, and from checks.
func (r *request) damageOf(p *browse.Partition) (all []browse.Finding) {
	if r.live != nil {
		for _, d := range r.live.Dir.Damage() {
			if d.Topic == p.Topic && d.Partition == p.Partition {
				all = append(all, browse.DamagedSegment(r.run, p, d.BaseOffset, d.Problem))
			}
		}
	}
	for _, f := range r.checks.Found(r.run.FS, func(log string) bool { return log == p.Path }) {
		if !slices.ContainsFunc(all, func(known browse.Finding) bool { return known.Offset == f.Offset }) {
			all = append(all, f)
		}
	}
	return all
}

// withKnownDamage adds what pages and checks have found, unless the server has found it too.
func (r *request) withKnownDamage(problems []browse.Finding) []browse.Finding {
	found := r.checks.Found(r.run.FS, func(string) bool { return true })
	if r.live != nil {
		for _, d := range r.live.Dir.Damage() {
			name := fmt.Sprintf("%s-%d", d.Topic, d.Partition)
			found = slices.DeleteFunc(found, func(f browse.Finding) bool { return f.Where == name && f.Offset == d.BaseOffset })
		}
	}
	return append(problems, found...)
}

// checked is the result of a check of files.
type checked struct {
	Findings           []browse.Finding
	Problems, Warnings int64
	Partitions         int
}

// maxFindings is how many findings a page lists.
const maxFindings = 200

// check runs logtool verify on one partition, or on everything if p is nil. It only reads.
func (r *request) check(p *browse.Partition) (*checked, error) {
	path := r.path
	if p != nil {
		path = p.Path
	} else if r.live != nil {
		path = r.live.Dir.Path()
	}
	s, err := selection.SelectWhole(r.run, []string{path}, nil)
	if err != nil {
		return nil, err
	}
	c, byLog := &checked{}, map[string][]browse.FileDamage{}
	for _, t := range s.Logs {
		byLog[t.Path] = nil
	}
	report, err := repair.VerifyAll(r.ctx, s, nil, func(f health.Finding) error {
		if f.Severity == seglog.Note || len(c.Findings) >= maxFindings {
			return nil
		}
		found := browse.Finding{
			Severity: f.Severity.String(), Where: filepath.Join(f.Partition, f.File), Text: f.Text(),
			Fix: r.run.WithRemote(f.Fix), Fetch: f.Fetch, Offset: f.Offset,
		}
		if file, ok := layout.ParseFile(f.File); ok && file.Kind.Segment() {
			found.Offset = file.Base
		}
		c.Findings = append(c.Findings, found)
		for _, t := range s.Logs {
			if f.Severity == seglog.Damage && filepath.Base(t.Path) == f.Partition {
				byLog[t.Path] = append(byLog[t.Path], browse.DamageIn(r.run.FS, filepath.Join(t.Path, f.File), found))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	c.Problems, c.Warnings, c.Partitions = report.Problems, report.Warnings, report.Partitions
	if report.Failed > 0 {
		r.notef("%s could not be checked.", app.Plural(int64(report.Failed), "partition", "partitions"))
	}
	r.checks.Replace(byLog)
	if p == nil {
		r.checks.NoteWhole()
	}
	return c, nil
}

func (r *request) healthPage() (*response, error) {
	if err := r.require(describe, onCluster, access.Cluster); err != nil {
		return nil, err
	}
	problems, err := r.problems()
	if err != nil {
		return nil, err
	}
	d := data{"Problems": problems, "Running": r.isHeld() || kafka.IsURL(r.path), "HasFiles": r.live != nil || !kafka.IsURL(r.path)}
	if r.isHeld() {
		h, _ := r.holdersHealth() // problems has reported the error
		d["Warnings"] = h.Warnings
	}
	if r.live != nil {
		d["Scrub"], d["Heartbeat"] = r.live.Dir.ScrubStats(), r.live.Dir.Heartbeat().Interval
	}
	if r.query.Has("check") && d["HasFiles"] == true {
		if d["Checked"], err = r.check(nil); err != nil {
			return nil, err
		}
	} else {
		d["Problems"] = r.withKnownDamage(append(problems, r.missingPartitions()...))
	}
	d["LastCheck"] = r.checks.LastWhole()
	return r.page("health", "Health", d)
}

// summary is the state of a server, for the top of a page.
type summary struct {
	Problems int
	Remote   seglog.RemoteStats
}

// summary returns nil without a server, and for a user who may not describe the cluster.
func (r *request) summary() *summary {
	if r.live == nil || !r.may(describe, onCluster, access.Cluster) {
		return nil
	}
	problems, _ := r.problems() // only a broker can fail
	return &summary{len(r.withKnownDamage(problems)), r.live.Dir.RemoteStats()}
}

// store returns the store that has the backup, or nil.
func (r *request) store() remote.Store {
	if r.view != nil && !r.view.Cluster {
		return r.view.Store
	}
	return r.run.Remote
}

// backupPage shows the restore points, and what the one at the parameter "at" has.
func (r *request) backupPage() (*response, error) {
	if err := r.require(describe, onCluster, access.Cluster); err != nil {
		return nil, err
	}
	store, d := r.store(), data{"Summary": r.summary()}
	if store == nil {
		return r.page("backup", "Backup", d)
	}
	d["Store"] = store.String()
	command := "logtool restore " + typed.ShellWord(store.String()) + " NEW_DIR"
	opts := seglog.RestoreFromOptions{DryRun: true, Timeout: cmp.Or(r.run.StoreTimeout, 5*time.Second), Logger: slog.New(slog.DiscardHandler)}
	if text := strings.TrimSpace(r.query.Get("at")); text != "" {
		ms, err := app.ParsePastTime(text, r.run.Now())
		if err != nil {
			return r.refusedForm(app.UsageErrorf("the time %.100q: %v", text, err), "backup", "Backup", d)
		}
		opts.At, command = time.UnixMilli(ms), command+" --at "+app.TimeText(ms)
	}
	point, err := seglog.RestoreFrom(r.ctx, store, "", opts)
	if errors.Is(err, seglog.ErrNoPoint) {
		err = app.NotFoundf("%w", err)
	}
	if err != nil {
		return r.refusedForm(err, "backup", "Backup", d)
	}
	var names, internal []string
	for _, name := range slices.Sorted(maps.Keys(point.Logs)) {
		switch log, _ := layout.ParseDir(name); {
		case !r.may(describe, onTopic, log.Topic):
		case brokermeta.IsInternal(log.Topic):
			internal = append(internal, name)
		default:
			names = append(names, name)
		}
	}
	names = append(names, internal...)
	from, to, pager := website.Paged(r.http, "page", len(names), pageRows)
	d["Point"], d["Logs"], d["Pager"], d["Command"] = point, names[from:to], pager, command
	return r.page("backup", "Backup", d)
}
