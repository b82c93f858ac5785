package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/backup"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/lonesegment"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/repairadvice"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
)

func newVerifyCommand(a *app.App) *cobra.Command {
	opts := verifyOptions{app: a, losses: losses{app: a}}
	cmd := &cobra.Command{
		Use:   "verify PATH...|URL",
		Short: "check every checksum and index entry",
		Long: `Check every checksum and index entry of a log, of one file, or of all logs of a log
directory. Nothing is written.

For log directories it reports whether records are missing and whether the broker will
start, and prints the commands that repair what it finds. It compares the logs with the
checkpoints and the metadata, and checks meta.properties, names and owners.

A finding is damage, a warning or a note. Only damage makes the exit status 3. Most warnings
are repaired when the log is next opened for writing. A warning of a missing journal or
partition means that records may be missing, and the summary says so. In JSON, a known loss
is "records_missing", and a possible one is "records_may_be_missing".
A partition that "logtool serve" keeps offline is damage.
After a bad batch the check continues at the next valid one. The offsets between the valid
batches are named on stderr, with the times of the records around them, and the groups whose
committed offsets are not past them. In JSON that is "lost_offsets". A dry run of repair shows
which of them it would give up, and also the offsets of a batch whose base offset is wrong.
A writer may be running: an incomplete batch at the end of the log is then not reported as damage.

With the URL of a store (see "logtool backup") it checks that the history has no hole, and
downloads every object to compare its checksums. It also lists gaps: records that retention
removed before they were shipped. They are not damage. The store's server may be running.

With the URL of a partition or a file in a store, or of a Kafka cluster's store, it downloads
the segments and checks them like local ones. The offloaded segments of a local log are
checked only with --remote.`,
		Example:           "  logtool verify orders-0\n  logtool verify /var/lib/kafka/data\n  logtool verify orders-0/00000000000000041022.index -o json\n  logtool verify s3://backups/prod\n  logtool verify s3://backups/prod/orders-0",
		GroupID:           app.GroupCheck,
		Args:              app.SomeArgs("DIR or FILE"),
		ValidArgsFunction: app.CompletePath,
		Annotations:       app.ExitStatus("0 no damage, 1 could not check, 2 usage, 3 damage found, 4 no such topic,\nor no backup in the store."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.dispatch(cmd, args) },
	}
	cmd.Flags().BoolVar(&opts.quick, "quick", false, "check only headers and indexes, not checksums or records")
	cmd.Flags().IntVarP(&opts.jobs, "jobs", "j", 0, "number of segments to check in parallel (default: number of CPUs)")
	cmd.Flags().BoolVar(&opts.failFast, "fail-fast", false, "stop at the first damage")
	selection.AddTopicFlag(cmd, &opts.topics)
	backup.AddTimeoutFlag(cmd, &opts.timeout)
	return cmd
}

type verifyOptions struct {
	app             *app.App
	quick, failFast bool
	jobs            int
	timeout         time.Duration
	// place labels the progress line with the current partition. began is when the first partition was
	// started, so that progress also appears for many small partitions.
	place string
	began time.Time

	// checked, if not nil, is called by checkAll after the findings of each log.
	checked func(logdir.Target, seglog.VerifyReport)

	losses     losses
	topics     []string
	padded     int64 // number of index files that end in padding
	lastPadded health.Finding
	zeroTails  int64 // the segments that end in zeros; only the first is printed
}

// dispatch checks a store if the argument is a URL, and otherwise files.
func (o *verifyOptions) dispatch(cmd *cobra.Command, args []string) error {
	if slices.ContainsFunc(args, func(arg string) bool { return preflight.IsURL(o.app, arg) }) {
		if len(args) > 1 {
			return app.UsageErrorf("a URL must be the only argument")
		}
		o.app.StoreTimeout = o.timeout
		if path, err := o.mount(args[0]); err != nil {
			return err
		} else if path != "" {
			return o.run(cmd.Context(), []string{path})
		}
		for _, name := range []string{"quick", "jobs", "fail-fast", "topic", "metadata-dir", "remote"} {
			if cmd.Flags().Changed(name) {
				return app.UsageErrorf("--%s does not apply to a store", name)
			}
		}
		return backup.Verify(cmd.Context(), o.app, args[0], o.timeout)
	}
	o.app.StoreTimeout = o.timeout
	if o.timeout != 0 && o.app.Remote == nil {
		return app.UsageErrorf("--timeout applies only to a URL or to --remote")
	}
	for _, path := range args {
		if err := cmp.Or(safety.RefuseBackup(o.app, path), safety.CheckReadable(o.app, path)); err != nil {
			return err
		}
	}
	return o.run(cmd.Context(), args)
}

