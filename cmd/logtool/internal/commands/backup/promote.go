package backup

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

func newPromoteCommand(a *app.App) *cobra.Command {
	var opts seglog.PromoteOptions
	cmd := &cobra.Command{
		Use:   "promote DIR",
		Short: "make a log directory of a standby's copy, without the store",
		Long: `Make a log directory of the copy of a stopped standby. Use it if the writer's directory is
lost, and the store is lost too or has gone back. It asks no store and stops no writer, so
make sure that none is running. It is safe to interrupt and repeat.

The copy may lack the writer's last records, so clients are reset as after a restore to an
earlier time. Serve DIR without a store, or with an empty one. The old one works with
--restore, but only if "logtool restore URL --dry-run" can still read it.

A copy does not have the segments that tiered storage has moved to the store. If there are
any, choose --keep-tiered, with which DIR needs the old store, or --drop-tiered.`,
		Example:           "  logtool promote data --dry-run\n  logtool promote data",
		GroupID:           app.GroupBackup,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not read or write, or DIR is no standby's copy, 2 usage,\n" +
			"3 done, but a partition needs a repair, 5 the standby is running."),
	}
	var keepTiered bool
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		opts.FS = a.FS
		if !keepTiered && !opts.DropTiered && !opts.DryRun {
			if err := refuseTiered(cmd.Context(), a, args[0]); err != nil {
				return err
			}
		}
		return promote(cmd.Context(), a, args[0], opts)
	}
	cmd.Flags().BoolVar(&opts.DryRun, "dry-run", false, "describe the copy, and change nothing")
	cmd.Flags().BoolVar(&opts.DropTiered, "drop-tiered", false, "give up the segments that are only in the store")
	cmd.Flags().BoolVar(&keepTiered, "keep-tiered", false, "go on reading those segments from the old store")
	cmd.MarkFlagsMutuallyExclusive("drop-tiered", "keep-tiered")
	return cmd
}

// refuseTiered makes the operator choose, because a promotion cannot be repeated with the other flag.
func refuseTiered(ctx context.Context, a *app.App, dir string) error {
	p, err := seglog.Promote(ctx, dir, seglog.PromoteOptions{DryRun: true, FS: a.FS})
	if err != nil || p.Repeated || len(p.Tiered) == 0 {
		return err
	}
	return app.Hint(app.UsageErrorf("the older segments of %.300s are only in the store", strings.Join(p.Tiered, ", ")),
		"--keep-tiered if the store still has them, or --drop-tiered, which gives their records up")
}

func promote(ctx context.Context, a *app.App, dir string, opts seglog.PromoteOptions) error {
	p, err := seglog.Promote(ctx, dir, opts)
	if errors.Is(err, seglog.ErrLocked) {
		return app.Hint(err, "stop the standby first")
	} else if err != nil {
		return err
	}
	if !p.Whole {
		a.Warnf("the standby may have stopped between two points, so some partitions may be older than others")
	}
	if p.Point.IsZero() {
		a.Warnf("this copy has no position, as those of 0.5.0: its logs may show trimmed records, and lack tiered ones")
	}
	text := app.Plural(int64(len(p.Partitions)), "partition", "partitions")
	if !p.Point.IsZero() {
		text += " at " + timeText(p.Point)
	}
	if len(p.Tiered) > 0 {
		text += ", without the tiered segments of " + strings.Join(p.Tiered, ", ")
	}
	switch out := a.Out; {
	case out.JSON():
		obj := out.Object("promoted").Text("directory", dir)
		addTime(obj, "time", p.Point)
		obj.Int("partitions", int64(len(p.Partitions))).Int("tiered", int64(len(p.Tiered)))
		err = out.Emit(obj.Bool("whole", p.Whole).Flag("dry_run", opts.DryRun).Flag("repeated", p.Repeated))
	case p.Repeated:
		err = out.Linef("%s is already promoted; nothing was changed", dir)
	case opts.DryRun:
		err = out.Linef("would promote %s: %s", dir, text)
	default:
		err = out.Linef("promoted %s: %s", dir, text)
	}
	if len(p.Damaged) > 0 {
		return app.Hint(app.Damagef("%w", oneLine{errors.Join(p.Damaged...)}), "logtool repair "+typed.ShellWord(dir))
	}
	if !opts.DryRun {
		a.Suggest("logtool serve " + typed.ShellWord(dir))
	}
	return err
}
