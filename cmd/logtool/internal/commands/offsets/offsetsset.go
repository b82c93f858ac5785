package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

type offsetsSetOptions struct {
	offsetsFlags
	offset      app.OffsetFlag
	metadata    string
	leaderEpoch int32
}

func newOffsetsSetCommand(a *app.App) *cobra.Command {
	opts := offsetsSetOptions{offsetsFlags: offsetsFlags{app: a}}
	cmd := &cobra.Command{
		Use:   "set DIR GROUP TOPIC PARTITION --offset OFFSET",
		Short: "commit one offset",
		Long: `Commit an offset for a group, as a consumer with manually assigned partitions does. The
group is created if it does not exist. Unlike reset, set also commits an offset that is
out of range.

For a share group it sets the start offset. A new group is one only with --share.`,
		Example:           "  logtool offsets set /var/lib/kafka billing orders 0 --offset 41022\n  logtool offsets set /var/lib/kafka billing orders 0 --offset @2026-09-01",
		Args:              args("DIR", "GROUP", "TOPIC", "PARTITION"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus(offsetsWriteStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			tp, err := topicPartition(args[2], args[3])
			if err != nil {
				return err
			}
			d, err := opts.open(cmd.Context(), args[0], args[1:2], args[2:3])
			if err != nil {
				return err
			}
			return d.Close(opts.set(cmd.Context(), d, args[1], tp))
		},
	}
	opts.addChangeFlags(cmd, safety.YesAnyway)
	opts.addShareFlag(cmd)
	cmd.Flags().Var(app.NewPastOffsetFlag(&opts.offset, a.Now), "offset", "the next offset to read: start, end, N, -N from the end, or @TIME")
	cmd.Flags().StringVar(&opts.metadata, "metadata", "", "metadata string to store with the offset")
	cmd.Flags().Int32Var(&opts.leaderEpoch, "leader-epoch", -1, "leader epoch of the last consumed record; -1 means unknown")
	cobra.CheckErr(cmd.MarkFlagRequired("offset"))
	app.CompleteFlag(cmd, "offset", "start", "end")
	return cmd
}

func (o *offsetsSetOptions) set(ctx context.Context, d *Dir, group string, tp offsetslog.TopicPartition) error {
	offset, err := o.resolve(d, tp)
	if err != nil {
		return err
	}
	isShare, err := o.changesShare(ctx, d, group)
	if err != nil {
		return fmt.Errorf("group %q: %w", group, err)
	}
	before, commit := offsetslog.Committed{Offset: -1}, (*Dir).Commit
	var fetched []offsetslog.Fetched
	switch {
	case !isShare:
		fetched, err = d.Fetch(ctx, offsetslog.FetchRequest{Group: group, Partitions: []offsetslog.TopicPartition{tp}})
	case o.metadata != "" || o.leaderEpoch != -1:
		err = app.UsageErrorf("a share group stores neither --metadata nor --leader-epoch")
	default:
		commit = (*Dir).setStarts
		if fetched, err = d.fetchShare(ctx, group); err == nil && d.cluster != nil {
			err = d.checkShareEmpty(ctx, group)
		}
	}
	if err != nil {
		return err
	}
	for _, f := range fetched {
		if f.TopicPartition == tp {
			before = f.Committed
		}
	}
	isNew := d.warnIfNew(ctx, group, isShare)
	if !o.DryRun {
		err = o.write(ctx, d, group, func(d *Dir) error {
			return commit(d, ctx, offsetslog.CommitRequest{Group: group, Offsets: []offsetslog.Commit{{
				TopicPartition: tp, Offset: offset, LeaderEpoch: o.leaderEpoch, Metadata: o.metadata, TopicID: before.TopicID,
			}}})
		})
	}
	if err != nil {
		return err
	}
	out := o.app.Out
	if out.JSON() {
		obj := out.Object("committed").Text("group", group).Text("topic", tp.Topic).Int("partition", int64(tp.Partition))
		app.OptionalInt(obj, "old_offset", before.Offset)
		return out.Emit(obj.Int("offset", offset).Flag("new_group", isNew).Flag("dry_run", o.DryRun))
	}
	remark := ""
	if o.DryRun {
		remark = " (dry run)"
	}
	return out.Linef("group %s, %s: %s -> %d%s", app.Escaped(group), app.Escaped(tp.String()), app.OrDash(before.Offset), offset, remark)
}

// resolve resolves --offset in the partition's log, and warns if it is out of range.
func (o *offsetsSetOptions) resolve(d *Dir, tp offsetslog.TopicPartition) (int64, error) {
	log, err := d.reader(tp)
	if err != nil {
		if o.offset.Base != app.OffsetAbsolute || o.offset.N < 0 || d.cluster != nil {
			return 0, err
		}
		if !errors.Is(err, seglog.ErrNoPartition) { // no warning: it may be on another broker, or be created later
			o.app.Warnf("cannot check whether %s contains offset %d: %v", tp, o.offset.N, err)
		}
		return o.offset.N, nil
	}
	offset, found, err := o.offset.Resolve(log)
	if err != nil {
		return 0, err
	}
	if !found {
		o.app.Warnf("%s has no record at or after that time: using the log end offset", tp)
	}
	if at := log.Offsets(); offset < at.Start || offset > at.End {
		o.app.Warnf("%d is outside of %s, which holds [%d, %d): consumers will reset it", offset, tp, at.Start, at.End)
	}
	return offset, nil
}

type offsetsDeleteOptions struct {
	offsetsFlags
}

func newOffsetsDeleteCommand(a *app.App) *cobra.Command {
	opts := offsetsDeleteOptions{offsetsFlags: offsetsFlags{app: a}}
	cmd := &cobra.Command{
		Use:   "delete DIR GROUP [TOPIC [PARTITION]]",
		Short: "delete a group, or some of its offsets",
		Long: `Delete a group with all its committed offsets, or only its offsets for one topic or
partition.

On a terminal it asks for confirmation. In a script, pass --yes.`,
		Example:           "  logtool offsets delete /var/lib/kafka billing --dry-run\n  logtool offsets delete /var/lib/kafka billing orders 3 --yes",
		Args:              args("DIR", "GROUP", "TOPIC?", "PARTITION?"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus(offsetsWriteStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.run(cmd.Context(), args)
		},
	}
	opts.addChangeFlags(cmd, safety.YesAsks)
	return cmd
}

func (o *offsetsDeleteOptions) run(ctx context.Context, args []string) error {
	if !o.DryRun && !o.Yes && !o.app.StdinTerminal {
		return app.UsageErrorf("stdin is not a terminal: pass --yes to delete, or --dry-run to preview")
	}
	meant := func(offsetslog.TopicPartition) bool { return true }
	switch len(args) {
	case 3:
		meant = func(tp offsetslog.TopicPartition) bool { return tp.Topic == args[2] }
	case 4:
		one, err := topicPartition(args[2], args[3])
		if err != nil {
			return err
		}
		meant = func(tp offsetslog.TopicPartition) bool { return tp == one }
	}
	d, err := o.open(ctx, args[0], args[1:2], []string{})
	if err != nil {
		return err
	}
	return d.Close(o.delete(ctx, d, args[1], meant, args[2:]))
}

func (o *offsetsDeleteOptions) delete(ctx context.Context, d *Dir, group string, meant func(offsetslog.TopicPartition) bool, part []string) error {
	all := len(part) == 0
	g, err := d.DescribeGroup(ctx, group)
	if err != nil {
		if errors.Is(err, offsetslog.ErrGroupNotFound) {
			err = d.withNearestGroup(ctx, app.NotFoundf("no group %q", group), group)
		}
		return err
	}
	var fetched []offsetslog.Fetched
	switch {
	case g.Type != offsetslog.ShareGroup:
		fetched, err = d.Fetch(ctx, offsetslog.FetchRequest{Group: group})
	case len(part) > 1:
		err = app.UsageErrorf("%q is a share group, whose offsets can be deleted only for a whole topic", group)
	default:
		fetched, err = d.fetchShare(ctx, group)
	}
	if err != nil {
		return err
	}
	var gone []offsetslog.Fetched
	var tps []offsetslog.TopicPartition
	for _, f := range fetched {
		if meant(f.TopicPartition) {
			gone, tps = append(gone, f), append(tps, f.TopicPartition)
		}
	}
	if len(gone) == 0 && !all {
		return app.NotFoundf("group %q has no such committed offset", group)
	}
	o.warnOfHolds(ctx, d, group, tps, all)
	if o.DryRun {
		if g.State != offsetslog.Empty {
			return fmt.Errorf("group %q has members, and a broker is running: %w; %s", group, offsetslog.ErrNonEmptyGroup, kafka.StopConsumers)
		}
		return o.print(group, gone, all)
	}
	if !o.Yes {
		if err := o.ask(ctx, group, len(gone), all); err != nil {
			return err
		}
	}
	if all {
		tps = nil
	}
	err = o.write(ctx, d, group, func(d *Dir) error { return d.Delete(ctx, g.GroupListing, tps) })
	if errors.Is(err, offsetslog.ErrNonEmptyGroup) || errors.Is(err, offsetslog.ErrSubscribed) {
		return fmt.Errorf("group %q: %w; %s", group, err, kafka.StopConsumers)
	} else if err != nil {
		return err
	}
	return o.print(group, gone, all)
}

// warnOfHolds names the topics in which the group is left without offsets, and therefore holds every record.
func (o *offsetsDeleteOptions) warnOfHolds(ctx context.Context, d *Dir, group string, gone []offsetslog.TopicPartition, all bool) {
	if all {
		gone = slices.Concat(gone, d.partitions)
	}
	topics := make([]string, len(gone))
	for i, tp := range gone {
		topics[i] = tp.Topic
	}
	for _, topic := range d.HeldTopics(ctx, group, topics) {
		o.app.Notef("warning: group %q still holds %s, and without an offset it holds every record; to end that, remove it from %s with logtool topics alter",
			group, topic, properties.RetentionGroups)
	}
}

// ask prompts for confirmation.
func (o *offsetsDeleteOptions) ask(ctx context.Context, group string, offsets int, all bool) error {
	what := app.Plural(int64(offsets), "offset", "offsets") + " of group " + app.Escaped(group)
	if all {
		what = "group " + app.Escaped(group) + " with " + app.Plural(int64(offsets), "offset", "offsets")
	}
	return o.app.Confirm(ctx, "delete "+what+"?", "nothing was deleted")
}

func (o *offsetsDeleteOptions) print(group string, gone []offsetslog.Fetched, all bool) error {
	out := o.app.Out
	deleted := "deleted"
	if o.DryRun {
		deleted = "would delete"
	}
	for _, f := range gone {
		var err error
		if out.JSON() {
			err = out.Emit(out.Object("deleted_offset").Text("group", group).Text("topic", f.Topic).
				Int("partition", int64(f.Partition)).Int("offset", f.Offset).Bool("dry_run", o.DryRun))
		} else {
			err = out.Linef("%s %s of %s (offset %d)", deleted, app.Escaped(f.TopicPartition.String()), app.Escaped(group), f.Offset)
		}
		if err != nil {
			return err
		}
	}
	if !all {
		return nil
	}
	if out.JSON() {
		return out.Emit(out.Object("deleted_group").Text("group", group).Int("offsets", int64(len(gone))).Bool("dry_run", o.DryRun))
	}
	return out.Linef("%s group %s", deleted, app.Escaped(group))
}

// addChangeFlags adds the flags of the commands that change offsets.
func (f *offsetsFlags) addChangeFlags(cmd *cobra.Command, yes string) {
	f.add(cmd)
	f.AddConfirmFlags(cmd, yes)
	f.AddReplicasFlag(cmd)
}

// open opens the offsets for a change or its dry run, and runs all safety checks before anything is
// written. nil groups means all groups; nil topics means the topics for which they have offsets.
func (f *offsetsFlags) open(ctx context.Context, path string, groups, topics []string) (*Dir, error) {
	if kafka.IsURL(path) {
		return f.connect(ctx, path, topics)
	}
	p, err := f.place(path)
	if err != nil {
		return nil, err
	}
	if p.broker && p.present > 0 {
		if err := f.checkChange(ctx, path, p, groups, topics); err != nil {
			return nil, err
		}
	}
	switch {
	case f.DryRun && p.present == 0 && !p.broker: // the real run would create the topic
		p.count = cmp.Or(p.count, usualPartitions)
		return f.openToLook(path, p)
	case f.DryRun || len(p.dirs) > 1:
		return f.look(ctx, path)
	}
	return f.change(ctx, p.dirs[0].Path)
}

func (f *offsetsFlags) checkChange(ctx context.Context, path string, p offsetsPlace, groups, topics []string) error {
	if err := f.inferCount(ctx, path, &p); err != nil {
		return err
	}
	d, err := f.openToLook(path, p)
	if err != nil {
		return err
	}
	defer d.logs.Close()
	named := groups != nil
	if !named {
		all, _ := d.Groups(ctx) // the command itself reports read errors
		for _, g := range all {
			groups = append(groups, g.Group)
		}
	}
	written, read, shares := map[int32]bool{}, map[string]bool{}, false
	for _, topic := range topics {
		read[topic] = true
	}
	for _, group := range groups {
		written[offsetslog.PartitionFor(group, p.count)] = true
		committed, _ := d.Fetch(ctx, offsetslog.FetchRequest{Group: group})
		if named && (f.share || d.isShare(ctx, group)) {
			shares = true
			committed, _ = d.fetchShare(ctx, group)
		}
		for _, c := range committed {
			read[c.Topic] = read[c.Topic] || topics == nil
		}
	}
	for _, tp := range p.partitions {
		if t := p.targets[tp]; t.Topic == offsetslog.Topic && written[t.Partition] || t.Topic == share.Topic && shares {
			err = f.Allow([]logdir.Target{t}, f.CheckReplicas, f.CheckEnd)
		} else if read[t.Topic] && !f.DryRun {
			err = f.CheckEnd(t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write removes a group's members and applies change. If several log directories were named, they are
// open read-only, so it opens the one that holds the group for writing.
func (f *offsetsFlags) write(ctx context.Context, d *Dir, group string, change func(*Dir) error) error {
	if d.cluster != nil { // the broker refuses a change that would disturb members
		return change(d)
	}
	if d.dir != nil {
		if err := d.empty(ctx, group); err != nil {
			return err
		}
		return change(d)
	}
	t, here := d.targets[offsetslog.TopicPartition{Topic: offsetslog.Topic, Partition: offsetslog.PartitionFor(group, d.count)}]
	if !here {
		return offsetslog.ErrNotCoordinator
	}
	f.partitions = int64(d.count)
	one, err := f.change(ctx, t.Home.Path)
	if err != nil {
		return err
	}
	return one.Close(f.write(ctx, one, group, change))
}

// maxSearches is how many new groups of one run are compared with all others. An import may have thousands.
const maxSearches = 10

// warnIfNew warns of a group that does not exist yet, which is often a typo.
func (d *Dir) warnIfNew(ctx context.Context, group string, isShare bool) bool {
	if _, err := d.DescribeGroup(ctx, group); !errors.Is(err, offsetslog.ErrGroupNotFound) {
		return false
	}
	plain := func(name string) string { return strings.ToLower(strings.TrimSpace(name)) }
	if d.spellings == nil {
		d.spellings = map[string]string{}
		for _, g := range d.groupsAtOpen(ctx) {
			d.spellings[plain(g.Group)] = g.Group
		}
	}
	text := fmt.Sprintf("group %q is new", group)
	similar := d.spellings[plain(group)]
	if similar == "" && d.searches < maxSearches {
		d.searches++
		similar = app.Nearest(group, slices.Sorted(maps.Values(d.spellings)))
	}
	if similar != "" {
		text += fmt.Sprintf("; did you mean %q?", similar)
	}
	if !isShare {
		text += " (for share consumers, pass --share)"
	}
	d.app.Warnf("%s", text)
	return true
}

// groupsAtOpen lists the readable groups without opening more logs for writing.
func (d *Dir) groupsAtOpen(ctx context.Context) []offsetslog.GroupListing {
	if d.dir != nil {
		look, err := (&offsetsFlags{app: d.app}).openToLook(d.path, d.offsetsPlace)
		if err != nil {
			return nil
		}
		defer look.logs.Close()
		d = look
	}
	groups, _ := d.Groups(ctx)
	return groups
}