func (o *verifyOptions) run(ctx context.Context, args []string) error {
	if o.jobs < 0 {
		return app.UsageErrorf("--jobs %d: want 0 or more", o.jobs)
	}
	if err := lonesegment.ShowAsLogs(o.app, slices.DeleteFunc(slices.Clone(args), ondisk.IsLogFile), false); err != nil {
		return err
	}
	s, err := selection.Select(o.app, args, o.topics)
	if err != nil {
		return err
	}
	if !s.Single {
		return o.all(ctx, s)
	}
	path := cmp.Or(s.Logs[0].File, s.Logs[0].Path)
	report, err := o.check(ctx, s.Logs[0], func(p seglog.Problem) error { return o.problem(health.Finding{Problem: p}, false) })
	o.noteOffsets(ctx, s.Logs[0], "", report)
	o.printPadding()
	switch {
	case errors.Is(err, errWriting):
		return err
	case errors.Is(err, seglog.ErrNotALog) && !app.IsDamage(err):
		return app.Hint(err, "pass a partition directory, one of its files, or a log directory")
	case err != nil && (report.Damage == 0 || errors.Is(err, context.Canceled)):
		return err
	case err != nil:
		o.app.Notef("%v", err)
	}
	if err := o.summary(path, report, err == nil); err != nil {
		return err
	}
	o.suggest(path, report)
	if report.Damage == 0 {
		return nil
	}
	return app.Silent(app.ErrDamage)
}

// errWriting marks a failure to print results.
var errWriting = errors.New("write results")

// check verifies a log or one of its files, and calls found for each problem.
func (o *verifyOptions) check(ctx context.Context, t logdir.Target, found func(seglog.Problem) error) (seglog.VerifyReport, error) {
	path := cmp.Or(t.File, t.Path)
	o.app.Verbosef("checking %s", path)
	var written error
	var mu sync.Mutex // Progress and OnProblem are called from different goroutines
	progress := o.app.Progress("checking" + o.place)
	if !o.began.IsZero() {
		progress.Began = o.began
	}
	fsys, release, err := withOffloaded(o.app, path)
	defer release()
	if err != nil && !app.IsDamage(err) { // Verify reports a damaged list
		return seglog.VerifyReport{}, err
	}
	var omitted []seglog.Problem
	if stored := o.app.InStore(path); stored != nil {
		omitted = stored.TakeDamage()
	} else if t.Home != nil && t.File == "" {
		if cause := t.Home.Offline()[t.Name()]; cause != nil {
			omitted = []seglog.Problem{{Severity: seglog.Damage, Kind: health.KindOffline, Position: -1, Offset: -1, Entry: -1,
				Detail: "a server keeps it offline: " + cause.Error()}}
		}
	}
	for _, p := range omitted {
		written = errors.Join(written, found(p))
	}
	if len(omitted) > 0 && written == nil && t.Misplaced() != nil {
		return seglog.VerifyReport{Damage: len(omitted)}, nil
	}
	report, err := seglog.Verify(ctx, path, seglog.VerifyOptions{
		FS:    fsys,
		Quick: o.quick, Jobs: o.jobs, FailFast: o.failFast,
		OnProblem: func(p seglog.Problem) {
			mu.Lock()
			defer mu.Unlock()
			progress.Clear()
			written = errors.Join(written, found(p))
		},
		Progress: func(done, total int64) {
			mu.Lock()
			defer mu.Unlock()
			progress.Update(done, total)
		},
	})
	progress.Clear()
	report.Damage += len(omitted)
	if written != nil {
		return report, fmt.Errorf("%w: %w", errWriting, written)
	}
	return report, err
}

