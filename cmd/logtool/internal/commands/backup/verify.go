package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/remote"
)

// Verify checks the history in the store at url, and prints the damage and the gaps.
func Verify(ctx context.Context, a *app.App, url string, timeout time.Duration) error {
	store, err := openToRead(ctx, a, url)
	if err != nil {
		return err
	}
	progress := a.Progress("checking")
	report, err := seglog.VerifyBackup(ctx, store, seglog.VerifyBackupOptions{Timeout: timeout, Progress: progress.Update})
	progress.Clear()
	printDamage(a.Out, report.Damage)
	switch {
	case err == nil:
	case ctx.Err() != nil:
		a.Notef("the check was interrupted; another run starts from the beginning")
		return app.Interrupted(ctx)
	case len(report.Damage) == 0:
		return explain(err, store)
	default:
		a.Notef("%v", oneLine{err})
	}
	printGaps(a.Out, report.Gaps)
	printLogs(a.Out, report.Incomplete, "log_incomplete", "it was backed up without its lost segments")
	printLogs(a.Out, report.LeftOut, "log_left_out", "it could not be shipped at the newest point, which has an older copy of it or none")
	if err := printSummary(a.Out, report, err == nil); err != nil || problems(report) == 0 {
		return err
	}
	if len(report.Damage) > 0 {
		a.Suggest("logtool restore " + shellURL(store) + " DIR, also with --at or --topic, works unless it needs a damaged object")
	} else {
		a.Suggest("put the lost files back or repair the partition, and back up again")
	}
	return app.Silent(app.ErrDamage)
}

func problems(r seglog.BackupReport) int64 {
	return int64(len(r.Damage) + len(r.Incomplete) + len(r.LeftOut))
}

// printLogs lists logs that lack records. A write error is returned by the next write.
func printLogs(out *app.Output, logs []string, kind, detail string) {
	for _, name := range logs {
		if !out.JSON() {
			out.Linef("%s: %s", app.Visible(name), out.Paint(app.Bad, detail))
			continue
		}
		out.Emit(out.Object("problem").String("severity", seglog.Damage.String()).String("kind", kind).
			Text("log", name).Text("detail", detail))
	}
}

// printDamage lists the damaged objects. A write error is returned by the next write.
func printDamage(out *app.Output, damage []*seglog.BackupDamage) {
	for _, d := range damage {
		if !out.JSON() {
			out.Linef("%s: %s", d.Object, out.Paint(app.Bad, d.Err.Error()))
			continue
		}
		kind := "object_damaged"
		if errors.Is(d, remote.ErrNotFound) {
			kind = "object_missing"
		}
		out.Emit(out.Object("problem").String("severity", seglog.Damage.String()).String("kind", kind).
			Text("object", d.Object).Text("detail", d.Err.Error()))
	}
}

func printSummary(out *app.Output, r seglog.BackupReport, complete bool) error {
	if out.JSON() {
		obj := out.Object("summary").Int("points", r.Points)
		addTime(obj, "oldest", r.Oldest)
		addTime(obj, "newest", r.Newest)
		return out.Emit(obj.Int("objects", r.Objects).Int("bytes", r.Bytes).
			Int("problems", problems(r)).Int("gaps", int64(len(r.Gaps))).Bool("complete", complete))
	}
	points := app.Plural(r.Points, "point", "points")
	if r.Points == 1 {
		points += " at " + timeText(r.Oldest)
	} else if r.Points > 1 {
		points += " from " + timeText(r.Oldest) + " to " + timeText(r.Newest)
	}
	out.Linef("checked %s, %s, %s", app.Plural(r.Objects, "object", "objects"), out.Size(r.Bytes), points)
	switch {
	case len(r.Damage) > 0:
		return out.Linef("%s", app.Plural(int64(len(r.Damage)), "object is damaged or missing", "objects are damaged or missing"))
	case problems(r) > 0:
		lacking := slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.Incomplete, r.LeftOut))))
		return out.Linef("%s", app.Plural(int64(len(lacking)), "partition may lack records", "partitions may lack records"))
	case len(r.Gaps) > 0:
		return out.Linef("%s, %s", out.Paint(app.Good, "ok"), app.Plural(int64(len(r.Gaps)), "gap", "gaps"))
	}
	return out.Linef("%s", out.Paint(app.Good, "ok"))
}
