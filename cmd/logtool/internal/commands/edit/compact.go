package edit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/layout"
)

func newCompactCommand(a *app.App) *cobra.Command {
	opts := compactOptions{app: a}
	cmd := &cobra.Command{
		Use:   "compact PATH...",
		Short: "run compaction now",
		Long: `Keep the last record of each key, as Kafka's log cleaner does, in all segments but the
active one. Offsets do not change. Records without a key go.

A tombstone, a record without a value, is kept for --delete-retention from the first
time that compaction comes upon it. It goes the next time after that: --full has the
whole log gone through again, though nothing is dirty.

In a log directory, name the topics with --topic. The cleaner's checkpoint follows, so a
broker goes on from there. A broker's topic that is not a compacted one is refused
without --force. The topic's own settings replace the defaults below.

Nothing is lost when it is interrupted. It takes 24 bytes of memory for each different
key in the dirty part of the log; with less than that it goes through the log more than
once.`,
		Example: "  logtool compact orders-0 --dry-run\n  logtool compact orders-0 --delete-retention 36h\n" +
			"  logtool compact /var/lib/kafka/data --topic users",
		GroupID:           app.GroupChange,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write or refused, 2 usage, 3 damage keeps a log from being compacted, 4 there is no\n" +
			"such topic, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.Var((*app.AgeFlag)(&opts.minLag), "min-lag", "leave records alone that are younger, such as 90m or 7d")
	flags.Var((*app.AgeFlag)(&opts.deleteRetention), "delete-retention", "how long tombstones stay, such as 36h or 7d (default 1d)")
	flags.Var((*app.SizeFlag)(&opts.mapBytes), "map-bytes", "memory for keys (default 128MiB)")
	flags.Var((*app.SizeFlag)(&opts.segmentBytes), "segment-bytes", "the size up to which segments are merged (default 1GiB)")
	flags.Var((*app.SizeFlag)(&opts.rate), "max-rate", "read and write no more than this each second, together")
	flags.BoolVar(&opts.full, "full", false, "go through what is clean already, too")
	logdir.AddTopicFlag(cmd, &opts.topics)
	opts.AddConfirmFlags(cmd, logdir.YesAnyway)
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
	full                         bool
	topics                       []string
	logdir.Guard

	opened map[*logdir.Dir]*seglog.Dir
}

func (o *compactOptions) run(ctx context.Context, args []string) error {
	s, err := selectToRewrite(o.app, args, o.topics, "compact")
	if err != nil {
		return err
	}
	if err := o.Allow(s.Logs, o.CheckCompacted); err != nil {
		return err
	}
	o.opened = map[*logdir.Dir]*seglog.Dir{}
	err = s.Visit(ctx, func(t logdir.Target) error { return o.one(ctx, s, t) })
	for _, d := range o.opened {
		err = errors.Join(err, d.Close())
	}
	return cmp.Or(err, s.Failure("could not be compacted"))
}

// selectToRewrite wants the topics of a log directory to be named.
func selectToRewrite(a *app.App, args, topics []string, verb string) (*logdir.Selection, error) {
	s, err := logdir.SelectToDelete(a, args, topics)
	switch {
	case errors.Is(err, app.ErrNotFound) && len(args) == 1 && logdir.TargetAt(a, args[0]).Topic != "":
		return nil, app.UsageErrorf("--topic is about a log directory, and %s is none", args[0])
	case err != nil:
		return nil, err
	case len(s.Dirs) > 0 && len(topics) == 0:
		return nil, app.UsageErrorf("%s is a log directory: name the topics to %s with --topic", s, verb)
	}
	return s, nil
}

// one compacts a log and tells of it.
func (o *compactOptions) one(ctx context.Context, s *logdir.Selection, t logdir.Target) error {
	if err := o.CheckEnd(t); err != nil {
		return err
	}
	log, err := o.open(s, t)
	if err != nil {
		return err
	}
	res, err := o.compact(ctx, log, t.Path)
	if err = errors.Join(err, log.Close()); err == nil && !o.DryRun && t.Implicit {
		err = o.removeMarked(t.Path)
	}
	if err != nil {
		return err
	}
	return o.tell(res, s.Label(t))
}

// openInDir opens a log through its log directory, which keeps the cleaner's checkpoint.
func (o *compactOptions) openInDir(s *logdir.Selection, t logdir.Target) (*seglog.Log, error) {
	if o.opened[t.Home] == nil {
		opts := seglog.DirOptions{ManualMaintenance: true, Topics: map[string]seglog.Options{}}
		for _, t := range s.Logs {
			opts.Topics[t.Topic] = o.options(t)
		}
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

// removeMarked removes the files that were replaced. A Dir does so after a while, which
// nobody waits for here.
func (o *compactOptions) removeMarked(dir string) error {
	entries, err := o.app.FS.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && f.State == layout.Deleted {
			if err := o.app.FS.Remove(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *compactOptions) compact(ctx context.Context, log *seglog.Log, dir string) (seglog.CompactResult, error) {
	progress := o.app.Progress("compacting " + dir)
	defer progress.Clear()
	return log.Compact(ctx, &seglog.CompactOptions{
		DryRun: o.DryRun, Full: o.full, MapBytes: o.mapBytes, BytesPerSecond: o.rate, Now: o.app.Now(),
		Progress: func(p seglog.CompactProgress) {
			// The two halves of a pass read about the same.
			done, total := p.Done, 2*p.Total
			if p.Rewriting {
				done += p.Total
			}
			progress.Update(done, total)
		},
	})
}

// open opens the log for writing, or to see what would be done.
func (o *compactOptions) open(s *logdir.Selection, t logdir.Target) (*seglog.Log, error) {
	if t.Implicit && !o.DryRun {
		return o.openInDir(s, t)
	}
	return openExisting(o.app, t.Path, o.options(t))
}

// openExisting opens a log, and never makes one.
func openExisting(a *app.App, path string, opts seglog.Options) (*seglog.Log, error) {
	log, err := a.OpenLog(path)
	if err != nil {
		return nil, err
	}
	if err := log.Close(); err != nil {
		return nil, err
	}
	if opts.ReadOnly {
		return seglog.Open(path, opts)
	}
	return a.OpenToWrite(path, opts)
}

func (o *compactOptions) options(t logdir.Target) seglog.Options {
	topic := t.Settings()
	return seglog.Options{
		ReadOnly: o.DryRun, RefuseCut: true, CleanupPolicy: seglog.CleanupCompact,
		MinCompactionLag: cmp.Or(o.minLag, topic.MinCompactionLag),
		DeleteRetention:  cmp.Or(o.deleteRetention, topic.DeleteRetention),
		SegmentBytes:     cmp.Or(o.segmentBytes, topic.SegmentBytes),
	}
}

// tell prints what was done, or would be. partition, if not "", is which of a log
// directory it is about.
func (o *compactOptions) tell(r seglog.CompactResult, partition string) error {
	out := o.app.Out
	o.app.LogHeading(partition)
	if err := o.tellSegments(r, partition); err != nil {
		return err
	}
	if out.JSON() {
		return out.Emit(o.app.LogObject("compacted", partition).Int("segments", o.segments(r)).Int("passes", int64(r.Passes)).
			Int("records_read", r.Read.Records).Int("records_kept", r.Kept.Records).
			Int("bytes_read", r.Read.Bytes).Int("bytes_kept", r.Kept.Bytes).
			Int("superseded", r.Superseded).Int("tombstones", r.Expired).Int("aborted", r.Aborted).
			Int("without_key", r.Keyless).Int("markers", r.Markers).Int("keys", int64(r.Keys)).
			Int("first_dirty_offset", r.FirstDirty).Bool("dry_run", o.DryRun))
	}
	if r.Passes == 0 {
		return out.Linef("nothing to compact")
	}
	for _, row := range []struct {
		n    int64
		what string
	}{
		{r.Superseded, "superseded by a later record of the same key"}, {r.Expired, "tombstones whose time has come"},
		{r.Aborted, "of aborted transactions"}, {r.Keyless, "without a key"}, {r.Markers, "markers of transactions that are gone"},
	} {
		if row.n > 0 {
			if err := out.Linef("%10s %s", app.Commas(row.n), row.what); err != nil {
				return err
			}
		}
	}
	freed := out.Size(max(0, r.Read.Bytes-r.Kept.Bytes))
	what := app.Plural(o.segments(r), "segment", "segments")
	if o.DryRun {
		return out.Linef("would rewrite %s, free %s (dry run)", what, freed)
	}
	return out.Linef("rewrote %s, freed %s", what, freed)
}

func (o *compactOptions) segments(r seglog.CompactResult) (n int64) {
	for _, s := range r.Segments {
		n += int64(s.Segments)
	}
	return n
}

// tellSegments lists what became of the segments.
func (o *compactOptions) tellSegments(r seglog.CompactResult, partition string) error {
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
