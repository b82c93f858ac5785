package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

func newRecoverCommand(a *app.App) *cobra.Command {
	opts := recoverOptions{app: a}
	cmd := &cobra.Command{
		Use:   "recover DIR",
		Short: "copy everything readable into a new directory",
		Long: `Copy all valid batches of a log, unchanged and at their offsets, into a new directory,
build new indexes, and verify the copy. DIR is only read and is not locked, so it may be
on a read-only disk.

The copy ends at the first bad batch, as a broker's recovery does. --skip-bad-batches
continues after it and lists what was skipped. Only whole batches are copied: those that
contain offsets between --from and --to.

--from @A --to @B copies the batches that have a record with A <= time < B, even if
timestamps are out of order, and the markers of their transactions. Such a batch keeps its
other records too. Damage that may hide records of the range is reported.

Inside a broker's log directory, the new directory must be named like a partition.
Otherwise the broker does not start.`,
		Example: "  logtool recover orders-0 --output-dir orders-0.recovered\n" +
			"  logtool recover orders-0 --output-dir new/orders-0 --skip-bad-batches --from 41022",
		GroupID:           app.GroupCheck,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, and nothing was damaged, 1 could not read or write, 2 usage, 3 damage was\n" +
			"left out, or the new log has damage, 4 no such offset, or no record to copy."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args[0]) },
	}
	cmd.Flags().StringVar(&opts.output, "output-dir", "", "the new `DIR`, which must be empty or not exist")
	cmd.Flags().BoolVar(&opts.skip, "skip-bad-batches", false, "continue after a bad batch, leaving a gap in the offsets")
	opts.AddConfirmFlags(cmd, safety.YesAnyway)
	opts.span.AddFlags(cmd, a.Now)
	_ = cmd.MarkFlagRequired("output-dir") // fails only for an unknown flag
	_ = cmd.MarkFlagDirname("output-dir")
	return cmd
}

type recoverOptions struct {
	app    *app.App
	output string
	skip   bool
	span   app.Range
	safety.Guard
}

func (o *recoverOptions) run(ctx context.Context, dir string) error {
	dir, err := selection.OnePath(o.app, dir)
	if err != nil {
		return err
	}
	offsets, times, err := o.span.Split()
	if err != nil {
		return err
	}
	from, to, err := o.bounds(ctx, dir, offsets, times)
	if err != nil {
		return err
	}
	o.app.WarnOfJournal(dir)
	if from <= 0 && to == (seglog.RecoverOptions{}).To {
		o.app.LookForLosses(dir)
	}
	o.app.Verbosef("copying %s to %s", dir, o.output)
	fsys, release, err := withOffloaded(o.app, dir)
	if err != nil {
		release()
		return err
	}
	var keep func(record.Batch) bool
	if times.IsSet() {
		var it record.Iterator
		defer it.Close()
		keep = func(b record.Batch) bool { return times.Touches(b, &it) }
	}
	progress := o.app.Progress("copying")
	report, err := seglog.Recover(ctx, dir, o.output, seglog.RecoverOptions{
		SkipBadBatches: o.skip, From: from, To: to, Keep: keep, DryRun: o.DryRun, Progress: progress.Update, FS: fsys,
	})
	progress.Clear()
	release()
	switch {
	case errors.Is(err, seglog.ErrNeedsStore):
		return app.Hint(err, "--remote URL to copy the whole log, or --from with that offset to copy only the local segments")
	case errors.Is(err, seglog.ErrOption):
		return app.UsageErrorf("%v", err)
	case errors.Is(err, fs.ErrExist):
		return app.Hint(err, "another --output-dir; it must be empty or not exist")
	case err != nil:
		return notALogHint(err)
	}
	checked, err := o.finish(ctx, dir)
	if err != nil {
		return err
	}
	if err := o.print(report, checked); err != nil {
		return err
	}
	warnOfLostOutcomes(o.app, o.output, report.LostOutcomes, o.DryRun)
	if report.EndLost && !slices.ContainsFunc(report.LeftOut, func(d seglog.DamagedRange) bool { return d.LastOffset < 0 }) {
		o.app.Incomplete("the end of the log is lost, with any records from offset %d on", report.End)
	}
	for _, r := range report.Replaced {
		o.app.Incomplete("%v may be lost or outdated: their segment is another version than the log has recorded", r)
	}
	if checked.Damage > 0 {
		return app.Hint(app.Damagef("the new log has %s", app.Plural(int64(checked.Damage), "problem", "problems")), "logtool verify "+typed.ShellWord(o.output))
	}
	switch {
	case report.Records > 0 && slices.ContainsFunc(report.LeftOut, isDamage):
		return app.Silent(app.ErrDamage)
	case report.Records > 0:
		return nil
	case len(report.LeftOut) > 0:
		return app.Damagef("no record could be recovered")
	}
	return app.NotFoundf("there is no record to copy")
}

