package stat

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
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
		Short: "show disk usage by topic, and what retention will free",
		Long: `Show the disk usage and growth of each topic, what retention will free and when, and what
blocks it. Nothing is written, so a broker may be running.

SIZE counts the .log files. LAST HOUR is the size written in the last hour, by record
timestamps, and PER HOUR is the average over the last day. If no writer is running, both
count back from the last write. DUE NOW is what the next retention check deletes. IN 24H
includes DUE NOW. NEXT is the first deletion after that, if nothing more is written.
Nothing is due that a group of seglog.retention.groups holds; a line gives its size.
What compaction would free is not counted: "logtool compact --dry-run" shows that.

For a tiered topic, SIZE and what is due count the local disk, and include what local
retention offloads. OFFLOADED is the size that is only in the store, which top does not read.

A broker's default retention is in its server.properties. Pass that file as PATH;
otherwise top assumes Kafka's 7 days and marks the value with a question mark. A directory
of logtool serve or of a program records its retention. Nothing is due in a program's single
log, which deletes only when the program asks for that.`,
		Example:           "  logtool top /var/lib/kafka/data\n  logtool top /etc/kafka/server.properties --topic orders --segments",
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log is damaged, 4 no such topic."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	selection.AddTopicFlag(cmd, &opts.topics)
	app.AddLimitFlag(cmd, &opts.limit, "topics")
	app.AddEnumFlag(cmd, cmd.Flags(), opts.order, "sort", "", "sort order")
	cmd.Flags().BoolVar(&opts.segments, "segments", false, "list each segment with the time at which retention deletes it")
	return cmd
}

func (o *topOptions) run(ctx context.Context, args []string) error {
	s, err := selection.SelectWhole(o.app, args, o.topics)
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
	shown := use.topics[:min(int64(len(use.topics)), o.limit)]
	switch {
	case o.segments:
		o.listSegments(shown)
	case o.app.Out.JSON():
		o.emit(shown, use)
	default:
		o.print(shown, use)
	}
	for _, d := range s.Dirs {
		o.printDisk(d)
	}
	o.suggestCompaction(s, shown)
	return cmp.Or(o.app.Out.Flush(), s.Unread())
}

// suggestCompaction names the command that shows what a compaction would free, which top cannot know without
// reading the keys. It does so for the first compacted topic that is shown.
func (o *topOptions) suggestCompaction(s *selection.Selection, shown []*topicUse) {
	i := slices.IndexFunc(shown, func(u *topicUse) bool {
		return u.size > 0 && u.settings.CleanupPolicy.Compacts() && !brokermeta.IsInternal(u.name)
	})
	if i < 0 || o.app.Out.JSON() {
		return
	}
	args := s.String()
	if first := shown[i].logs[0]; len(s.Dirs) > 0 || (len(shown[i].logs) > 1 && first.Topic != "") {
		args += " --topic " + first.Topic
	} else {
		args = typed.ShellWord(first.Path)
	}
	o.app.Suggest(fmt.Sprintf("logtool compact %s --dry-run  # shows what compaction would free of %s", args, shown[i].name))
}

func (o *topOptions) print(shown []*topicUse, use *diskUse) {
	out := o.app.Out
	columns := []app.Column{app.Left("TOPIC"), app.Right("SIZE"), app.Right("SHARE"), app.Right("LAST HOUR"), app.Right("PER HOUR"), app.Left("RETENTION"),
		app.Right("DUE NOW"), app.Right("IN 24H"), app.Left("NEXT")}
	var offloaded int64
	for _, u := range use.topics {
		offloaded += u.offloaded
	}
	if offloaded > 0 {
		columns = slices.Insert(columns, 3, app.Right("OFFLOADED"))
	}
	table := out.Table(columns...)
	for _, u := range shown {
		next := "-"
		if u.nextDue != never {
			next = out.Size(u.nextSize) + " at " + app.TimeTextSeconds(u.nextDue)
		}
		cells := []any{u.name, out.Size(u.size), percent(u.size, use.size), out.Size(u.lastHour), out.Size(u.perHour), u.retentionText(),
			out.Size(u.dueNow), out.Size(u.dueInDay), next}
		if offloaded > 0 {
			cells = slices.Insert(cells, 3, any(out.Size(u.offloaded)))
		}
		table.Row(cells...)
	}
	table.Flush()
	out.Linef("")
	var lastHour, dueNow int64
	for _, u := range use.topics {
		if lastHour, dueNow = lastHour+u.lastHour, dueNow+u.dueNow; len(u.held.List) > 0 {
			out.Linef("%s %s", out.Paint(app.Bad, "held up:"), &u.held)
		}
		for _, group := range slices.Sorted(maps.Keys(u.groupBytes)) {
			out.Linef("group %q holds %s of %s", group, out.Size(u.groupBytes[group]), u.name)
		}
	}
	out.Linef("%s in total; %s written in the hour before %s; %s due now", out.Size(use.size), out.Size(lastHour), app.TimeTextSeconds(use.until), out.Size(dueNow))
	if offloaded > 0 {
		out.Linef("%s more is only in the remote store", out.Size(offloaded))
	}
	o.printFreeable(use)
	o.printAssumed(shown)
}

