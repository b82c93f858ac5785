package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	engine "github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/remote"
)

func newRestoreCommand(a *app.App) *cobra.Command {
	opts := restoreOptions{app: a}
	cmd := &cobra.Command{
		Use:   "restore URL DIR",
		Short: "make a log directory from a store, at any point in time",
		Long: `Write the newest point in a store, or an earlier one, to DIR, which must be missing or
empty. Offsets are unchanged, and groups, producers and transactions match the records. Every
byte is checked. The store does not change, so its server may be running. An interrupted
restore continues when you run it again, and until then DIR cannot be opened.

--at chooses the last point that is not after TIME, so 10:00:05 excludes 10:00:05.3. The
only exception is the oldest point, which the second that contains it also selects.
--dry-run shows the times that can be restored and what the point holds. It needs no DIR.

--topic also restores the internal topics of groups and transactions. The result cannot
continue the store's history. A Kafka broker that starts on it has the other topics, empty.

Segments that tiered storage has moved to the store are downloaded too, so DIR needs room
for all records. With --keep-remote they stay in the store, and DIR cannot be opened without it.

` + urlHelp + `
A directory that Dir.Backup or Log.Backup wrote is a store too.`,
		Example: `  logtool restore s3://backups/prod data
  logtool restore s3://backups/prod --dry-run
  logtool restore file:///mnt/backup/data rescued --at '10m ago' --topic orders`,
		GroupID:           app.GroupBackup,
		Args:              opts.checkArgs,
		ValidArgsFunction: completeTarget,
		Annotations: app.ExitStatus("0 done, 1 could not read or write, or DIR is not empty, 2 usage, 3 the store is damaged,\n" +
			"4 no backup, or no such time or topic, 5 another restore is writing to DIR."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd, args) },
	}
	cmd.Flags().StringVar(&opts.at, "at", "", "restore the last point up to this `TIME` (default: the newest point)")
	app.CompleteFlag(cmd, "at")
	cmd.Flags().BoolVar(&opts.DryRun, "dry-run", false, "show what would be restored, and write nothing")
	cmd.Flags().BoolVar(&opts.KeepRemote, "keep-remote", false, "leave the segments of tiered topics in the store")
	selection.AddTopicFlag(cmd, &opts.Topics)
	AddTimeoutFlag(cmd, &opts.Timeout)
	return cmd
}

func completeTarget(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return app.CompleteDirs(cmd, args[1:], prefix)
}

type restoreOptions struct {
	app *app.App
	seglog.RestoreFromOptions
	at, dir string
	store   remote.Store
}

func (o *restoreOptions) checkArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return errors.New("missing argument URL")
	case len(args) > 2:
		return errors.New("too many arguments: want URL and DIR; a TIME that contains a space needs quotes")
	case len(args) == 2 && preflight.IsURL(o.app, args[1]):
		return errors.New("the second argument is a URL; restore takes the URL first, and then the directory")
	case len(args) == 1 && !o.DryRun, len(args) == 2 && args[1] == "":
		return errors.New("missing argument DIR; only --dry-run needs none")
	case cmd.Flags().Changed("topic") && len(o.Topics) == 0:
		return errors.New("--topic is empty")
	}
	return nil
}

func (o *restoreOptions) run(cmd *cobra.Command, args []string) (err error) {
	ctx := cmd.Context()
	if cmd.Flags().Changed("at") {
		if err := o.parseTime(); err != nil {
			return err
		}
	}
	o.store, err = openToRead(ctx, o.app, args[0])
	if err != nil {
		return err
	}
	if len(args) == 2 {
		o.dir = args[1]
		if err := o.checkTarget(); err != nil && !o.DryRun {
			return err
		} else if err != nil {
			o.app.Warnf("a real run would fail: %v", err)
		}
	}
	point, err := o.restore(ctx)
	switch {
	case err == nil:
		return o.print(point)
	case ctx.Err() != nil:
		o.noteInterruption()
		return app.Interrupted(ctx)
	case errors.Is(err, seglog.ErrLocked):
		return app.Hint(err, "wait for the other restore into this directory")
	}
	return explain(err, o.store)
}

