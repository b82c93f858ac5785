package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

func newOffsetsGroupsCommand(a *app.App) *cobra.Command {
	flags := offsetsFlags{app: a}
	var limit int64
	cmd := &cobra.Command{
		Use:   "groups DIR",
		Short: "list groups with their state and their numbers of members and offsets",
		Long: `List the groups that have committed offsets, or had members.

While a broker is running, STATE is the state that it last recorded. When it is stopped,
no group has members, so all are Empty. For newer group types STATE only shows whether
the group has members. For a share group, OFFSETS counts the start offsets.`,
		Example:           "  logtool offsets groups /var/lib/kafka\n  logtool offsets groups /var/lib/kafka -o json | jq -r .group",
		Args:              args("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus(offsetsReadStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := flags.look(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return d.Close(d.listGroups(cmd.Context(), limit))
		},
	}
	flags.add(cmd)
	app.AddLimitFlag(cmd, &limit, "groups")
	return cmd
}

func (d *Dir) listGroups(ctx context.Context, limit int64) error {
	groups, unread := d.find(ctx, nil)
	out := d.app.Out
	table := out.Table(app.Left("GROUP"), app.Left("TYPE"), app.Left("STATE"), app.Right("MEMBERS"), app.Right("OFFSETS"))
	for i, g := range groups {
		if int64(i) == limit {
			break
		}
		if g.Type == offsetslog.ShareGroup {
			g.Offsets = d.countStarts(ctx, g.Group)
		}
		var err error
		if out.JSON() {
			err = out.Emit(out.Object("group").Text("group", g.Group).String("group_type", g.Type.String()).
				String("state", g.State.String()).Text("protocol_type", g.ProtocolType).
				Int("members", int64(g.MemberCount)).Int("offsets", int64(g.Offsets)))
		} else {
			err = table.Row(app.Escaped(g.Group), g.Type.String(), g.State.String(), g.MemberCount, g.Offsets)
		}
		if err != nil {
			return err
		}
	}
	return app.EndTable(out, table, len(groups), unread)
}

func newOffsetsListCommand(a *app.App) *cobra.Command {
	flags := offsetsFlags{app: a}
	var groups []string
	var behind bool
	var limit int64
	cmd := &cobra.Command{
		Use:     "list DIR",
		Aliases: []string{"describe"},
		Short:   "list committed offsets and their lag",
		Long: `List committed offsets, and compare them with the logs in the directory.

OFFSET is the next offset that the group will read, NEXT is the log end offset, and LAG is
the difference, not counting offsets below the log start offset. An offset committed in a
transaction appears once the transaction commits. An offset below the start or past the
end of the log is out of range: the consumer then applies its auto.offset.reset.

For a share group, OFFSET is its oldest unfinished offset, and LAG does not count the later
ones that are finished. Its rows also have the records that members hold, which a running
Kafka does not tell, and the time of the oldest unfinished record. Their JSON type is
"share_offset".

In JSON, "expires" is when the offset is removed if its group stays as it is. It is null
while the group consumes the topic, and if the retention is unlimited or unknown. For a Kafka
broker 7 days are assumed, unless DIR is its server.properties.`,
		Example:           "  logtool offsets list /var/lib/kafka --group billing\n  logtool offsets list /var/lib/kafka -o json | jq 'select(.lag > 1000)'",
		Args:              args("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus(offsetsReadStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := flags.look(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return d.Close(d.list(cmd.Context(), groups, limit, behind))
		},
	}
	flags.add(cmd)
	addGroupFlag(cmd, &groups, "only the offsets of this `GROUP`; may be repeated")
	cmd.Flags().BoolVar(&behind, "behind", false, "only offsets with a lag, each with the time of its oldest unread record")
	app.AddLimitFlag(cmd, &limit, "offsets")
	return cmd
}