// isDamage is false for what a crash leaves at the end of a log.
func isDamage(d seglog.DamagedRange) bool { return d.Kind != "zero_tail" && d.Kind != "torn_tail" }

// finish verifies the copy. The copy is meant to replace the source, so when run as root it chowns the
// copy to the source's owner, unless it has already inherited an owner from its parent directory.
func (o *recoverOptions) finish(ctx context.Context, source string) (seglog.VerifyReport, error) {
	if o.DryRun {
		return seglog.VerifyReport{}, nil
	}
	owner := func(path string) (uid, gid int) {
		if info, err := o.app.FS.Stat(path); err == nil {
			uid, gid, _ = vfs.Owner(info)
		}
		return uid, gid
	}
	uid, gid := owner(source)
	if present, _ := owner(o.output); os.Geteuid() == 0 && present == 0 && uid+gid != 0 {
		entries, err := o.app.FS.ReadDir(o.output)
		for _, e := range entries {
			err = cmp.Or(err, os.Lchown(filepath.Join(o.output, e.Name()), uid, gid))
		}
		if err = cmp.Or(err, os.Chown(o.output, uid, gid)); err != nil {
			o.app.Warnf("the copy still belongs to root: %v", err)
		}
	}
	return seglog.Verify(ctx, o.output, seglog.VerifyOptions{})
}

// bounds resolves --from and --to. It opens the log only if one of them is not a plain offset.
func (o *recoverOptions) bounds(ctx context.Context, dir string, offsets app.Range, times app.Times) (from, to int64, err error) {
	if o.span.OnlyAbsolute() {
		from, to = o.span.Absolute(0, 0)
	} else {
		log, err := o.app.OpenLog(dir)
		if err != nil {
			return 0, 0, err
		}
		defer log.Close()
		if from, to, err = offsets.Within(log.Offsets()); err != nil {
			return 0, 0, err
		}
		if times.IsSet() {
			return o.narrow(ctx, log, times, from, to)
		}
	}
	if o.span.To.IsSet() && to <= from {
		return 0, 0, app.UsageErrorf("the range from offset %d to %d is empty", from, to)
	}
	return from, to, nil
}

// narrow returns the offsets from the first to the last batch with a record of a time range. A transaction's marker
// may be anywhere after its batches, so with those it keeps the end. It reports the damage that the copy will not meet.
func (o *recoverOptions) narrow(ctx context.Context, log *seglog.Log, times app.Times, from, to int64) (first, next int64, _ error) {
	var it record.Iterator
	defer it.Close()
	var damage error // the first since the last match
	report := func() {
		if damage != nil {
			o.app.Incomplete("damage outside of the copied offsets may hide records of the range: %v", damage)
		}
	}
	first, transactional := -1, false
	for b, err := range log.Batches(ctx, from, times.Options(to)) {
		switch {
		case errors.Is(err, seglog.ErrCorrupt):
			damage = cmp.Or(damage, err)
		case err != nil:
			return 0, 0, err
		case !(b.IsControl() && b.IsTransactional()) && times.Touches(b, &it):
			if first < 0 {
				report()
				at, _ := b.FirstOffset(&it) // the copy reports a batch that cannot be decoded
				first = max(from, at)
			}
			next, damage, transactional = min(to, b.NextOffset()), nil, transactional || b.IsTransactional()
		}
	}
	if transactional {
		return first, to, nil
	}
	if report(); first < 0 {
		return 0, 0, app.NotFoundf("there is no record to copy")
	}
	return first, next, nil
}

