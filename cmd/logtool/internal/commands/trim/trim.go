package trim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
)

func newTrimCommand(a *app.App) *cobra.Command {
	opts := trimOptions{app: a}
	cmd := &cobra.Command{
		Use:   "trim PATH...",
		Short: "delete old segments",
		Long: `Delete the oldest segments of a log. --before also hides the records below an offset.

--before advances the log start offset and deletes the segments below it. --older-than
deletes segments whose newest record is older than AGE. --keep-size deletes segments as long
as at least SIZE remains. These two follow Kafka's retention.ms and retention.bytes, and
stop at the first segment that must be kept.

--free deletes the oldest segments of a whole log directory until SIZE is freed. It uses
only topics with cleanup.policy=delete, and never internal topics. If they hold less than
SIZE, it deletes nothing. In a log directory, the other limits need --topic.

In a tiered log the limits cover both tiers, and no store is needed. The objects of deleted
segments are removed by the next server that uses the store. To give up a store that is lost,
pass the local start (see stat) to --before. --free skips tiered logs.

Groups in seglog.retention.groups do not prevent a trim. It names those that lose records,
and --free deletes their segments last.

Internal topics are refused without --force. On a terminal it asks for confirmation. In a
script, pass --yes.`,
		Example:           "  logtool trim orders-0 --before 41022 --dry-run\n  logtool trim orders-0 --older-than 7d --yes\n  logtool trim /var/lib/kafka/data --free 20GB",
		GroupID:           app.GroupChange,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write, refused or not confirmed, 2 usage, 3 the log must be repaired\n" +
			"first, 4 no such offset, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.Var(app.NewPastOffsetFlag(&opts.before, a.Now), "before", "delete records below this offset: start, end, N, -N from the end, or @TIME")
	flags.Var(app.NewSinceFlag(a, &opts.olderThan, &opts.asOf), "older-than", "delete segments whose records are all older than this, such as 36h, 7d or a TIME")
	flags.Var((*app.SizeFlag)(&opts.keepSize), "keep-size", "delete the oldest segments but keep at least this much, such as 10GiB")
	flags.Var((*app.SizeFlag)(&opts.free), "free", "delete the oldest segments of all topics to free this much, such as 20GB")
	selection.AddTopicFlag(cmd, &opts.topics)
	opts.AddConfirmFlags(cmd, safety.YesAsks)
	opts.AddForceFlag(cmd)
	cmd.MarkFlagsMutuallyExclusive("before", "older-than", "keep-size", "free")
	cmd.MarkFlagsOneRequired("before", "older-than", "keep-size", "free")
	for _, name := range []string{"before", "older-than", "keep-size", "free"} {
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

type trimOptions struct {
	app       *app.App
	before    app.OffsetFlag
	olderThan time.Duration // 0: not given
	keepSize  int64         // likewise
	asOf      time.Time     // when olderThan was given
	free      int64
	topics    []string
	holds     offsets.Holds
	safety.Guard
}

func (o *trimOptions) run(ctx context.Context, args []string) error {
	s, err := selection.SelectToDelete(o.app, args, o.topics)
	if err != nil {
		return err
	}
	o.holds = offsets.ReadHolds(ctx, o.app, s.Logs)
	plans, err := o.planAll(ctx, s)
	if err != nil {
		return err
	}
	o.warnOfHolds(plans)
	o.warnOfUnread(ctx, plans)
	if err := o.ask(ctx, plans); err != nil {
		return err
	}
	for i, plan := range plans {
		plans[i].links = logfiles.LinkedSegments(o.app.FS, plan.Path)
	}
	if err := o.freeFullDisks(plans); err != nil {
		return err
	}
	var total trimmed
	for _, plan := range plans {
		done := plan
		if !o.DryRun {
			done, err = o.trim(ctx, plan)
		}
		if err == nil {
			total.segments = append(total.segments, done.local().segments...)
			err = o.print(done, s.Label(plan.Target))
		}
		if err = s.HandleError(ctx, plan.Target, err); err != nil {
			return err
		}
	}
	if !s.Single {
		err = o.printTotal(total)
	}
	return cmp.Or(err, s.Failure("could not be trimmed"))
}

func (o *trimOptions) planAll(ctx context.Context, s *selection.Selection) (plans []trimmed, err error) {
	if o.free > 0 {
		if err := o.Allow(s.Logs, o.CheckRecovery); err != nil {
			return nil, err
		}
		return o.planFree(ctx, s)
	}
	if len(s.Dirs) > 0 && len(o.topics) == 0 {
		return nil, app.Hint(fmt.Errorf("%s is a log directory", s), "select topics with --topic, or use --free")
	}
	if err := o.Allow(s.Logs, o.CheckInternal, o.CheckEnd, o.CheckRecovery); err != nil {
		return nil, err
	}
	err = s.Each(ctx, func(t logdir.Target, log *seglog.Log) error {
		plan, err := o.plan(ctx, t, log)
		if err == nil && (s.Single || plan.changes || len(plan.segments) > 0) {
			plans = append(plans, plan)
			o.warnOfCompacted(plan, log)
		}
		return err
	})
	return plans, err
}

// isCompacted reports whether a log is compacted. If its policy is unknown, it checks whether it has
// ever been compacted.
func isCompacted(t logdir.Target, log *seglog.Log) bool {
	if settings := t.Settings(); settings.PolicyKnown {
		return settings.CleanupPolicy.Compacts()
	}
	d, err := log.Dirtiness()
	return err == nil && d.FirstDirty > log.Tiers().LocalStart
}

// warnOfCompacted warns even with -q, because the old records of a compacted topic are current values.
func (o *trimOptions) warnOfCompacted(plan trimmed, log *seglog.Log) {
	switch {
	case !plan.changes || !isCompacted(plan.Target, log):
	case plan.start == plan.end:
		o.app.Notef("warning: %s is compacted, and this would empty it: every key loses its current value", plan.Name())
	default:
		o.app.Notef("warning: %s is compacted: keys last written below offset %d lose their current value", plan.Name(), plan.start)
	}
}

// warnOfHolds warns even with -q, because the topic was set up to keep these records.
func (o *trimOptions) warnOfHolds(plans []trimmed) {
	for _, p := range plans {
		for _, h := range p.holds {
			if h.Offset < p.start {
				o.app.Notef("warning: group %q holds offsets %d to %d of %s, and would lose them", h.Group, h.Offset, p.start-1, p.Name())
			}
		}
	}
}

// warnOfUnread warns of groups that would lose unread records. It sees only the offsets stored in the
// same log directory.
func (o *trimOptions) warnOfUnread(ctx context.Context, plans []trimmed) {
	starts := map[*logdir.Dir]map[offsetslog.TopicPartition]int64{}
	for _, p := range plans {
		if p.Home != nil && p.changes {
			if starts[p.Home] == nil {
				starts[p.Home] = map[offsetslog.TopicPartition]int64{}
			}
			starts[p.Home][offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition}] = p.start
		}
	}
	for home, starts := range starts {
		d, err := offsets.OpenReadOnly(ctx, o.app, home.Path)
		if err == nil {
			err = errors.Join(d.WarnOfUnread(ctx, starts), d.CloseLogs())
		}
		if err != nil {
			o.app.Verbosef("cannot check for unread records: %v", err)
		}
	}
}

func (o *trimOptions) printTotal(total trimmed) error {
	out, n := o.app.Out, int64(len(total.segments))
	switch {
	case out.JSON():
		return out.Emit(out.Object("trim_summary").Int("segments", n).Int("bytes", total.bytes()).Bool("dry_run", o.DryRun).Bool("refused", o.Refused))
	case o.DryRun:
		return out.Linef("would free %s in %s (dry run)", out.Size(total.bytes()), app.Plural(n, "segment", "segments"))
	}
	return out.Linef("freed %s in %s", out.Size(total.bytes()), app.Plural(n, "segment", "segments"))
}

// trimmed describes the deleted segments of a log and its new start offset.
type trimmed struct {
	logdir.Target
	segments   []seglog.SegmentInfo
	holds      []seglog.GroupHold
	links      map[int64]string // see logfiles.LinkedSegments
	start, end int64
	changes    bool // the start moves
	removed    int  // how many of the segments freeFullDisks has removed
}

func (t trimmed) bytes() int64 { return ondisk.TotalSize(t.segments) }

// local returns t without its offloaded and linked segments, whose deletion frees no disk space.
func (t trimmed) local() trimmed {
	t.segments = slices.DeleteFunc(slices.Clone(t.segments), func(s seglog.SegmentInfo) bool { return s.Offloaded || t.links[s.BaseOffset] != "" })
	return t
}

// plan asks the library's retention planner what to delete. It changes nothing.
func (o *trimOptions) plan(ctx context.Context, t logdir.Target, log *seglog.Log) (trimmed, error) {
	all, err := log.Segments()
	if err != nil {
		return trimmed{}, err
	}
	bounds, facts, policy := log.Offsets(), ondisk.RetentionFacts(o.app, log, all), retention.Unlimited
	now := o.app.Now()
	switch {
	case o.before.IsSet():
		start, _, err := o.before.Resolve(log)
		if err != nil {
			return trimmed{}, err
		}
		if start < 0 || start > bounds.End {
			return trimmed{}, &seglog.OffsetError{Offset: start, Start: bounds.Start, End: bounds.End}
		}
		facts.Start = max(start, bounds.Start)
	case o.olderThan > 0:
		policy.Time, now = o.olderThan, o.asOf
	case o.keepSize > 0:
		policy.Bytes = o.keepSize
	}
	plan, err := facts.Plan(ctx, policy, now.UnixMilli())
	n := len(plan.Segments)
	if err == nil && plan.HeldBy != nil {
		err = o.warnOfFuture(log, all[n].BaseOffset, plan.HeldBy.Timestamp)
	}
	holds := o.holds.Of(t, log, all)
	return trimmed{Target: t, segments: all[:n], holds: holds, start: plan.Start, end: bounds.End, changes: plan.Start != bounds.Start}, err
}

// warnOfFuture names the record whose future timestamp keeps the segment at base and all later ones.
func (o *trimOptions) warnOfFuture(log *seglog.Log, base, timestamp int64) error {
	at, found, err := log.OffsetForTime(timestamp)
	if errors.Is(err, seglog.ErrRemoteUnavailable) {
		o.app.Warnf("%020d and all later segments stay: it has a timestamp in the future, %s", base, app.TimeTextSeconds(timestamp))
		return nil
	} else if err != nil || !found {
		return err
	}
	o.app.Warnf("%020d and all later segments stay: offset %d has a timestamp in the future, %s", base, at.Offset,
		app.TimeTextSeconds(at.Timestamp))
	return nil
}

// ask prompts for confirmation, unless --yes or --dry-run is set.
func (o *trimOptions) ask(ctx context.Context, plans []trimmed) error {
	switch {
	case o.DryRun || o.Yes:
		return nil
	case !o.app.StdinTerminal:
		return app.UsageErrorf("stdin is not a terminal: pass --yes to delete, or --dry-run to preview")
	}
	var lines []string
	for _, plan := range plans {
		line := fmt.Sprintf("%s, %s, and every record below offset %d",
			app.Plural(int64(len(plan.segments)), "segment", "segments"), o.app.Out.Size(plan.bytes()), plan.start)
		if n := len(plan.segments) - len(plan.local().segments); n > 0 {
			line += fmt.Sprintf(" (%s of the segments are offloaded)", app.Commas(int64(n)))
		}
		if plan.Implicit || len(plans) > 1 {
			line += " of " + plan.Name()
		}
		if plan.changes {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return o.app.Confirm(ctx, "delete "+strings.Join(lines, ",\n       ")+"?", "nothing was deleted")
}

// trim carries out a plan, and returns what was done.
func (o *trimOptions) trim(ctx context.Context, plan trimmed) (trimmed, error) {
	n := len(plan.segments)
	deleted, err := o.delete(ctx, plan.Target, control.Trim{Start: plan.start, Active: n > plan.removed && plan.segments[n-1].Active})
	done := trimmed{Target: plan.Target, links: plan.links, segments: slices.Concat(plan.segments[:plan.removed], deleted.Segments), start: deleted.Start}
	if errors.Is(err, seglog.ErrNoSpace) && plan.removed > 0 && plan.removed == len(plan.segments) && !o.before.IsSet() {
		o.app.WarnOnce("the disk is still full: free more space before you start a writer")
		return plan, nil
	}
	return done, err
}

// delete deletes the records, through the server if one holds the log.
func (o *trimOptions) delete(ctx context.Context, t logdir.Target, trim control.Trim) (control.Trimmed, error) {
	if server, err := t.Server(); err != nil {
		return control.Trimmed{}, err
	} else if server != nil {
		return server.Trim(ctx, t.Dir, trim)
	}
	log, err := o.app.OpenToWrite(t.Path, t.WriteOptions())
	if err != nil {
		return control.Trimmed{}, err
	}
	done, err := trim.Apply(log)
	return done, errors.Join(err, log.Close())
}

func (o *trimOptions) print(t trimmed, partition string) error {
	o.app.LogHeading(partition)
	out := o.app.Out
	deleted, is := "deleted", "is now"
	if o.DryRun {
		deleted, is = "would delete", "would be"
	}
	for _, s := range t.segments {
		records, target := s.LastOffset+1-s.BaseOffset, t.links[s.BaseOffset]
		var err error
		if out.JSON() {
			obj := o.app.LogObject("deleted_segment", partition).Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
				Int("records", records).Int("size", s.Size).Flag("offloaded", s.Offloaded)
			if target != "" {
				obj.Text("kept", target)
			}
			err = out.Emit(obj)
		} else if target != "" {
			err = out.Linef("%s only the symbolic link %020d; its records stay in %s", deleted, s.BaseOffset, app.Visible(target))
		} else if s.Offloaded {
			err = out.Linef("%s %020d (%s, %s, offloaded)", deleted, s.BaseOffset, app.Plural(records, "record", "records"), out.Size(s.Size))
		} else {
			err = out.Linef("%s %020d (%s, %s)", deleted, s.BaseOffset, app.Plural(records, "record", "records"), out.Size(s.Size))
		}
		if err != nil {
			return err
		}
	}
	if out.JSON() {
		return out.Emit(o.app.LogObject("trimmed", partition).Int("segments", int64(len(t.segments))).Int("bytes", t.bytes()).
			Int("start_offset", t.start).Bool("dry_run", o.DryRun))
	}
	if len(t.segments) == 0 {
		if err := out.Linef("no segment to delete"); err != nil {
			return err
		}
	}
	if o.DryRun {
		return out.Linef("start offset %s %d (dry run)", is, t.start)
	}
	return out.Linef("start offset %s %d", is, t.start)
}

// planFree selects the oldest segments across all logs until their sizes add up to --free.
func (o *trimOptions) planFree(ctx context.Context, s *selection.Selection) ([]trimmed, error) {
	type candidate struct {
		plan     int
		segment  seglog.SegmentInfo
		deadline int64
	}
	var plans []trimmed
	var candidates, held []candidate
	s.Logs = slices.DeleteFunc(s.Logs, func(t logdir.Target) bool { return !o.mayFree(t) })
	err := s.Each(ctx, func(t logdir.Target, log *seglog.Log) error {
		segments, err := log.Segments()
		if err != nil {
			return err
		}
		if isCompacted(t, log) {
			return nil
		}
		// With a retention time of 0, the deadlines order the segments by age.
		outlook, err := ondisk.RetentionFacts(o.app, log, segments).Forecast(retention.Policy{Bytes: -1, CapsTime: true}, o.app.Now().UnixMilli())
		if err != nil {
			return err
		}
		holds := o.holds.Of(t, log, segments)
		plans = append(plans, trimmed{Target: t, holds: holds, end: log.Offsets().End})
		for i, segment := range segments {
			c := candidate{len(plans) - 1, segment, outlook[i].Deadline}
			switch {
			case c.deadline == retention.Never:
			case offsets.Keeps(holds, segment):
				held = append(held, c)
			default:
				candidates = append(candidates, c)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	byAge := func(a, b candidate) int { return cmp.Compare(a.deadline, b.deadline) }
	slices.SortStableFunc(candidates, byAge)
	slices.SortStableFunc(held, byAge)
	freed := int64(0)
	for _, c := range slices.Concat(candidates, held) {
		if freed >= o.free {
			break
		}
		p := &plans[c.plan]
		p.segments, p.start, p.changes = append(p.segments, c.segment), c.segment.NextOffset, true
		freed += c.segment.Size
	}
	for _, p := range plans {
		if p.changes && p.start == p.end {
			o.app.Warnf("this would empty %s", p.Name())
		}
	}
	if freed < o.free {
		reason := fmt.Sprintf("only %s can be freed, even by deleting every record of the topics with cleanup.policy=delete", app.SizeText(freed))
		err = o.Refuse(o.app, reason, "a smaller --free; logtool top "+s.String()+" shows what uses the space")
	}
	return slices.DeleteFunc(plans, func(p trimmed) bool { return !p.changes }), err
}

// mayFree reports whether --free may delete from a log. A topic with an unknown policy must be named
// explicitly.
func (o *trimOptions) mayFree(t logdir.Target) bool {
	settings := t.Settings()
	if t.Internal() || settings.CleanupPolicy != seglog.CleanupDelete {
		return false
	}
	if o.app.IsTiered(t.Path) { // deleting a local segment would delete all older remote segments too
		o.app.WarnOnce("%s is skipped because it is tiered: lower its local.retention.bytes instead", cmp.Or(t.Topic, t.Path))
		return false
	}
	if settings.ByProgram && t.Implicit && len(o.topics) == 0 {
		o.app.WarnOnce("%s is skipped because it belongs to an embedding program: select it with --topic", t.Topic)
		return false
	}
	if !settings.PolicyKnown && t.Implicit && len(o.topics) == 0 {
		o.app.WarnOnce("%s is skipped because its cleanup.policy is unknown: select it with --topic, or pass --metadata-dir", t.Topic)
		return false
	}
	if err := o.CheckEnd(t); err != nil {
		o.app.Warnf("skipped: %v", err)
		return false
	}
	return true
}

// spaceToOpen is enough for the state files and indexes that opening a log may have to create.
const spaceToOpen = 1 << 20

// freeFullDisks removes planned segments without opening their logs, where a disk may be too full
// for that.
func (o *trimOptions) freeFullDisks(plans []trimmed) error {
	for i, plan := range plans {
		free, err := o.app.FS.FreeSpace(plan.Path)
		// The list of remote segments must change before the files do, and only the library does that.
		if o.DryRun || len(plan.segments) == 0 || o.app.IsTiered(plan.Path) || err != nil || free >= spaceToOpen {
			continue
		}
		if plan.Home != nil && plan.Home.IsServed() { // the server has the log open already
			continue
		}
		// After ENOSPC the next log may still free space, and trim tries this one again.
		plans[i].removed, err = o.removeUnopened(plan)
		if err != nil && !vfs.IsNoSpace(err) {
			return err
		}
	}
	return nil
}

func (o *trimOptions) removeUnopened(plan trimmed) (int, error) {
	fsys := o.app.FS
	path, err := vfs.Abs(fsys, plan.Path)
	if err != nil {
		return 0, err
	}
	files := logfiles.New(fsys, logfiles.Located(fsys, path), false)
	defer files.Unlock()
	if err := files.Lock(); err != nil {
		return 0, err
	}
	if err := o.stillAsPlanned(plan); err != nil {
		return 0, err
	}
	n, err := files.RemoveOldest(plan.segments[len(plan.segments)-1].NextOffset)
	return min(n, len(plan.segments)), err
}

// stillAsPlanned rechecks the plan under the lock, because a writer may have run during the prompt.
func (o *trimOptions) stillAsPlanned(plan trimmed) error {
	log, err := o.app.OpenLog(plan.Path)
	if err != nil {
		return err
	}
	defer log.Close()
	now, err := log.Segments()
	if err == nil && !slices.Equal(now[:min(len(now), len(plan.segments))], plan.segments) {
		return fmt.Errorf("%s changed after the plan was made: run the command again", plan.Path)
	}
	return err
}