func (o *restoreOptions) parseTime() (err error) {
	text, now := strings.TrimPrefix(o.at, "@"), o.app.Now()
	o.At, err = typed.Time(text, now)
	if err = cmp.Or(err, typed.Past(o.At, now)); err != nil {
		return app.UsageErrorf("--at %q: %w", o.at, err)
	}
	if o.At.Unix() <= 0 { // this includes the zero time, which would select the newest point
		return app.UsageErrorf("--at %q is %s; want a time after 1970 began", o.at, engine.FormatTime(o.At))
	}
	o.app.NoteTime(text, o.At.UnixMilli())
	return nil
}

// checkTarget fails before any request is made. The library repeats the check.
func (o *restoreOptions) checkTarget() error {
	if info, err := o.app.FS.Stat(o.dir); err == nil && !info.IsDir() {
		return fmt.Errorf("%s is a file, not a directory", o.dir)
	}
	vacant, found, err := engine.IsVacant(o.app.FS, o.dir)
	if err == nil && !vacant {
		return app.Hint(fmt.Errorf("%s is not empty: it holds %q", o.dir, found), "restore to a new directory, or move this one away")
	}
	return err
}

func (o *restoreOptions) restore(ctx context.Context) (seglog.RestorePoint, error) {
	if !o.At.IsZero() || len(o.Topics) > 0 {
		point, err := o.choosePoint(ctx)
		if err == nil {
			o.Topics, err = matchTopics(point, o.Topics)
		}
		if err != nil || o.DryRun && len(o.Topics) == 0 {
			return point, err
		}
	}
	progress := o.app.Progress("restoring")
	defer progress.Clear()
	o.FS, o.Progress = o.app.FS, progress.Update
	o.Logger = slog.New(slog.DiscardHandler) // print has the same warning
	return seglog.RestoreFrom(ctx, o.store, o.dir, o.RestoreFromOptions)
}

// choosePoint finds the point that --at means, and sets At to its exact time.
//
// A time without a fraction may be that of an accident, or the shortened time of a point. A point later
// in that second may contain the accident, so it is only mentioned, unless there is no earlier one.
func (o *restoreOptions) choosePoint(ctx context.Context) (seglog.RestorePoint, error) {
	find := func(at time.Time) (seglog.RestorePoint, error) {
		return seglog.RestoreFrom(ctx, o.store, "", seglog.RestoreFromOptions{At: at, DryRun: true, Timeout: o.Timeout, KeepRemote: o.KeepRemote})
	}
	point, err := find(o.At)
	if o.At.IsZero() {
		return point, err
	}
	if o.At.Nanosecond() == 0 && (errors.Is(err, seglog.ErrNoPoint) || err == nil && !point.Time.Equal(point.Newest)) {
		switch later, failed := find(o.At.Add(time.Second - 1)); {
		case failed != nil: // the first answer stands
		case err != nil:
			point, err = find(later.Oldest)
		case later.Time.After(point.Time) && !o.app.Quiet:
			o.app.Notef("a later point lies within that second; --at %s selects it", timeText(later.Time))
		}
	}
	if err == nil {
		o.At = point.Time
	}
	return point, err
}

// matchTopics replaces globs with the topics of a point. As in other commands, a glob matches internal
// topics only if it begins with an underscore.
func matchTopics(point seglog.RestorePoint, patterns []string) (topics []string, err error) {
	all := partitionsOf(point)
	for _, pattern := range patterns {
		before := len(topics)
		for _, p := range all {
			if ok, _ := filepath.Match(pattern, p.Topic); ok && (!brokermeta.IsInternal(p.Topic) || strings.HasPrefix(pattern, "_")) {
				topics = append(topics, p.Topic)
			}
		}
		if len(topics) == before {
			return nil, fmt.Errorf("%w: the point at %s has no topic %q; for a deleted topic, choose a time before its deletion",
				seglog.ErrNoPoint, timeText(point.Time), pattern)
		}
	}
	return slices.Compact(topics), nil
}

// partition is a log of a point. Dir is zero if name is not that of a partition.
type partition struct {
	layout.Dir
	name string
}

// partitionsOf returns the logs of a point, sorted by topic and number.
func partitionsOf(point seglog.RestorePoint) (all []partition) {
	for name := range point.Logs {
		dir, _ := layout.ParseDir(name)
		all = append(all, partition{dir, name})
	}
	slices.SortFunc(all, func(a, b partition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), strings.Compare(a.name, b.name))
	})
	return all
}

func (o *restoreOptions) noteInterruption() {
	switch {
	case o.DryRun:
	case o.At.IsZero():
		o.app.Notef("the restore was interrupted; run the same command again to continue it")
	default: // a relative time would select another point
		o.app.Notef("the restore was interrupted; run it again with --at %s to continue it", timeText(o.At))
	}
}