// problem prints one finding. Notes about padding and repeated zero tails are only counted; printPadding
// prints them.
func (o *verifyOptions) problem(f health.Finding, withDir bool) error {
	out := o.app.Out
	if !withDir {
		f.Dir = ""
	}
	if out.JSON() {
		obj := addProblem(out.Object("problem"), f.Problem)
		for _, field := range [][2]string{{"partition", f.Partition}, {"directory", f.Dir}, {"fix_from_backup", f.Fetch}, {"fix", o.app.WithRemote(f.Fix)}} {
			if field[1] != "" {
				obj.Text(field[0], field[1])
			}
		}
		return out.Emit(obj.Flag("stops_broker", f.Stops))
	}
	if f.Severity == seglog.Note && strings.HasSuffix(f.Kind, "_padding") {
		o.padded, o.lastPadded = o.padded+1, f
		return nil
	}
	if f.Severity == seglog.Warning && f.Kind == "zero_tail" && f.Partition != "" && !o.app.Verbose {
		o.zeroTails++
		if o.zeroTails > 1 { // a kill leaves one in every partition
			return nil
		}
	}
	return o.line(f)
}

func (o *verifyOptions) line(f health.Finding) error {
	text, style := f.Text(), app.Bad
	if f.Severity != seglog.Damage {
		text, style = f.Severity.String()+": "+text, app.Dim
	}
	// The width aligns the names of a segment's files, except the longest ones.
	return o.app.Out.Linef("%-27s %s", filepath.Join(f.Dir, f.Partition, f.File)+":", o.app.Out.Paint(style, text))
}

// noteOffsets names the damaged and missing offsets of a log, and says what is known of them. dir precedes the names of
// its files. It writes text to stderr, because the results have exactly one line for each finding.
func (o *verifyOptions) noteOffsets(ctx context.Context, t logdir.Target, dir string, r seglog.VerifyReport) {
	if o.app.Quiet && !o.app.Out.JSON() {
		return
	}
	var spans []span
	for _, d := range r.DamagedOffsets {
		spans = append(spans, span{d.First, d.Last})
		if d.Position >= 0 && !o.app.Quiet { // the finding of missing bytes has their offsets
			o.app.Notef("%s: the damage affects %s", filepath.Join(dir, d.File), d)
		}
	}
	partition, prefix := "", ""
	if dir != "" {
		partition, prefix = t.Name(), dir+": "
	}
	for _, l := range o.losses.describe(ctx, t, spans) {
		if o.app.Out.JSON() {
			_ = l.emit(o.app, partition) // the summary meets the same error
			continue
		}
		for _, line := range l.lines() {
			o.app.Notef("%s%s", prefix, line)
		}
	}
}

func (o *verifyOptions) printPadding() {
	if o.zeroTails > 1 {
		o.app.Out.Linef("warning: zero bytes also end %s; -v lists them", app.Plural(o.zeroTails-1, "other segment", "other segments"))
	}
	if o.padded == 1 {
		o.line(o.lastPadded)
	} else if o.padded > 1 {
		o.app.Out.Linef("note: %s index files end in padding, which is normal for a running or killed writer", app.Commas(o.padded))
	}
}

func (o *verifyOptions) printOK(warnings int64) error {
	verdict := o.app.Out.Paint(app.Good, "ok")
	if warnings > 0 {
		verdict += app.Painted(", " + app.Plural(warnings, "warning", "warnings"))
	}
	return o.app.Out.Linef("%s", verdict)
}

// addProblem adds the fields of a finding.
func addProblem(obj *app.Object, p seglog.Problem) *app.Object {
	obj.String("severity", p.Severity.String()).String("kind", p.Kind).Bytes("file", []byte(p.File))
	optional := func(name string, v int64) {
		if v < 0 {
			obj.Null(name)
		} else {
			obj.Int(name, v)
		}
	}
	optional("position", p.Position)
	optional("offset", p.Offset)
	optional("entry", int64(p.Entry))
	return obj.Int("length", p.Length).String("detail", p.Detail)
}

// summary prints what was checked, and "ok" if the check was complete and found no damage.
func (o *verifyOptions) summary(path string, r seglog.VerifyReport, complete bool) error {
	partly := slices.ContainsFunc(r.Problems, func(p seglog.Problem) bool { return p.Kind == "not_checked" })
	out := o.app.Out
	if out.JSON() {
		return out.Emit(out.Object("summary").
			Int("segments", int64(r.Segments)).Int("damaged_segments", int64(r.DamagedSegments)).
			Int("batches", r.Batches).Int("records", r.Records).
			Int("bytes", r.Bytes).Int("unreadable_bytes", r.Unreadable).
			Int("problems", int64(r.Damage)).Int("warnings", int64(r.Warnings)).Int("notes", int64(r.Notes)).
			Int("readable_below", r.ReadableBelow).Bool("complete", complete && !r.Stopped && !partly && r.Offloaded == 0))
	}
	if r.Damage > 0 {
		return out.Linef("%s", damageSummary(r))
	}
	what := filepath.Base(path)
	if r.Segments > 0 {
		what = fmt.Sprintf("%s, %s, %s", app.Plural(int64(r.Segments), "segment", "segments"),
			app.Plural(r.Batches, "batch", "batches"), app.Plural(r.Records, "record", "records"))
	}
	if err := out.Linef("checked %s", what); err != nil {
		return err
	}
	if partly {
		return out.Linef("not checked: whether it matches its log")
	}
	return o.printOK(int64(r.Warnings))
}