func (d *Dir) list(ctx context.Context, wanted []string, limit int64, behind bool) error {
	groups, unread := d.find(ctx, wanted)
	out := d.app.Out
	table := out.Table(app.Left("GROUP"), app.Left("TOPIC"), app.Right("PARTITION"), app.Right("OFFSET"), app.Right("NEXT"), app.Right("LAG"), app.Left("COMMITTED"))
	for _, g := range groups {
		if g.Type == offsetslog.ShareGroup {
			var err error
			if limit, err = d.listShare(ctx, table, g.Group, limit, behind); err != nil {
				return err
			}
			continue
		}
		lags, err := d.lagsWithExpiry(ctx, g.Group)
		if err != nil {
			return err
		}
		for _, l := range lags {
			if behind && l.Lag <= 0 {
				continue
			}
			if limit--; limit < 0 {
				break
			}
			if err := d.lagRow(ctx, table, g.Group, l, behind); err != nil {
				return err
			}
		}
		if err := app.Interrupted(ctx); err != nil {
			return err
		}
	}
	return app.EndTable(out, table, len(groups), unread)
}

// lagsWithExpiry is Lags, with the time at which each offset will expire as its ExpireTimestamp. Only
// very old clients store such a time themselves.
func (d *Dir) lagsWithExpiry(ctx context.Context, group string) ([]offsetslog.Lag, error) {
	lags, err := d.Lags(ctx, group)
	if err != nil || len(d.dirs) == 0 {
		return lags, err
	}
	home := d.dirs[0]
	retention, known := home.OffsetsRetention()
	if !known || home.Open() != nil {
		return lags, nil
	}
	times, err := d.store.Hooks().ExpiryTimes(ctx, group, retention, home.Logs.TopicOptions)
	for i, l := range lags {
		if at, expires := times[l.TopicPartition]; expires {
			lags[i].ExpireTimestamp = at
		}
	}
	return lags, err
}

func (d *Dir) lagRow(ctx context.Context, table *app.Table, group string, l offsetslog.Lag, behind bool) error {
	out, remark := d.app.Out, lagRemark(l)
	switch {
	case out.JSON() && behind:
		return out.Emit(lagObject(out, group, l).Time("behind_since", d.OldestUnread(ctx, l)))
	case out.JSON():
		return out.Emit(lagObject(out, group, l))
	case behind:
		if since := d.OldestUnread(ctx, l); since != record.NoTimestamp {
			remark = strings.TrimSpace(fmt.Sprintf("behind since %s (%s) %s", app.TimeTextSeconds(since), app.AgeText(d.app.Now().UnixMilli(), since), remark))
		}
	}
	return table.Row(app.Escaped(group), app.Escaped(l.Topic), l.Partition, l.Offset, app.OrDash(l.End), app.OrDash(l.Lag), app.TimeTextSeconds(l.CommitTimestamp), remark)
}

// OldestUnread returns the timestamp of the first record that a group has not read, or NoTimestamp.
func (d *Dir) OldestUnread(ctx context.Context, l offsetslog.Lag) int64 {
	if d.cluster != nil {
		if p, err := d.cluster.Partition(ctx, l.TopicPartition); err == nil && l.Lag > 0 {
			return p.FirstTime(ctx, max(l.Offset, l.Start))
		}
	} else if log, err := d.log(l.TopicPartition); err == nil && l.Lag > 0 {
		for r, err := range log.Records(ctx, max(l.Offset, l.Start), &seglog.IterOptions{SkipDamaged: true, Isolation: seglog.ReadUncommitted}) {
			if err == nil {
				return r.Timestamp
			}
		}
	}
	return record.NoTimestamp
}

// lagRemark describes what is wrong with an offset, or returns "".
func lagRemark(l offsetslog.Lag) string {
	switch {
	case errors.Is(l.Err, offsetslog.ErrUnknownPartition):
		return "no such log here"
	case l.Err != nil:
		return l.Err.Error()
	case l.OutOfRange:
		return "out of range"
	case l.Offset < 0:
		return "no position"
	}
	return ""
}