func (o *restoreOptions) print(point seglog.RestorePoint) error {
	out := o.app.Out
	if o.DryRun {
		o.printContents(point)
	}
	printGaps(out, point.Gaps)
	for _, name := range point.LeftOut {
		if p, _ := layout.ParseDir(name); len(o.Topics) == 0 || slices.Contains(o.Topics, p.Topic) {
			o.app.Incomplete("%.300q could not be shipped at this point, so it is absent or older, and may lack records of committed transactions", name)
		}
	}
	for _, name := range point.Incomplete {
		o.app.Incomplete("%.300q was backed up without its lost segments; in the restored directory, logtool verify shows which offsets are missing", name)
	}
	if len(point.Damaged) > 0 {
		o.app.Incomplete("restored with batches that were damaged before the backup: %s; to see their offsets, run logtool verify %s",
			app.Visible(strings.Join(point.Damaged, ", ")), typed.ShellWord(o.dir))
	}
	var err error
	switch {
	case out.JSON():
		obj := out.Object("restored").Text("store", o.store.String()).Text("source", point.Source)
		if o.dir != "" {
			obj.Text("directory", o.dir)
		}
		addTime(obj, "time", point.Time)
		addTime(obj, "oldest", point.Oldest)
		addTime(obj, "newest", point.Newest)
		if len(point.Damaged) > 0 {
			obj.Value("damaged", point.Damaged)
		}
		obj.Int("partitions", int64(len(point.Logs))).Int("bytes", point.Bytes).Int("copied_bytes", point.Copied)
		err = out.Emit(obj.Int("gaps", int64(len(point.Gaps))).Flag("dry_run", o.DryRun))
	case o.DryRun:
		err = out.Linef("would restore %s: %s", pointText(point), contents(out, point.BackupResult))
	default:
		err = out.Linef("restored %s to %s: %s, %s downloaded", pointText(point), o.dir, contents(out, point.BackupResult), out.Size(point.Copied))
	}
	if !o.DryRun && len(o.Topics) == 0 {
		o.suggest()
	}
	return err
}

func pointText(point seglog.RestorePoint) string {
	if point.Time.Equal(point.Newest) {
		return "the newest point (" + timeText(point.Time) + ")"
	}
	return "the point at " + timeText(point.Time)
}

// printContents describes the history and the logs of a point. A write error is returned by the next
// write.
func (o *restoreOptions) printContents(point seglog.RestorePoint) {
	out := o.app.Out
	if out.JSON() {
		for _, p := range partitionsOf(point) {
			at := point.Logs[p.name]
			out.Emit(out.Object("partition").Text("partition", p.name).Int("start", at.Start).Int("end", at.End).Int("bytes", point.LogBytes[p.name]))
		}
		return
	}
	out.Linef("backup of %s", point.Source)
	out.Linef("points from %s to %s", timeText(point.Oldest), timeText(point.Newest))
	table := out.Table(app.Left("LOG"), app.Right("START"), app.Right("END"), app.Right("SIZE"))
	for _, p := range partitionsOf(point) {
		table.Row(p.name, point.Logs[p.name].Start, point.Logs[p.name].End, out.Size(point.LogBytes[p.name]))
	}
	table.Flush()
}

// suggest says how to use the restored directory. The restore may be a rehearsal beside the store's
// writer, so the suggested command leaves the store alone.
func (o *restoreOptions) suggest() {
	has := func(name string) bool {
		_, err := o.app.FS.Stat(filepath.Join(o.dir, name))
		return err == nil
	}
	dir := typed.ShellWord(o.dir)
	if has(layout.SeglogStateName) { // a single log
		o.app.Suggest("logtool stat " + dir)
		return
	}
	if has(layout.RemoteStateName) && !o.app.Quiet { // otherwise it cannot continue the history
		o.app.Notef("to replace the original, run logtool serve %s --remote %s --restore; %s", dir, shellURL(o.store), app.TakesOver)
	}
	switch {
	case o.KeepRemote: // a server would need the store
		o.app.Suggest("logtool ls " + dir)
	case has(brokermeta.MetadataTopic + "-0"):
		o.app.Suggest("logtool serve " + dir + ", or start Kafka on it in place of the original")
	default:
		o.app.Suggest("logtool serve " + dir)
	}
}
