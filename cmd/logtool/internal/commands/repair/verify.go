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
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/layout"
)

func newVerifyCommand(a *app.App) *cobra.Command {
	opts := verifyOptions{app: a}
	cmd := &cobra.Command{
		Use:   "verify PATH...",
		Short: "every checksum, every index entry",
		Long: `Check every checksum and index entry of a log, of one file, or of all logs of a log
directory. Nothing is written.

For log directories it answers whether records are missing and whether the broker will
start, and prints the commands that mend what it finds. It compares the logs with the
checkpoints and the metadata, and checks meta.properties, names and owners.

Findings are damage, a warning for what costs no record and is repaired when the
log is next opened for writing, or a note. Only damage makes the exit status 3.
After a bad batch the check goes on with the next good one. A log may be checked
while it is written to: what is still being written at its end is then no fault.`,
		Example:           "  logtool verify orders-0\n  logtool verify /var/lib/kafka/data\n  logtool verify orders-0/00000000000000041022.index -o json",
		GroupID:           app.GroupCheck,
		Args:              app.SomeArgs("DIR or FILE"),
		ValidArgsFunction: app.CompletePath,
		Annotations:       app.ExitStatus("0 no damage, 1 could not check, 2 usage, 3 damage found, 4 no such topic."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	cmd.Flags().BoolVar(&opts.quick, "quick", false, "headers and indexes only: no checksums, no records")
	cmd.Flags().IntVarP(&opts.jobs, "jobs", "j", 0, "segments checked at once (default: number of CPUs)")
	cmd.Flags().BoolVar(&opts.failFast, "fail-fast", false, "stop at the first damage")
	logdir.AddTopicFlag(cmd, &opts.topics)
	return cmd
}

type verifyOptions struct {
	app             *app.App
	quick, failFast bool
	jobs            int
	// place is that of a partition among all of a directory, and began when the first
	// was begun: many small ones take their time too.
	place string
	began time.Time

	topics     []string
	padded     int64 // index files
	lastPadded health.Finding
}

func (o *verifyOptions) run(ctx context.Context, args []string) error {
	if o.jobs < 0 {
		return app.UsageErrorf("--jobs %d: want 0 or more", o.jobs)
	}
	s, err := logdir.Select(o.app, args, o.topics)
	if err != nil {
		return err
	}
	if !s.Single {
		return o.all(ctx, s)
	}
	path := cmp.Or(s.Logs[0].File, s.Logs[0].Path)
	report, err := o.check(ctx, path, func(p seglog.Problem) error { return o.problem(health.Finding{Problem: p}, false) })
	o.tellPadding()
	switch {
	case errors.Is(err, errWriting):
		return err
	case errors.Is(err, seglog.ErrNotALog):
		return app.Hint(err, "name the directory of one partition, the one that holds the .log files, one of its files, or a log directory")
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
	return app.Told(app.ErrDamage)
}

// errWriting is an error of printing.
var errWriting = errors.New("write results")

// check checks a log or a file of one, and passes on what it finds.
func (o *verifyOptions) check(ctx context.Context, path string, found func(seglog.Problem) error) (seglog.VerifyReport, error) {
	o.app.Verbosef("checking %s", path)
	var written error
	var mu sync.Mutex // progress is told by other goroutines than problems are
	progress := o.app.Progress("checking" + o.place)
	if !o.began.IsZero() {
		progress.Began = o.began
	}
	report, err := seglog.Verify(ctx, path, seglog.VerifyOptions{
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
	if written != nil {
		return report, fmt.Errorf("%w: %w", errWriting, written)
	}
	return report, err
}

// problem prints one finding. Notes about padding wait for tellPadding.
func (o *verifyOptions) problem(f health.Finding, withDir bool) error {
	out := o.app.Out
	if !withDir {
		f.Dir = ""
	}
	if out.JSON() {
		obj := addProblem(out.Object("problem"), f.Problem)
		for _, field := range [][2]string{{"partition", f.Partition}, {"directory", f.Dir}, {"fix", f.Fix}} {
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
	return o.line(f)
}

func (o *verifyOptions) line(f health.Finding) error {
	text, style := f.Text(), app.Bad
	if f.Severity != seglog.Damage {
		text, style = f.Severity.String()+": "+text, app.Dim
	}
	// The files of a segment line up, save for the longest names.
	return o.app.Out.Linef("%-27s %s", filepath.Join(f.Dir, f.Partition, f.File)+":", o.app.Out.Paint(style, text))
}

func (o *verifyOptions) tellPadding() {
	if o.padded == 1 {
		o.line(o.lastPadded)
	} else if o.padded > 1 {
		o.app.Out.Linef("note: %s index files end in padding, as a running or killed writer leaves them", app.Commas(o.padded))
	}
}

func (o *verifyOptions) tellOK(warnings int64) error {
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

// summary prints what was checked. Without damage, and if all could be checked,
// that is ok.
func (o *verifyOptions) summary(path string, r seglog.VerifyReport, complete bool) error {
	partly := slices.ContainsFunc(r.Problems, func(p seglog.Problem) bool { return p.Kind == "not_checked" })
	out := o.app.Out
	if out.JSON() {
		return out.Emit(out.Object("summary").
			Int("segments", int64(r.Segments)).Int("damaged_segments", int64(r.DamagedSegments)).
			Int("batches", r.Batches).Int("records", r.Records).
			Int("bytes", r.Bytes).Int("unreadable_bytes", r.Unreadable).
			Int("problems", int64(r.Damage)).Int("warnings", int64(r.Warnings)).Int("notes", int64(r.Notes)).
			Int("readable_below", r.ReadableBelow).Bool("complete", complete && !r.Stopped && !partly))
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
	return o.tellOK(int64(r.Warnings))
}

func damageSummary(r seglog.VerifyReport) string {
	problems := app.Plural(int64(r.Damage), "problem", "problems")
	switch {
	case r.Stopped:
		return problems + "; stopped there"
	case r.Segments == 0:
		return problems
	case r.DamagedSegments == 0:
		problems += fmt.Sprintf(" beside %s", app.Plural(int64(r.Segments), "segment", "segments"))
	default:
		problems += fmt.Sprintf(" in %d of %s", r.DamagedSegments, app.Plural(int64(r.Segments), "segment", "segments"))
	}
	return problems + fmt.Sprintf("; everything below offset %d is readable", r.ReadableBelow)
}

// suggest says on stderr what to do about what was found.
func (o *verifyOptions) suggest(path string, r seglog.VerifyReport) {
	if try := o.advise(path, r); try != "" {
		o.app.Suggest(try)
	}
}

// advise is a command for what was found, if there is one. Of a log what is good
// can be copied elsewhere. Indexes alone can be made anew, those that are missing
// as well. A single file is shown.
func (o *verifyOptions) advise(path string, r seglog.VerifyReport) string {
	var file string // with damage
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
	case filepath.Base(path) == file:
		return "logtool dump " + path
	case inLog:
		return fmt.Sprintf("logtool recover %s --output-dir %s", path, o.outputFor(path))
	case inIndex && r.Segments > 0 && !logdir.IsLogFile(path):
		return "logtool reindex " + path
	}
	return ""
}

// outputFor is where a copy of a log may go: beside it, or beside the log directory that it
// lies in, since no broker starts where a directory has such a name.
func (o *verifyOptions) outputFor(path string) string {
	path = filepath.Clean(path)
	if strings.HasSuffix(path, ".") {
		return "NEW" // of "." that would be inside of it
	}
	parent := filepath.Join(path, "..")
	if d, _, err := logdir.Find(o.app, parent); err == nil && d != nil && d.Marked {
		return filepath.Join(parent, "..", filepath.Base(path)+".recovered")
	}
	return path + ".recovered"
}