func (o *recoverOptions) print(r seglog.RecoverReport, checked seglog.VerifyReport) error {
	if o.app.Out.JSON() {
		return o.emit(r, checked)
	}
	table := o.app.Out.Table(app.Left(""), app.Left("")).Plain()
	table.Row("kept", fmt.Sprintf("%s, %s", app.Plural(r.Records, "record", "records"), rangesText(r)))
	for i, d := range r.LeftOut {
		if r.Stopped && i == len(r.LeftOut)-1 {
			table.Row("stopped", app.Styled(app.Bad, fmt.Sprintf("at the first bad batch: %s position %d", d.File, d.Position)))
			table.Row("reason", d.Reason)
			table.Row("hint", "--skip-bad-batches keeps what follows, leaving a gap in offsets")
			continue
		}
		table.Row("left out", app.Styled(app.Bad, d.String()))
	}
	if o.DryRun {
		table.Row("dry run", "nothing was written")
	}
	return table.Flush()
}

// rangesText formats the first few offset ranges that were copied.
func rangesText(r seglog.RecoverReport) string {
	const most = 4
	if len(r.Kept) == 0 {
		return fmt.Sprintf("offsets [%d, %d)", r.Start, r.End)
	}
	var words []string
	for i, k := range r.Kept {
		if i == most {
			words = append(words, fmt.Sprintf("and %d more ranges", len(r.Kept)-most))
			break
		}
		words = append(words, fmt.Sprintf("[%d, %d)", k.First, k.Next))
	}
	return "offsets " + strings.Join(words, " ")
}

func (o *recoverOptions) emit(r seglog.RecoverReport, checked seglog.VerifyReport) error {
	out := o.app.Out
	for _, d := range r.LeftOut {
		if err := out.Emit(addRange(out.Object("left_out"), d)); err != nil {
			return err
		}
	}
	obj := out.Object("recovered").Text("output_dir", filepath.Clean(o.output)).
		Int("segments", int64(r.Segments)).Int("batches", r.Batches).Int("records", r.Records).Int("bytes", r.Bytes).
		Int("start_offset", r.Start).Int("end_offset", r.End)
	obj.Array("kept", func() {
		for _, k := range r.Kept {
			obj.Element(func() { obj.Int("from", k.First).Int("to", k.Next) })
		}
	})
	return out.Emit(obj.Bool("stopped", r.Stopped).Int("batches_behind", r.Behind).Int("problems", int64(checked.Damage)).Flag("dry_run", o.DryRun))
}

// addRange adds the fields of a damaged range.
func addRange(obj *app.Object, d seglog.DamagedRange) *app.Object {
	obj.Text("file", d.File).Int("position", d.Position).Int("length", d.Length).Int("first_offset", d.FirstOffset)
	if d.LastOffset < 0 {
		obj.Null("last_offset")
	} else {
		obj.Int("last_offset", d.LastOffset)
	}
	return obj.String("kind", d.Kind).Text("reason", d.Reason)
}

// notALogHint adds a hint to ErrNotALog.
func notALogHint(err error) error {
	if errors.Is(err, seglog.ErrNotALog) && !app.IsDamage(err) {
		return app.Hint(err, "pass the directory of one partition, which contains the .log files")
	}
	return err
}