// printFreeable follows the rules of trim --free.
func (o *topOptions) printFreeable(use *diskUse) {
	var all, ifNamed int64
	for _, u := range use.topics {
		if !u.settings.PolicyKnown || u.settings.CleanupPolicy != seglog.CleanupDelete || brokermeta.IsInternal(u.name) {
			continue
		}
		for _, l := range u.logs {
			for _, s := range l.segments {
				if s.Remote { // trim --free skips tiered logs
					break
				}
				all += s.Size
				if u.settings.ByProgram && l.Implicit && len(o.topics) == 0 {
					ifNamed += s.Size
				}
			}
		}
	}
	out := o.app.Out
	out.Linef("trim --free can free at most %s, the total of the topics with cleanup.policy=delete", out.Size(all))
	if ifNamed > 0 {
		out.Linef("trim takes %s of that only if --topic selects it, because an embedding program has set no retention there", out.Size(ifNamed))
	}
}

func (o *topOptions) printAssumed(shown []*topicUse) {
	if slices.ContainsFunc(shown, (*topicUse).assumed) {
		o.app.Out.Linef("? assumed from Kafka's defaults: pass the broker's server.properties for the real value")
	}
}

func (o *topOptions) emit(shown []*topicUse, use *diskUse) {
	for _, u := range shown {
		obj := o.app.Out.Object("topic_usage").Text("topic", u.name).Int("partitions", int64(len(u.logs))).Int("size", u.size).
			Int("last_hour", u.lastHour).Int("per_hour", u.perHour).Time("measured_until", use.until).
			String("retention", u.retentionText()).Bool("retention_assumed", u.assumed()).
			Int("due_now", u.dueNow).Int("due_in_24h", u.dueInDay).Time("next_due", u.nextDue).Int("next_size", u.nextSize)
		if u.offloaded > 0 {
			obj.Int("offloaded_size", u.offloaded)
		}
		if len(u.groupBytes) > 0 {
			obj.Value("group_held_bytes", u.groupBytes)
		}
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
				if s.offloads {
					due += ", to the store"
				} else if s.Offloaded {
					due += " (offloaded)"
				}
				if out.JSON() {
					out.Emit(o.app.LogObject("segment_due", l.Name()).Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
						Int("size", s.Size).Time("last_time", s.MaxTimestamp).Time("due", s.due).Bool("retention_assumed", u.assumed()).
						Flag("offloaded", s.Offloaded).Flag("due_to_offload", s.offloads))
				} else {
					table.Row(l.Name(), s.BaseOffset, s.NextOffset, out.Size(s.Size), app.TimeTextSeconds(s.MaxTimestamp), u.retentionText(), due)
				}
			}
		}
	}
	if !out.JSON() {
		table.Flush()
		o.printAssumed(shown)
	}
}

// printDisk prints the free space, and the space used by files that belong to no log.
func (o *topOptions) printDisk(d *logdir.Dir) {
	out, running := o.app.Out, ondisk.HeldByWriter(o.app.FS, d.Path)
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
		text += "; no writer is running, so retention is not applied"
	}
	out.Linef("%s: %s", d.Path, text)
}

// leftoverBytes adds up stray and deleted partitions, and files that no log uses.
func leftoverBytes(d *logdir.Dir) (n int64) {
	add := func(dir string, all bool) {
		entries, _ := d.App.FS.ReadDir(dir) // it may have been deleted since it was listed
		for _, e := range entries {
			f, ours := layout.ParseFile(e.Name())
			if !all && (ours && f.State == layout.Live || !ours && strings.HasPrefix(e.Name(), "seglog.") || keyindex.IsFile(e.Name())) {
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
