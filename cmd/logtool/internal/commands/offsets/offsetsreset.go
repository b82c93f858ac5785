package offsets

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// resetFlags are the flags that reset and import share.
type resetFlags struct {
	offsetsFlags
	clamp, execute bool
}

func (f *resetFlags) add(cmd *cobra.Command) {
	f.addChangeFlags(cmd, safety.YesActs)
	f.addShareFlag(cmd)
	cmd.Flags().BoolVar(&f.clamp, "clamp", false, "replace an out-of-range offset with the nearest valid one, as Kafka's tool does")
	cmd.Flags().BoolVar(&f.execute, "execute", false, "the same as --yes")
}

// open opens the offsets. The run is a dry run unless --yes or --execute is set; --dry-run overrides
// both.
func (f *resetFlags) open(ctx context.Context, path string, groups, topics []string) (*Dir, error) {
	f.execute = (f.execute || f.Yes) && !f.DryRun
	f.DryRun = !f.execute
	if len(topics) > 0 && !kafka.IsURL(path) {
		logdir.CoverTopics(f.app, path, topics...)
	}
	return f.offsetsFlags.open(ctx, path, groups, topics)
}

type offsetsResetOptions struct {
	resetFlags
	groups, topics                   []string
	allGroups                        bool
	toEarliest, toLatest, toCurrent  bool
	toOffset, shiftBy                int64
	toDatetime, byDuration, fromFile string
}

// resetModes are the flags that select the new offset. Exactly one is required.
var resetModes = []string{"to-earliest", "to-latest", "to-current", "to-offset", "shift-by", "to-datetime", "by-duration", "from-file"}

