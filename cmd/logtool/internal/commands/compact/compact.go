package compact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/operate/control"
)

func newCompactCommand(a *app.App) *cobra.Command {
	opts := compactOptions{app: a}
	cmd := &cobra.Command{
		Use:   "compact PATH...",
		Short: "run compaction now",
		Long: `Keep only the last record of each key, as Kafka's log cleaner does. The active segment is left
out, unless --active seals it. Offsets do not change. Records without a key are kept.

A tombstone (a record with a null value) is kept for --delete-retention after the first
compaction that sees it, and is removed by the next compaction after that.
--delete-retention 0 removes tombstones at once, so a consumer that has not read them yet
misses those deletions. --full compacts the whole log even if nothing is dirty.

In a log directory, select topics with --topic. The cleaner checkpoint is updated, so a
broker continues from there. A glob selects only topics whose policy is compact. Another
topic is refused without --force TOPIC. So is a log that records no policy, because it may be
a program's log of events. The topic's own settings replace the defaults below.

The command is safe to interrupt. It needs 24 bytes of memory per distinct key in the
dirty part of the log; with less, it makes several passes.`,
		Example: "  logtool compact orders-0 --dry-run\n  logtool compact orders-0 --delete-retention 36h\n" +
			"  logtool compact orders-0 --active --delete-retention 0 --force orders\n" +
			"  logtool compact /var/lib/kafka/data --topic users",
		GroupID:           app.GroupChange,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write or refused, 2 usage, 3 a log is too damaged to compact, 4 no\n" +
			"such topic, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.Var((*app.AgeOrZeroFlag)(&opts.minLag), "min-lag", "do not compact records younger than this, such as 90m or 7d")
	flags.Var((*app.AgeOrZeroFlag)(&opts.deleteRetention), "delete-retention", "how long tombstones are kept, such as 0, 36h or 7d (default 1d)")
	flags.Var((*app.SizeFlag)(&opts.mapBytes), "map-bytes", "memory for the key map (default 128MiB)")
	flags.Var((*app.SizeFlag)(&opts.segmentBytes), "segment-bytes", "maximum size of merged segments (default 1GiB)")
	flags.Var((*app.SizeFlag)(&opts.rate), "max-rate", "limit on bytes read plus written per second")
	flags.BoolVar(&opts.active, "active", false, "seal the active segment, and compact it too")
	flags.BoolVar(&opts.full, "full", false, "also compact the part of the log that is already clean")
	selection.AddTopicFlag(cmd, &opts.topics)
	opts.AddConfirmFlags(cmd, safety.YesAnyway)
	opts.AddForceFlag(cmd)
	for _, name := range []string{"min-lag", "delete-retention", "map-bytes", "segment-bytes", "max-rate"} {
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

type compactOptions struct {
	app                          *app.App
	minLag, deleteRetention      time.Duration
	mapBytes, segmentBytes, rate int64
	full, active                 bool
	topics                       []string
	safety.Guard

	opened map[*logdir.Dir]*seglog.Dir
}

func (o *compactOptions) run(ctx context.Context, args []string) error {
	s, err := selection.SelectToRewrite(o.app, args, o.topics, "compact")
	if err != nil {
		return err
	}
	if err := o.Allow(s.Logs, o.CheckSettings, o.CheckRecovery); err != nil {
		return err
	}
	o.skipUncompacted(s)
	if err := o.Allow(s.Logs, o.CheckCompacted); err != nil {
		return err
	}
	if err := o.checkUnknownPolicies(s); err != nil {
		return err
	}
	o.opened = map[*logdir.Dir]*seglog.Dir{}
	err = s.Visit(ctx, func(t logdir.Target) error { return o.one(ctx, s, t) })
	for _, d := range o.opened {
		err = errors.Join(err, d.Close())
	}
	return cmp.Or(err, s.Failure("could not be compacted"))
}

// skipUncompacted drops the logs that a glob has selected, unless their policy is known to be compact.
func (o *compactOptions) skipUncompacted(s *selection.Selection) {
	var skipped app.OrderedSet
	s.Logs = slices.DeleteFunc(s.Logs, func(t logdir.Target) bool {
		skip := s.ByPattern(t, o.topics) && !o.Forces(t) && !t.Settings().CleanupPolicy.Compacts()
		skipped.AddIf(skip, cmp.Or(t.Topic, t.Path))
		return skip
	})
	if len(skipped.List) > 0 {
		o.app.Warnf("skipped %s: a glob selects only topics with cleanup.policy=compact", skipped.String())
	}
}

// checkUnknownPolicies refuses a log that records no policy. Even a single argument may come from a glob that the shell
// has expanded.
func (o *compactOptions) checkUnknownPolicies(s *selection.Selection) error {
	for _, t := range s.Logs {
		if t.Settings().PolicyKnown || o.Forces(t) {
			continue
		}
		reason := t.Path + " is not known to be compacted: compaction would leave only the last record of each key"
		if err := o.Refuse(o.app, reason, "--force "+typed.ShellWord(t.ForceName())+", if you are sure"); err != nil {
			return err
		}
	}
	return nil
}

// one compacts one log and prints the result.
func (o *compactOptions) one(ctx context.Context, s *selection.Selection, t logdir.Target) error {
	if err := o.CheckEnd(t); err != nil {
		return err
	}
	res, err := o.compact(ctx, s, t)
	if err != nil {
		return err
	}
	return o.print(res, s.Label(t), uncompacted(res))
}

// openInDir opens a log through its log directory, so that the cleaner checkpoint is updated.
func (o *compactOptions) openInDir(s *selection.Selection, t logdir.Target) (*seglog.Log, error) {
	if o.opened[t.Home] == nil {
		opts := logdir.WriteDirOptions(o.app, t.Home.Path)
		opts.Topics = map[string]seglog.Options{}
		for _, t := range s.Logs {
			opts.Topics[t.Topic] = o.options(t)
		}
		logdir.WarnIfIncomplete(o.app, t.Home.Path)
		o.app.Verbosef("opening %s for writing", t.Home.Path)
		d, err := seglog.OpenDir(t.Home.Path, opts)
		if err != nil {
			return nil, err
		}
		o.opened[t.Home] = d
	}
	log, err := o.opened[t.Home].Partition(t.Topic, t.Partition)
	if err != nil {
		return nil, err
	}
	return log, o.app.ReportRecovery(t.Path, log)
}

// compact compacts one log, through the server if one holds it.
func (o *compactOptions) compact(ctx context.Context, s *selection.Selection, t logdir.Target) (res seglog.CompactResult, err error) {
	opts := seglog.CompactOptions{
		DryRun: o.DryRun, Full: o.full, MapBytes: o.mapBytes, BytesPerSecond: o.rate, Now: o.app.Now(),
		MinLag: o.minLag, DeleteRetention: o.deleteRetention, SegmentBytes: o.segmentBytes, Active: o.active,
	}
	progress := o.app.Progress("compacting " + t.Path)
	defer progress.Clear()
	if server, err := o.ServerOf(t); err != nil {
		return res, err
	} else if server != nil {
		res, err = server.Compact(ctx, t.Dir, opts, progress.Update)
		if errors.Is(err, seglog.ErrOption) && o.Forces(t) { // it compacts only a compacted topic
			err = app.Hint(err, "the same command, after you have stopped the process that holds the directory")
		}
		return res, err
	}
	log, err := o.open(s, t)
	if err != nil {
		return res, err
	}
	res, err = control.Compact(ctx, log, opts, progress.Update)
	if err = errors.Join(err, log.Close()); err == nil && !o.DryRun && t.Implicit {
		err = ondisk.RemoveMarked(o.app, t.Path)
	}
	return res, err
}

// open opens the log for writing, or read-only in a dry run.
func (o *compactOptions) open(s *selection.Selection, t logdir.Target) (*seglog.Log, error) {
	if t.Implicit && t.Home.Marked && !o.DryRun { // OpenDir would turn a parent of single logs into a log directory
		return o.openInDir(s, t)
	}
	return logdir.OpenExisting(o.app, t.Path, o.options(t))
}

func (o *compactOptions) options(t logdir.Target) seglog.Options {
	opts := t.WriteOptions()
	opts.ReadOnly = o.DryRun
	opts.CompactOnly = true
	opts.SegmentBytes = cmp.Or(o.segmentBytes, opts.SegmentBytes)
	if !opts.CleanupPolicy.Compacts() {
		opts.CleanupPolicy = seglog.CleanupCompact
		opts.Tiered = false
	}
	return opts
}

// print prints the result. partition labels the log, or is "" if there is only one. rest is from uncompacted.
func (o *compactOptions) print(r seglog.CompactResult, partition, rest string) error {
	out := o.app.Out
	o.app.LogHeading(partition)
	if err := o.printSegments(r, partition); err != nil {
		return err
	}
	if out.JSON() {
		return out.Emit(o.app.LogObject("compacted", partition).Int("segments", o.segments(r)).Int("passes", int64(r.Passes)).
			Int("records_read", r.Read.Records).Int("records_kept", r.Kept.Records).
			Int("bytes_read", r.Read.Bytes).Int("bytes_kept", r.Kept.Bytes).
			Int("superseded", r.Superseded).Int("tombstones", r.Expired).Int("aborted", r.Aborted).
			Int("markers", r.Markers).Int("keys", int64(r.Keys)).
			Int("first_dirty_offset", r.FirstDirty).String("limit", string(r.Limit)).Bool("dry_run", o.DryRun))
	}
	if r.Passes == 0 {
		return out.Linef("nothing to compact: %s", cmp.Or(rest, "no record was appended since the last compaction"))
	}
	for _, row := range []struct {
		n    int64
		what string
	}{
		{r.Superseded, "superseded by a later record of the same key"}, {r.Expired, "expired tombstones"},
		{r.Aborted, "from aborted transactions"}, {r.Markers, "markers of transactions with no records left"},
	} {
		if row.n > 0 {
			if err := out.Linef("%10s %s", app.Commas(row.n), row.what); err != nil {
				return err
			}
		}
	}
	if rest != "" {
		if err := out.Linef("not compacted: %s", rest); err != nil {
			return err
		}
	}
	freed := out.Size(max(0, r.Read.Bytes-r.Kept.Bytes))
	what := app.Plural(o.segments(r), "segment", "segments")
	if o.DryRun {
		return out.Linef("would rewrite %s, free %s (dry run)", what, freed)
	}
	return out.Linef("rewrote %s, freed %s", what, freed)
}

// uncompacted says which records a compaction has left out, and why. It returns "" if there are none.
func uncompacted(r seglog.CompactResult) string {
	var why string
	switch r.Limit {
	case seglog.LimitActiveSegment:
		why = "are in the active segment; --active includes it"
	case seglog.LimitLastStable:
		why = "wait for an open transaction; see logtool transactions"
	case seglog.LimitRecoveryPoint:
		why = "are not fsynced yet"
	case seglog.LimitMinLag:
		why = "wait for the minimum compaction lag; --min-lag 0 includes them"
	default:
		return ""
	}
	return fmt.Sprintf("the offsets from %d on %s", r.FirstDirty, why)
}

func (o *compactOptions) segments(r seglog.CompactResult) (n int64) {
	for _, s := range r.Segments {
		n += int64(s.Segments)
	}
	return n
}

// printSegments lists each group of segments before and after compaction.
func (o *compactOptions) printSegments(r seglog.CompactResult, partition string) error {
	out := o.app.Out
	table := out.Table(app.Left("SEGMENTS"), app.Left("RECORDS"), app.Left("SIZE"))
	for _, s := range r.Segments {
		var err error
		if out.JSON() {
			err = out.Emit(o.app.LogObject("compacted_segments", partition).Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
				Int("segments", int64(s.Segments)).Int("segments_left", int64(s.Left)).
				Int("records_before", s.Before.Records).Int("records_after", s.After.Records).
				Int("size_before", s.Before.Bytes).Int("size_after", s.After.Bytes))
		} else {
			err = table.Row(fmt.Sprintf("[%d, %d)", s.BaseOffset, s.NextOffset),
				app.Commas(s.Before.Records)+" -> "+app.Commas(s.After.Records), out.Size(s.Before.Bytes)+" -> "+out.Size(s.After.Bytes))
		}
		if err != nil {
			return err
		}
	}
	if out.JSON() || len(r.Segments) == 0 {
		return nil
	}
	return table.Flush()
}