// lagObject builds the JSON object for a committed offset, which list and get share.
func lagObject(out *app.Output, group string, l offsetslog.Lag) *app.Object {
	obj := out.Object("committed_offset").Text("group", group).Text("topic", l.Topic).Int("partition", int64(l.Partition)).
		Int("offset", l.Offset)
	app.OptionalInt(obj, "next_offset", l.End)
	app.OptionalInt(obj, "lag", l.Lag)
	obj.Bool("out_of_range", l.OutOfRange).Time("committed", l.CommitTimestamp)
	app.OptionalInt(obj, "leader_epoch", int64(l.LeaderEpoch))
	obj.Bytes("metadata", []byte(l.Metadata)).Time("expires", l.ExpireTimestamp)
	if l.Err != nil {
		obj.Text("error", l.Err.Error())
	}
	return obj
}

func newOffsetsGetCommand(a *app.App) *cobra.Command {
	flags := offsetsFlags{app: a}
	cmd := &cobra.Command{
		Use:               "get DIR GROUP TOPIC PARTITION",
		Short:             "show one committed offset with its metadata",
		Example:           "  logtool offsets get /var/lib/kafka billing orders 0\n  logtool offsets get /var/lib/kafka billing orders 0 -o json | jq .offset",
		Args:              args("DIR", "GROUP", "TOPIC", "PARTITION"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus(offsetsReadStatus),
		RunE: func(cmd *cobra.Command, args []string) error {
			tp, err := topicPartition(args[2], args[3])
			if err != nil {
				return err
			}
			d, err := flags.look(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return d.Close(d.get(cmd.Context(), args[1], tp))
		},
	}
	flags.add(cmd)
	return cmd
}

func (d *Dir) get(ctx context.Context, group string, tp offsetslog.TopicPartition) error {
	if d.isShare(ctx, group) {
		return d.getShare(ctx, group, tp)
	}
	lags, err := d.lagsWithExpiry(ctx, group)
	if err != nil {
		return err
	}
	for _, l := range lags {
		if l.TopicPartition == tp {
			return d.show(group, l)
		}
	}
	err = app.NotFoundf("no committed offset for group %q, topic %q, partition %d", group, tp.Topic, tp.Partition)
	if len(lags) == 0 {
		return d.withNearestGroup(ctx, err, group)
	}
	var topics []string
	for _, l := range lags {
		topics = append(topics, l.Topic)
	}
	return app.WithNearest(err, tp.Topic, topics)
}

func (d *Dir) show(group string, l offsetslog.Lag) error {
	out := d.app.Out
	if out.JSON() {
		return out.Emit(lagObject(out, group, l))
	}
	table := out.Table(app.Left(""), app.Left("")).Plain()
	table.Row("offset", l.Offset)
	table.Row("next", app.OrDash(l.End), lagRemark(l))
	table.Row("lag", app.OrDash(l.Lag))
	table.Row("committed", app.TimeText(l.CommitTimestamp))
	if l.ExpireTimestamp != record.NoTimestamp {
		table.Row("expires", app.TimeText(l.ExpireTimestamp))
	}
	table.Row("leader epoch", app.OrDash(int64(l.LeaderEpoch)))
	table.Row("metadata", app.Quoted([]byte(l.Metadata), 0))
	return table.Flush()
}

// WarnOfUnread warns of each group that would lose unread records if the logs started at these offsets.
// It leaves out the groups that hold a log; see ReadHolds.
func (d *Dir) WarnOfUnread(ctx context.Context, starts map[offsetslog.TopicPartition]int64) error {
	groups, unreadable := d.Groups(ctx)
	for _, g := range groups {
		lags, err := d.Lags(ctx, g.Group)
		if g.Type == offsetslog.ShareGroup {
			lags, err = d.shareLags(ctx, g.Group)
		}
		unreadable = cmp.Or(unreadable, err)
		for _, l := range lags {
			if slices.Contains(d.targets[l.TopicPartition].RetentionGroups(), g.Group) {
				continue
			}
			if from, to := max(l.Offset, l.Start), starts[l.TopicPartition]; l.Err == nil && from < to {
				d.app.Warnf("group %q has not read offsets %d to %d of %s-%d, and would lose them", g.Group, from, to-1, l.Topic, l.Partition)
			}
		}
	}
	return unreadable
}