func newOffsetsResetCommand(a *app.App) *cobra.Command {
	opts := offsetsResetOptions{resetFlags: resetFlags{offsetsFlags: offsetsFlags{app: a}}}
	cmd := &cobra.Command{
		Use:   "reset DIR (--group GROUP | --all-groups) MODE",
		Short: "move committed offsets to the start, the end, a time or an offset",
		Long: `Reset committed offsets. Without --yes, it only shows the changes.

The flags are those of kafka-consumer-groups.sh --reset-offsets. It resets the topics that
--topic names, or else all topics for which the group has offsets. If the new offset of a
partition is out of range, that partition is not changed. --clamp uses the nearest valid
offset instead, as Kafka's tool always does.

A group with members cannot be reset. A queue or a consumer that runs in the program of
seglog's server counts as one. When the broker is stopped, groups have no members.

For a share group it moves the start offsets, and forgets which later records were finished.
A new group is a classic one unless you pass --share. --all-groups leaves share groups out.`,
		Example: `  logtool offsets reset /var/lib/kafka --group billing --to-earliest
  logtool offsets reset /var/lib/kafka --group billing --topic orders:0,1 --shift-by -100 --execute
  logtool offsets reset kafka://localhost:9092 --group workers --share --topic jobs --to-earliest --yes`,
		Args:              args("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus(offsetsWriteStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.run(cmd, args[0])
		},
	}
	opts.add(cmd)
	flags := cmd.Flags()
	addGroupFlag(cmd, &opts.groups, "reset this `GROUP`; may be repeated")
	flags.BoolVar(&opts.allGroups, "all-groups", false, "reset all groups")
	flags.StringArrayVar(&opts.topics, "topic", nil, "only this `TOPIC`, or some of its partitions, as in orders:0,1; may be repeated")
	flags.BoolVar(&opts.toEarliest, "to-earliest", false, "to the start of the log")
	flags.BoolVar(&opts.toLatest, "to-latest", false, "to the end of the log")
	flags.BoolVar(&opts.toCurrent, "to-current", false, "keep the committed offsets, and use the end of the log where there is none")
	flags.Int64Var(&opts.toOffset, "to-offset", 0, "to this `OFFSET`")
	flags.Int64Var(&opts.shiftBy, "shift-by", 0, "move by `N` offsets; a negative number moves back")
	flags.StringVar(&opts.toDatetime, "to-datetime", "", "to the first record at a `TIME` such as 'yesterday 10:00', or the end of the log")
	flags.StringVar(&opts.byDuration, "by-duration", "", "to the first record in the last `DURATION`: 36h, 7d, P7D or PT36H")
	flags.StringVar(&opts.fromFile, "from-file", "", "to the offsets in a CSV `FILE`, see import")
	cmd.MarkFlagsMutuallyExclusive(resetModes...)
	cmd.MarkFlagsOneRequired(resetModes...)
	cmd.MarkFlagsMutuallyExclusive("group", "all-groups")
	cmd.MarkFlagsMutuallyExclusive("share", "all-groups")
	for _, name := range []string{"to-offset", "shift-by", "to-datetime", "by-duration"} {
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

func (o *offsetsResetOptions) run(cmd *cobra.Command, path string) error {
	if o.fromFile != "" {
		if len(o.topics) > 0 || o.allGroups || len(o.groups) > 1 {
			return app.UsageErrorf("--from-file cannot be combined with --topic, --all-groups or more than one --group")
		}
		i := offsetsImportOptions{resetFlags: o.resetFlags, group: strings.Join(o.groups, "")}
		return i.run(cmd.Context(), path, o.fromFile)
	}
	if len(o.groups) == 0 && !o.allGroups {
		return app.UsageErrorf("pass --group or --all-groups")
	}
	to, err := o.target(cmd)
	if err != nil {
		return err
	}
	topics, err := parseTopics(o.topics)
	if err != nil {
		return err
	}
	d, err := o.open(cmd.Context(), path, o.groups, slices.Collect(maps.Keys(topics)))
	if err != nil {
		return err
	}
	return d.Close(o.reset(cmd.Context(), d, to, topics))
}

func (o *offsetsResetOptions) target(cmd *cobra.Command) (offsetslog.Target, error) {
	switch {
	case o.toEarliest:
		return offsetslog.ToEarliest(), nil
	case o.toLatest:
		return offsetslog.ToLatest(), nil
	case o.toCurrent:
		return offsetslog.ToCurrent(), nil
	case cmd.Flags().Changed("to-offset"):
		return offsetslog.ToOffset(o.toOffset), nil
	case cmd.Flags().Changed("shift-by"):
		return offsetslog.ShiftBy(o.shiftBy), nil
	case o.toDatetime != "":
		ms, err := app.ParsePastTime(strings.TrimPrefix(o.toDatetime, "@"), o.app.Now())
		if err != nil {
			return offsetslog.Target{}, app.UsageErrorf("--to-datetime %q: %w", o.toDatetime, err)
		}
		o.app.NoteTime(o.toDatetime, ms)
		return offsetslog.ToTime(time.UnixMilli(ms)), nil
	case o.byDuration != "":
		d, err := typed.Duration(o.byDuration)
		if now := o.app.Now(); err == nil {
			err = typed.Past(now.Add(-d), now)
		}
		if err != nil {
			return offsetslog.Target{}, app.UsageErrorf("--by-duration %q: %w", o.byDuration, err)
		}
		return offsetslog.ByDuration(d), nil
	}
	return offsetslog.Target{}, app.UsageErrorf("pass one of --%s", strings.Join(resetModes, ", --")) // a flag set to false
}

// parseTopics parses --topic values into partitions by topic. nil means all partitions, and overrides a
// list given for the same topic.
func parseTopics(args []string) (map[string][]int32, error) {
	topics := map[string][]int32{}
	all := map[string]bool{}
	for _, arg := range args {
		topic, list, some := strings.Cut(arg, ":")
		if all[topic] = all[topic] || !some; all[topic] {
			topics[topic] = nil
		}
		if !some {
			continue
		}
		for _, s := range strings.Split(list, ",") {
			n, err := parsePartition(s)
			if err != nil {
				return nil, err
			}
			if !all[topic] {
				topics[topic] = append(topics[topic], n)
			}
		}
	}
	return topics, nil
}

// reset resets the groups one at a time.
func (o *offsetsResetOptions) reset(ctx context.Context, d *Dir, to offsetslog.Target, topics map[string][]int32) error {
	groups := app.Unique(o.groups)
	if o.allGroups {
		all, err := d.find(ctx, nil)
		if err != nil {
			return err
		}
		for _, g := range all {
			if g.Type == offsetslog.ShareGroup {
				d.app.Warnf("skipped the share group %q: reset it with --group", g.Group)
			} else if len(topics) > 0 || g.Offsets > 0 {
				groups = append(groups, g.Group)
			}
		}
	}
	t := d.resetTable(&o.resetFlags)
	for _, group := range groups {
		r := offsetslog.ResetRequest{Group: group, To: to}
		if len(topics) > 0 {
			tps, err := d.partitionsOf(ctx, group, topics)
			if err != nil {
				return t.end(err)
			}
			r.Partitions = tps
		}
		if err := t.reset(ctx, r); err != nil {
			return t.end(err)
		}
	}
	return t.end(nil)
}

// partitionsOf expands topics to partitions. For a topic without a list, those are all partitions that
// present in the directory or have a committed offset.
func (d *Dir) partitionsOf(ctx context.Context, group string, topics map[string][]int32) ([]offsetslog.TopicPartition, error) {
	committed, err := d.Fetch(ctx, offsetslog.FetchRequest{Group: group})
	if err != nil {
		return nil, err
	}
	known := slices.Clone(d.partitions)
	for _, f := range committed {
		known = append(known, f.TopicPartition)
	}
	var tps []offsetslog.TopicPartition
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		from := len(tps)
		for _, n := range topics[topic] {
			tps = append(tps, offsetslog.TopicPartition{Topic: topic, Partition: n})
		}
		for _, tp := range known {
			if tp.Topic == topic && topics[topic] == nil {
				tps = append(tps, tp)
			}
		}
		if len(tps) == from {
			var names []string
			for _, tp := range known {
				names = append(names, tp.Topic)
			}
			if d.cluster != nil {
				return nil, app.WithNearest(app.NotFoundf("there is no topic %q", topic), topic, names)
			}
			return nil, app.WithNearest(app.NotFoundf("the directory has no partition of topic %q", topic), topic, names)
		}
		slices.SortFunc(tps[from:], func(a, b offsetslog.TopicPartition) int { return int(a.Partition) - int(b.Partition) })
		tps = append(tps[:from], slices.Compact(tps[from:])...)
	}
	return tps, nil
}

// resetTable resets offsets and prints one row per partition.
type resetTable struct {
	*Dir
	flags       *resetFlags
	table       *app.Table
	rows        int
	failed      int
	damage      bool  // some failures were caused by damage
	unavailable error // a row needed offloaded records, and could not read them
	isNew       bool  // the current group does not exist yet
}

func (d *Dir) resetTable(flags *resetFlags) *resetTable {
	return &resetTable{Dir: d, flags: flags, table: d.app.Out.Table(app.Left("GROUP"), app.Left("TOPIC"), app.Right("PARTITION"), app.Right("OLD"), app.Right("NEW"), app.Right("LAG"))}
}

func (t *resetTable) reset(ctx context.Context, r offsetslog.ResetRequest) error {
	t.isNew = len(r.Partitions) > 0 && t.warnIfNew(ctx, r.Group, t.flags.share)
	rows, err := t.move(ctx, r)
	if err != nil {
		return fmt.Errorf("group %q: %w", r.Group, err)
	}
	if len(rows) == 0 {
		return t.withNearestGroup(ctx, app.NotFoundf("group %q has no committed offset", r.Group), r.Group)
	}
	for _, row := range rows {
		t.rows++
		if row.Err != nil {
			t.failed++
			t.damage = t.damage || app.IsDamage(row.Err)
			if errors.Is(row.Err, seglog.ErrRemoteUnavailable) {
				t.unavailable = row.Err
			}
		}
		if err := t.row(r.Group, row); err != nil {
			return err
		}
	}
	return nil
}

func (t *resetTable) move(ctx context.Context, r offsetslog.ResetRequest) ([]offsetslog.ResetRow, error) {
	r.Clamp, r.Execute = t.flags.clamp, t.dir != nil || t.cluster != nil && !t.flags.DryRun
	isShare, err := t.flags.changesShare(ctx, t.Dir, r.Group)
	if err != nil {
		return nil, err
	}
	if t.dir != nil {
		if err := t.empty(ctx, r.Group); err != nil {
			return nil, err
		}
	}
	if isShare {
		return t.resetShare(ctx, r, !t.flags.DryRun)
	}
	rows, err := t.Reset(ctx, r)
	if err != nil || r.Execute || t.flags.DryRun {
		return rows, err
	}
	// Several directories are open read-only, so Reset only planned. Commit in the one that holds the
	// group.
	commit := offsetslog.CommitRequest{Group: r.Group}
	for _, row := range rows {
		if row.Err == nil {
			commit.Offsets = append(commit.Offsets, offsetslog.Commit{TopicPartition: row.Before.TopicPartition, Offset: row.Offset, LeaderEpoch: -1})
		}
	}
	if len(commit.Offsets) == 0 {
		return rows, nil
	}
	return rows, t.flags.write(ctx, t.Dir, r.Group, func(d *Dir) error { return d.Commit(ctx, commit) })
}

func (t *resetTable) row(group string, row offsetslog.ResetRow) error {
	out, tp := t.app.Out, row.Before.TopicPartition
	if out.JSON() {
		obj := out.Object("reset").Text("group", group).Text("topic", tp.Topic).Int("partition", int64(tp.Partition))
		app.OptionalInt(obj, "old_offset", row.Before.Offset)
		app.OptionalInt(obj, "offset", row.Offset)
		app.OptionalInt(obj, "lag", row.Lag)
		obj.Bool("clamped", row.Clamped).Bool("dry_run", !t.flags.execute).Flag("new_group", t.isNew)
		if row.Err != nil {
			obj.Text("error", row.Err.Error())
		}
		return out.Emit(obj)
	}
	remark := any("")
	switch {
	case row.Err != nil:
		remark = app.Styled(app.Bad, row.Err.Error())
	case row.Clamped:
		remark = "clamped"
	}
	return t.table.Row(app.Escaped(group), app.Escaped(tp.Topic), tp.Partition, app.OrDash(row.Before.Offset), app.OrDash(row.Offset), app.OrDash(row.Lag), remark)
}

// end prints the table even if err stopped the command early, because its rows were applied.
func (t *resetTable) end(err error) error {
	if err := app.EndTable(t.app.Out, t.table, t.rows, err); err != nil {
		return err
	}
	if !t.flags.execute && !t.app.Quiet && t.failed < max(t.rows, 1) {
		t.app.Notef("nothing was changed (dry run); pass --yes to apply")
	}
	if t.unavailable != nil && !t.damage {
		return t.unavailable
	}
	if t.failed > 0 {
		errorf := app.NotFoundf
		if t.damage {
			errorf = app.Damagef
		}
		return errorf("%s left as %s", app.Plural(int64(t.failed), "offset is", "offsets are"), map[bool]string{true: "it is", false: "they are"}[t.failed == 1])
	}
	return nil
}