func damageSummary(r seglog.VerifyReport) string {
	problems := app.Plural(int64(r.Damage), "problem", "problems")
	switch {
	case r.Stopped:
		return problems + "; stopped at the first"
	case r.Segments == 0:
		return problems
	case r.DamagedSegments == 0:
		problems += fmt.Sprintf(" outside the %s", app.Plural(int64(r.Segments), "segment", "segments"))
	default:
		problems += fmt.Sprintf(" in %d of %s", r.DamagedSegments, app.Plural(int64(r.Segments), "segment", "segments"))
	}
	return problems + fmt.Sprintf("; everything below offset %d is readable", r.ReadableBelow)
}

// suggest prints the command that fixes the findings.
func (o *verifyOptions) suggest(path string, r seglog.VerifyReport) {
	r.Problems = slices.DeleteFunc(slices.Clone(r.Problems), func(p seglog.Problem) bool { return isRemote(o.app, path, p) })
	if logfiles.LacksJournal(o.app.FS, path) {
		o.app.Suggest(health.PutJournalBack)
	}
	if try := o.advise(path, r); try != "" {
		o.app.Suggest(try)
	} else if r.Offloaded > 0 && r.Damage == 0 {
		o.app.Suggest("--remote URL checks the offloaded segments too")
	}
}

// advise returns the next command to run, or "": dump for a single damaged file, recover for a damaged
// log, and reindex if only indexes are damaged or missing.
func (o *verifyOptions) advise(path string, r seglog.VerifyReport) string {
	var file string // the first damaged file
	inIndex, inLog := false, false
	for _, p := range r.Problems {
		f, _ := layout.ParseFile(p.File)
		index := f.Kind == layout.OffsetIndex || f.Kind == layout.TimeIndex || f.Kind == layout.TxnIndex
		switch {
		case p.Severity == seglog.Damage:
			file = cmp.Or(file, p.File)
			inIndex, inLog = inIndex || index, inLog || !index
		case strings.HasSuffix(p.Kind, "index_missing"), strings.HasSuffix(p.Kind, "index_empty"):
			inIndex = true
		}
	}
	switch {
	case slices.ContainsFunc(r.Problems, func(p seglog.Problem) bool { return p.Kind == "tiers_bad" }):
		return health.FetchTiers(filepath.Clean(strings.TrimSuffix(path, layout.TiersName)))
	case file == layout.TiersName:
		return health.RestoreTiered
	case filepath.Base(path) == file:
		return "logtool dump " + typed.ShellWord(path)
	case inLog && repairadvice.OmittedStore(o.app, path) != "":
		return repairadvice.WithStore(o.app, path, "logtool repair "+typed.ShellWord(path)+" --yes")
	case inLog:
		return fmt.Sprintf("logtool recover %s --output-dir %s", typed.ShellWord(path), typed.ShellWord(o.outputFor(path)))
	case inIndex && r.Segments > 0 && !ondisk.IsLogFile(path):
		return "logtool reindex " + typed.ShellWord(path)
	}
	return ""
}

// outputFor suggests a directory for the copy of a log: next to the log, or next to its log directory,
// because a broker refuses to start if its log directory contains such a name.
func (o *verifyOptions) outputFor(path string) string {
	path = filepath.Clean(path)
	if strings.HasSuffix(path, ".") {
		return "NEW" // a name derived from "." would be inside the log
	}
	parent := filepath.Join(path, "..")
	if d, _, err := logdir.Find(o.app, parent); err == nil && d != nil && d.Marked {
		return filepath.Join(parent, "..", filepath.Base(path)+".recovered")
	}
	return path + ".recovered"
}
