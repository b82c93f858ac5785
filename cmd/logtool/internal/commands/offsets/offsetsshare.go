package offsets

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/internal/cluster/dirtopics"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/share"
)

// This file shows and changes share groups, which have start offsets instead of committed offsets.

// shareCoordinator is a *share.Coordinator, or the *kafka.Groups of a running broker.
type shareCoordinator interface {
	Progress(ctx context.Context, group string) ([]share.Progress, error)
	SetStarts(ctx context.Context, group string, starts []share.Start) error
	DeleteStarts(ctx context.Context, group string, topics []string) ([]string, error)
	DeleteGroup(ctx context.Context, group string) error
}

func (d *Dir) topics() dirtopics.Topics {
	if d.dir != nil {
		return dirtopics.Of(d.partitions, d.dir.Incarnation)
	}
	return dirtopics.Of(d.partitions, func(topic string, n int32) seglog.Incarnation {
		in := d.logs.Incarnation(topic, n)
		if in.TopicID == [16]byte{} { // a store is not opened as a Dir
			path := d.targets[offsetslog.TopicPartition{Topic: topic, Partition: n}].Path
			meta, _ := checkpoint.ReadPartitionMetadata(d.app.FS, filepath.Join(path, layout.PartitionMetadataName)) // a log needs no id
			in.TopicID = meta.TopicID
		}
		return in
	})
}

func (d *Dir) isShare(ctx context.Context, group string) bool {
	g, err := d.DescribeGroup(ctx, group) // the command meets an error again
	return err == nil && g.Type == offsetslog.ShareGroup
}

func (f *offsetsFlags) addShareFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.share, "share", false, "create a new group as a share group, and refuse other kinds")
}

// changesShare reports whether a change is one of a share group, which may be new.
func (f *offsetsFlags) changesShare(ctx context.Context, d *Dir, group string) (bool, error) {
	if !f.share {
		return d.isShare(ctx, group), nil
	}
	g, err := d.DescribeGroup(ctx, group)
	switch {
	case err == nil && g.Type != offsetslog.ShareGroup:
		return false, app.Hint(fmt.Errorf("the name belongs to a %s group, so no share group can have it", g.Type), "another name, or logtool offsets delete first, which discards that group's offsets")
	case !errors.Is(err, offsetslog.ErrGroupNotFound):
		return true, err
	case d.broker && !slices.ContainsFunc(d.partitions, func(tp offsetslog.TopicPartition) bool { return tp.Topic == share.Topic }):
		return false, app.Hint(fmt.Errorf("the broker's directory has no partition of %s, and only the broker can create that topic", share.Topic), "start the broker, and pass kafka://HOST:PORT")
	}
	return true, nil
}

// checkShareEmpty refuses a share group with members.
func (d *Dir) checkShareEmpty(ctx context.Context, group string) error {
	g, err := d.DescribeGroup(ctx, group)
	switch {
	case errors.Is(err, offsetslog.ErrGroupNotFound):
		return nil
	case err == nil && g.State != offsetslog.Empty:
		return fmt.Errorf("%w: its state is %s; %s", offsetslog.ErrNonEmptyGroup, g.State, kafka.StopConsumers)
	}
	return err
}

// setStarts is Commit for a share group.
func (d *Dir) setStarts(ctx context.Context, r offsetslog.CommitRequest) error {
	var starts []share.Start
	for _, o := range r.Offsets {
		starts = append(starts, share.Start{TopicPartition: o.TopicPartition, Offset: o.Offset})
	}
	c, err := d.shareCoordinator()
	if err != nil {
		return err
	}
	return c.SetStarts(ctx, r.Group, starts)
}

// shareCoordinator returns the coordinator through which share groups are changed.
func (d *Dir) shareCoordinator() (_ shareCoordinator, err error) {
	switch {
	case d.cluster != nil:
		return d.cluster, nil
	case d.dir == nil:
		return nil, app.Hint(errors.New("a share group cannot be changed in several directories at once"), "start the broker, and pass kafka://HOST:PORT")
	case d.shares == nil:
		d.shares, err = share.OpenToChange(d.dir, d.store, d.topics())
	}
	return d.shares, err
}

// Progress returns the progress of a share group. InFlight is -1 if it is unknown.
func (d *Dir) Progress(ctx context.Context, group string) ([]share.Progress, error) {
	if d.logs == nil {
		c, err := d.shareCoordinator()
		if err != nil {
			return nil, err
		}
		all, err := c.Progress(ctx, group)
		if errors.Is(err, offsetslog.ErrGroupNotFound) { // it is about to be created
			return nil, nil
		}
		return all, err
	}
	if d.stored == nil {
		var numbers []int32
		for _, tp := range d.partitions {
			if tp.Topic == share.Topic {
				numbers = append(numbers, tp.Partition)
			}
		}
		d.stored, d.unreadShares = share.ReadProgress(ctx, d.logs, numbers, d.topics())
	}
	return d.stored[group], ctx.Err()
}

