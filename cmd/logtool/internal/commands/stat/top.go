package stat

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
)

type topOptions struct {
	app      *app.App
	topics   []string
	order    *app.EnumFlag
	limit    int64
	segments bool
}

func newTopCommand(a *app.App) *cobra.Command {
	opts := topOptions{app: a, order: app.NewEnum("size", "size", "growth")}
	cmd := &cobra.Command{
		Use:   "top PATH...",
		Short: "which topics take the disk, and what retention will free",
		Long: `Show which topics take the disk, which fill it, what retention will free and when, and
what holds it up. Nothing is written, and a broker may be at work.

SIZE counts the .log files. LAST HOUR is what was written in the last hour, by the times
of the records, and PER HOUR the average of the last day. If nobody writes, both count
back from the last write. DUE NOW is what the next round of retention deletes. IN 24H
includes it, and NEXT is the first deletion after it, if nothing more is written.

A broker's default retention is in its server.properties. Name that file as PATH, or
top assumes Kafka's 7 days and marks them with a question mark.`,
		Example:           "  logtool top /var/lib/kafka/data\n  logtool top /etc/kafka/server.properties --topic orders --segments",
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log cannot be read for damage, 4 no such topic."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	logdir.AddTopicFlag(cmd, &opts.topics)
	app.AddLimitFlag(cmd, &opts.limit, "topics")
	app.AddEnumFlag(cmd, cmd.Flags(), opts.order, "sort", "", "what comes first")
	cmd.Flags().BoolVar(&opts.segments, "segments", false, "list each segment with the time at which retention deletes it")
	return cmd
}

func (o *topOptions) run(ctx context.Context, args []string) error {
	s, err := logdir.SelectWhole(o.app, args, o.topics)
	if err != nil {
		return err
	}
	if len(o.topics) == 0 {
		s.Logs = s.WithMetadata()
	}
	use, err := measureDiskUse(ctx, s)
	if err != nil {
		return err
	}
	if o.order.Value == "growth" {
		slices.SortStableFunc(use.topics, func(a, b *topicUse) int {
			return cmp.Or(cmp.Compare(b.lastHour, a.lastHour), cmp.Compare(b.perHour, a.perHour))
		})
	}
	switch shown := use.topics[:min(int64(len(use.topics)), o.limit)]; {
	case o.segments:
		o.listSegments(shown)
	case o.app.Out.JSON():
		o.emit(shown, use)
	default:
		o.print(shown, use)
	}
	for _, d := range s.Dirs {
		o.tellDisk(d)
	}
	return cmp.Or(o.app.Out.Flush(), s.Unread())
}

func (o *topOptions) print(shown []*topicUse, use *diskUse) {
	out := o.app.Out
	table := out.Table(app.Left("TOPIC"), app.Right("SIZE"), app.Right("SHARE"), app.Right("LAST HOUR"), app.Right("PER HOUR"), app.Left("RETENTION"),
		app.Right("DUE NOW"), app.Right("IN 24H"), app.Left("NEXT"))
	for _, u := range shown {
		next := "-"
		if u.nextDue != never {
			next = out.Size(u.nextSize) + " at " + app.TimeTextSeconds(u.nextDue)
		}
		table.Row(u.name, out.Size(u.size), percent(u.size, use.size), out.Size(u.lastHour), out.Size(u.perHour), u.retentionText(),
			out.Size(u.dueNow), out.Size(u.dueInDay), next)
	}
	table.Flush()
	out.Linef("")
	var lastHour, dueNow int64
	for _, u := range use.topics {
		if lastHour, dueNow = lastHour+u.lastHour, dueNow+u.dueNow; len(u.held.List) > 0 {
			out.Linef("%s %s", out.Paint(app.Bad, "held up:"), &u.held)
		}
	}
	out.Linef("%s in all; %s written in the hour before %s; %s due now", out.Size(use.size), out.Size(lastHour), app.TimeTextSeconds(use.until), out.Size(dueNow))
	freeable := int64(0)
	for _, u := range use.topics {
		if u.settings.PolicyKnown && u.settings.CleanupPolicy == seglog.CleanupDelete && !brokermeta.IsInternal(u.name) {
			freeable += u.size
		}
	}
	out.Linef("trim --free can free at most %s, which is all of the topics with the policy delete", out.Size(freeable))
	o.tellAssumed(shown)
}

func (o *topOptions) tellAssumed(shown []*topicUse) {
	if slices.ContainsFunc(shown, (*topicUse).assumed) {
		o.app.Out.Linef("? the directory does not say it: name the broker's server.properties to be sure")
	}
}

func (o *topOptions) emit(shown []*topicUse, use *diskUse) {
	for _, u := range shown {
		obj := o.app.Out.Object("topic_usage").Text("topic", u.name).Int("partitions", int64(len(u.logs))).Int("size", u.size).
			Int("last_hour", u.lastHour).Int("per_hour", u.perHour).Time("measured_until", use.until).
			String("retention", u.retentionText()).Bool("retention_assumed", u.assumed()).
			Int("due_now", u.dueNow).Int("due_in_24h", u.dueInDay).Time("next_due", u.nextDue).Int("next_size", u.nextSize)
		o.app.Out.Emit(obj.Value("held_by", append([]string{}, u.held.List...)))
	}
}

func (o *topOptions) listSegments(shown []*topicUse) {
	out := o.app.Out
	table := out.Table(app.Left("LOG"), app.Right("BASE OFFSET"), app.Right("NEXT OFFSET"), app.Right("SIZE"), app.Left("LAST TIME"), app.Left("RETENTION"), app.Left("DUE"))
	for _, u := range shown {
		for _, l := range u.logs {
			for _, s := range l.segments {
				due := app.TimeTextSeconds(s.due)
				if s.expired {
					due = "now"
				}
				if out.JSON() {
					out.Emit(o.app.LogObject("segment_due", l.Name()).Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
						Int("size", s.Size).Time("last_time", s.MaxTimestamp).Time("due", s.due).Bool("retention_assumed", u.assumed()))
				} else {
					table.Row(l.Name(), s.BaseOffset, s.NextOffset, out.Size(s.Size), app.TimeTextSeconds(s.MaxTimestamp), u.retentionText(), due)
				}
			}
		}
	}
	if !out.JSON() {
		table.Flush()
		o.tellAssumed(shown)
	}
}

// tellDisk says how much space is left, and what takes some without being part of a log.
func (o *topOptions) tellDisk(d *logdir.Dir) {
	out, running := o.app.Out, logdir.HeldByWriter(o.app.FS, d.Path)
	free, err := o.app.FS.FreeSpace(d.Path)
	if err != nil {
		o.app.Warnf("%v", err)
		return
	}
	leftovers := leftoverBytes(d)
	if out.JSON() {
		out.Emit(out.Object("disk").Text("directory", d.Path).Int("free", free).Int("leftovers", leftovers).Bool("running", running))
		return
	}
	text := out.Size(free) + " free"
	if leftovers > 0 {
		text += "; " + out.Size(leftovers) + " in leftovers and foreign files (see ls --all)"
	}
	if !running {
		text += "; nobody has it open, so no retention runs"
	}
	out.Linef("%s: %s", d.Path, text)
}

// leftoverBytes adds up stray and deleted partitions, and files that no log uses.
func leftoverBytes(d *logdir.Dir) (n int64) {
	add := func(dir string, all bool) {
		entries, _ := d.App.FS.ReadDir(dir) // it may have been removed meanwhile
		for _, e := range entries {
			f, ours := layout.ParseFile(e.Name())
			if !all && (ours && f.State == layout.Live || !ours && strings.HasPrefix(e.Name(), "seglog.")) {
				continue
			}
			if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
				n += info.Size()
			}
		}
	}
	add(d.Path, false)
	for _, p := range d.Partitions {
		add(d.PartitionPath(p), false)
	}
	for _, other := range d.Others {
		add(filepath.Join(d.Path, other.Name), true)
	}
	return n
}
