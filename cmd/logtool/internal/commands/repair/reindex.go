package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

func newReindexCommand(a *app.App) *cobra.Command {
	opts := reindexOptions{app: a}
	cmd := &cobra.Command{
		Use:   "reindex PATH...",
		Short: "rebuild .index and .timeindex from .log",
		Long: `Rebuild the indexes of a log from its .log files, as a broker does when it recovers a
segment. Each index is replaced atomically, so the command is safe to interrupt.
Transaction indexes are also rebuilt if they disagree with the log.

--index-interval applies to the existing segments only. Their writer keeps its own
index.interval.bytes, which logtool topics alter sets for a topic.

Opening a log for writing automatically rebuilds indexes that are missing or inconsistent.`,
		Example:           "  logtool reindex orders-0\n  logtool reindex orders-0 --only 41022 --dry-run\n  logtool reindex orders-0 --index-interval 16KiB",
		GroupID:           app.GroupCheck,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write, 2 usage, 3 done but a log has damage, 4 no such segment,\n" +
			"5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.run(cmd.Context(), args, cmd.Flags().Changed("only"))
		},
	}
	cmd.Flags().Int64Var(&opts.only, "only", 0, "only the segment with this `BASE` offset")
	cmd.Flags().Var(&opts.interval, "index-interval", "bytes of log between index entries (default: the topic's index.interval.bytes, or 4KiB)")
	app.CompleteFlag(cmd, "index-interval")
	opts.AddConfirmFlags(cmd, safety.YesAnyway)
	selection.AddTopicFlag(cmd, &opts.topics)
	return cmd
}

type reindexOptions struct {
	app      *app.App
	only     int64
	interval app.SizeFlag // 0 unless given
	topics   []string
	safety.Guard

	partition string // label of the current log, if there are several
}

func (o *reindexOptions) run(ctx context.Context, args []string, one bool) error {
	if o.interval > math.MaxInt32 {
		return app.UsageErrorf("--index-interval %d: want a size below 2GiB", o.interval)
	}
	s, err := selection.SelectWhole(o.app, args, o.topics)
	if err == nil {
		err = o.Allow(s.Logs, o.CheckRecovery)
	}
	if err != nil {
		return err
	}
	err = s.Visit(ctx, func(t logdir.Target) error {
		o.partition = s.Label(t)
		defer o.app.LookForLosses(t.Path)
		return o.reindex(ctx, t, one)
	})
	return cmp.Or(err, s.Failure("could not be fully reindexed"))
}

func (o *reindexOptions) reindex(ctx context.Context, t logdir.Target, one bool) error {
	dir := t.Path
	server, err := t.Server()
	if err != nil {
		return err
	}
	if server != nil && t.Implicit && t.Internal() && len(o.topics) == 0 {
		o.app.WarnOnce("%s is skipped, because the running server cannot take it offline", t.Topic)
		return nil
	}
	o.app.WarnOfMissingJournal(dir)
	o.app.Verbosef("reindexing %s", dir)
	progress := o.app.Progress("reindexing")
	opts := seglog.ReindexOptions{DryRun: o.DryRun, IndexIntervalBytes: int(o.interval), Progress: progress.Update}
	if one {
		opts.Only = []int64{o.only}
	}
	var report seglog.ReindexReport
	if server != nil {
		report, err = server.Reindex(ctx, t.Dir, opts)
	} else {
		opts.IndexIntervalBytes = cmp.Or(opts.IndexIntervalBytes, t.IndexInterval())
		opts.SegmentIndexBytes = t.Settings().SegmentIndexBytes
		report, err = seglog.Reindex(ctx, dir, opts)
	}
	progress.Clear()
	if errors.Is(err, seglog.ErrOption) {
		return app.Hint(app.NotFoundf("%s has no segment with base offset %d", dir, o.only), "logtool ls "+typed.ShellWord(dir))
	}
	if len(report.Segments) > 0 || err == nil { // print partial results before the error
		if printErr := o.print(report); err == nil {
			err = printErr
		}
	}
	if err != nil {
		return notALogHint(err)
	}
	for _, s := range report.Segments {
		if s.WidenedInterval > 0 {
			o.app.Warnf("%s: the entries do not fit into segment.index.bytes, so the interval is widened to %d bytes",
				filepath.Join(dir, s.File), s.WidenedInterval)
		}
	}
	for _, s := range report.Segments {
		if s.Damage != nil {
			return app.Hint(app.Damagef("skipped a damaged range: %v", s.Damage), "logtool verify "+typed.ShellWord(dir))
		}
	}
	return nil
}

// print prints the report, which may be partial.
func (o *reindexOptions) print(r seglog.ReindexReport) error {
	out := o.app.Out
	if out.JSON() {
		return o.emit(r)
	}
	o.app.LogHeading(o.partition)
	transactions := false
	for _, s := range r.Segments {
		transactions = transactions || s.TxnIndex.Before >= 0 || s.TxnIndex.After >= 0
	}
	columns := []app.Column{app.Left("SEGMENT"), app.Left("INDEX"), app.Left("TIMEINDEX")}
	if transactions {
		columns = append(columns, app.Left("TXNINDEX"))
	}
	table := out.Table(columns...)
	for _, s := range r.Segments {
		cells := []any{fmt.Sprintf("%020d", s.BaseOffset), changeText(s.Index), changeText(s.TimeIndex)}
		if transactions {
			cells = append(cells, changeText(s.TxnIndex))
		}
		if s.Damage != nil {
			cells = append(cells, app.Styled(app.Bad, "the log has damage"))
		}
		if err := table.Row(cells...); err != nil {
			return err
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	n := app.Plural(int64(len(r.Segments)), "segment", "segments")
	if o.DryRun {
		return out.Linef("would reindex %s (dry run)", n)
	}
	return out.Linef("%s reindexed", n)
}

// changeText formats the number of entries before and after.
func changeText(c seglog.EntryCounts) string {
	text := func(n int) string {
		if n < 0 {
			return "-"
		}
		return fmt.Sprint(n)
	}
	return text(c.Before) + " -> " + text(c.After)
}

func (o *reindexOptions) emit(r seglog.ReindexReport) error {
	out := o.app.Out
	for _, s := range r.Segments {
		obj := o.app.LogObject("reindexed", o.partition).Int("base_offset", s.BaseOffset).String("file", s.File)
		count := func(name string, c seglog.EntryCounts) {
			for _, n := range []struct {
				name  string
				value int
			}{{name + "_before", c.Before}, {name + "_after", c.After}} {
				if n.value < 0 {
					obj.Null(n.name)
				} else {
					obj.Int(n.name, int64(n.value))
				}
			}
		}
		count("index", s.Index)
		count("time_index", s.TimeIndex)
		count("txn_index", s.TxnIndex)
		if s.WidenedInterval > 0 {
			obj.Int("widened_interval", s.WidenedInterval)
		}
		if s.Damage != nil {
			obj.Text("damage", s.Damage.Error())
		} else {
			obj.Null("damage")
		}
		if err := out.Emit(obj); err != nil {
			return err
		}
	}
	return out.Emit(o.app.LogObject("summary", o.partition).Int("segments", int64(len(r.Segments))).Bool("dry_run", o.DryRun))
}