// liveProgress is Progress, with the records in flight. Only the process that holds a directory knows them.
func (d *Dir) liveProgress(ctx context.Context, group string) ([]share.Progress, error) {
	all, err := d.Progress(ctx, group)
	if err != nil || d.logs == nil || !ondisk.HeldByWriter(d.app.FS, d.dirs[0].Path) {
		return all, err
	}
	inFlight := map[offsetslog.TopicPartition]int64{}
	live, err := d.askServer(ctx, group)
	if err != nil {
		d.app.Verbosef("the records in flight are unknown: %v", err)
	}
	for _, p := range live {
		inFlight[p.TopicPartition] = p.InFlight + 1
	}
	for i := range all {
		all[i].InFlight = inFlight[all[i].TopicPartition] - 1
	}
	return all, nil
}

func (d *Dir) askServer(ctx context.Context, group string) ([]share.Progress, error) {
	server, err := control.Find(d.dirs[0].Path)
	if server == nil {
		return nil, err
	}
	c, err := brokerclient.ConnectWhole(d.app, brokerclient.Through(d.app, "server.invalid", server.DialKafka))
	if err != nil {
		return nil, err
	}
	return c.Groups().Progress(ctx, group)
}

// shareLag shows a start offset as a committed offset, and compares it with its log.
func (d *Dir) shareLag(p share.Progress) offsetslog.Lag {
	l := offsetslog.Lag{TopicPartition: p.TopicPartition, Start: -1, End: -1, Lag: -1, Err: p.Err}
	l.Offset, l.LeaderEpoch, l.CommitTimestamp, l.ExpireTimestamp = p.Start, -1, record.NoTimestamp, record.NoTimestamp
	if l.Err != nil {
		return l
	}
	log, err := d.reader(p.TopicPartition)
	l.Err = err
	if errors.Is(err, seglog.ErrNoPartition) {
		l.Err = offsetslog.ErrUnknownPartition
	} else if err == nil {
		if l.Measure(log.Offsets().Start, log.Offsets().End); p.Lag >= 0 { // before 4.2, Kafka reports no lag
			l.Lag = p.Lag
		}
	}
	return l
}

// shareLags is Lags for a share group.
func (d *Dir) shareLags(ctx context.Context, group string) (lags []offsetslog.Lag, err error) {
	all, err := d.Progress(ctx, group)
	for _, p := range all {
		lags = append(lags, d.shareLag(p))
	}
	return lags, err
}

// ShareRow is a partition of a share group.
type ShareRow struct {
	offsetslog.Lag
	InFlight, Oldest int64
}

// ShareRows returns the partitions of a share group that the function `wanted` selects.
func (d *Dir) ShareRows(ctx context.Context, group string, wanted func(offsetslog.Lag) bool) (rows []ShareRow, err error) {
	all, err := d.liveProgress(ctx, group)
	for _, p := range all {
		if l := d.shareLag(p); wanted(l) {
			rows = append(rows, ShareRow{l, p.InFlight, d.OldestUnread(ctx, l)})
		}
	}
	return rows, err
}

func (r ShareRow) object(out *app.Output, group string) *app.Object {
	obj := out.Object("share_offset").Text("group", group).Text("topic", r.Topic).Int("partition", int64(r.Partition))
	app.OptionalInt(obj, "offset", r.Offset)
	app.OptionalInt(obj, "next_offset", r.End)
	app.OptionalInt(obj, "lag", r.Lag.Lag)
	app.OptionalInt(obj, "in_flight", r.InFlight)
	if obj.Time("behind_since", r.Oldest); r.Err != nil {
		obj.Text("error", r.Err.Error())
	}
	return obj
}

func (d *Dir) oldestText(r ShareRow) string {
	if r.Oldest == record.NoTimestamp {
		return "-"
	}
	return fmt.Sprintf("%s (%s)", app.TimeTextSeconds(r.Oldest), app.AgeText(d.app.Now().UnixMilli(), r.Oldest))
}

// shareRemark does not call an offset out of range, because a share group goes on at the nearest one.
func shareRemark(r ShareRow) string {
	r.OutOfRange = false
	return lagRemark(r.Lag)
}

// listShare prints up to `limit` rows, and returns what is left of the limit.
func (d *Dir) listShare(ctx context.Context, table *app.Table, group string, limit int64, behind bool) (int64, error) {
	rows, err := d.ShareRows(ctx, group, func(l offsetslog.Lag) bool {
		if behind && l.Lag <= 0 {
			return false
		}
		limit--
		return limit >= 0
	})
	for i := 0; i < len(rows) && err == nil; i++ {
		r, remarks := rows[i], []string{"share group"}
		if r.InFlight >= 0 {
			remarks = append(remarks, fmt.Sprint(r.InFlight, " in flight"))
		}
		if r.Oldest != record.NoTimestamp {
			remarks = append(remarks, "behind since "+d.oldestText(r))
		}
		if remark := shareRemark(r); remark != "" {
			remarks = append(remarks, remark)
		}
		if d.app.Out.JSON() {
			err = d.app.Out.Emit(r.object(d.app.Out, group))
		} else {
			err = table.Row(app.Escaped(group), app.Escaped(r.Topic), r.Partition, app.OrDash(r.Offset), app.OrDash(r.End), app.OrDash(r.Lag.Lag), "-", strings.Join(remarks, ", "))
		}
	}
	return limit, err
}

func (d *Dir) getShare(ctx context.Context, group string, tp offsetslog.TopicPartition) error {
	rows, err := d.ShareRows(ctx, group, func(l offsetslog.Lag) bool { return l.TopicPartition == tp })
	switch {
	case err != nil:
		return err
	case len(rows) == 0:
		return app.NotFoundf("no start offset for share group %q, topic %q, partition %d", group, tp.Topic, tp.Partition)
	case d.app.Out.JSON():
		return d.app.Out.Emit(rows[0].object(d.app.Out, group))
	}
	r, table := rows[0], d.app.Out.Table(app.Left(""), app.Left("")).Plain()
	table.Row("start offset", app.OrDash(r.Offset))
	table.Row("next", app.OrDash(r.End), shareRemark(r))
	table.Row("lag", app.OrDash(r.Lag.Lag))
	table.Row("in flight", app.OrDash(r.InFlight))
	table.Row("oldest unfinished", d.oldestText(r))
	return table.Flush()
}

// resetShare is Reset for a share group.
func (d *Dir) resetShare(ctx context.Context, r offsetslog.ResetRequest, execute bool) ([]offsetslog.ResetRow, error) {
	if err := d.checkShareEmpty(ctx, r.Group); err != nil {
		return nil, err
	}
	lags, err := d.shareLags(ctx, r.Group)
	if err != nil {
		return nil, err
	}
	if known := lags; r.Partitions != nil {
		lags = nil
		for _, tp := range r.Partitions {
			if i := slices.IndexFunc(known, func(l offsetslog.Lag) bool { return l.TopicPartition == tp }); i >= 0 {
				lags = append(lags, known[i])
			} else {
				lags = append(lags, d.shareLag(share.Progress{TopicPartition: tp, Start: -1, Lag: -1}))
			}
		}
	}
	rows, commit := r.Plan(lags, func(i int, t time.Time) (seglog.TimestampOffset, bool, error) {
		log, err := d.reader(lags[i].TopicPartition)
		if err != nil {
			return seglog.TimestampOffset{}, false, err
		}
		return log.OffsetForTime(max(t.UnixMilli(), 0))
	})
	if !execute || len(commit.Offsets) == 0 {
		return rows, nil
	}
	return rows, d.setStarts(ctx, commit)
}

// fetchShare is Fetch for all offsets of a share group.
func (d *Dir) fetchShare(ctx context.Context, group string) (fetched []offsetslog.Fetched, err error) {
	all, err := d.Progress(ctx, group)
	for _, p := range all {
		fetched = append(fetched, offsetslog.Fetched{TopicPartition: p.TopicPartition, Committed: offsetslog.Committed{Offset: p.Start}})
	}
	return fetched, err
}

// countStarts counts the partitions in which a share group has a start offset.
func (d *Dir) countStarts(ctx context.Context, group string) (n int) {
	all, err := d.Progress(ctx, group)
	if err != nil { // Kafka 4.0 lists share groups, but does not tell their offsets
		d.app.Warnf("cannot count the start offsets of group %q: %v", group, err)
	}
	for _, p := range all {
		if p.Start >= 0 {
			n++
		}
	}
	return n
}

// exportShare is fetchShare without the partitions that have no start offset.
func (d *Dir) exportShare(ctx context.Context, group string) (fetched []offsetslog.Fetched, err error) {
	all, err := d.Progress(ctx, group)
	for _, p := range all {
		switch {
		case p.Start >= 0:
			fetched = append(fetched, offsetslog.Fetched{TopicPartition: p.TopicPartition, Committed: offsetslog.Committed{Offset: p.Start}})
		case p.Err != nil:
			return nil, fmt.Errorf("group %q, %s: %w", group, p.TopicPartition, p.Err)
		default:
			d.app.Warnf("skipped %s of group %q, which has not read it yet", app.Escaped(p.TopicPartition.String()), group)
		}
	}
	return fetched, err
}

// deleteShare deletes a share group or, if a topic is given, its states in that topic.
func (d *Dir) deleteShare(ctx context.Context, group string, topic []string) error {
	c, err := d.shareCoordinator()
	if err != nil {
		return err
	}
	if len(topic) == 0 {
		return c.DeleteGroup(ctx, group)
	}
	_, err = c.DeleteStarts(ctx, group, topic)
	return err
}
