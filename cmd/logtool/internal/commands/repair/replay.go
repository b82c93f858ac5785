package repair

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

func newReplayCommand(a *app.App) *cobra.Command {
	opts := replayOptions{app: a}
	cmd := &cobra.Command{
		Use:   "replay LOG_DIR",
		Short: "restore records from the journal after a crash",
		Long: `Restore the records that exist only in the journal to their partitions, and remove the
journal. A log directory has a journal after a crash that came while its partitions shared
their syncs. The command also completes a truncation that a crash has interrupted, and writes
the start of each log to Kafka's checkpoint, so that a broker serves no deleted records.

seglog itself needs none of this. After every crash, with or without a journal, run the command
before you start a Kafka broker on the directory or copy a partition. It is safe to interrupt
and repeat. The directory must not be in use.

If a partition is known to be missing, nothing is changed without --yes: the journal may have
the only copy of its newest records.`,
		Example:           "  logtool replay /var/lib/seglog --dry-run\n  logtool replay /var/lib/seglog",
		GroupID:           app.GroupCheck,
		Args:              app.OneArg("LOG_DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, or there is nothing to do, 1 could not read or write, 2 usage, 3 a partition\n" +
			"is missing or unreadable, or has lost records because a broker started before the replay,\n5 locked by another process."),
		RunE: func(_ *cobra.Command, args []string) error { return opts.run(args[0]) },
	}
	opts.AddConfirmFlags(cmd, "remove the journal even if a partition is missing")
	return cmd
}

type replayOptions struct {
	app *app.App
	safety.Guard

	hadTruncation bool
	starts        []logStart // those that the checkpoint had wrong
}

func (o *replayOptions) run(dir string) error {
	home, ok, err := logdir.Find(o.app, dir)
	if !ok {
		return cmp.Or(err, app.Hint(fmt.Errorf("%s is not a log directory", dir), "pass the directory that contains the partitions"))
	}
	if err := o.completeTruncations(dir); err != nil {
		return err
	}
	if !journal.HasFile(o.app.FS, dir) {
		logdir.WarnIfIncomplete(o.app, dir)
		logdir.CoverTopics(o.app, dir)
	} else if missing := home.MissingText(); missing != "" {
		missing += "; a replay discards what the journal has of them"
		if !o.Yes && !o.DryRun {
			return app.Hint(app.Damagef("%s", missing), "put the partitions back first, or pass --yes, which discards their records in the journal")
		}
		o.app.Incomplete("%s", missing)
	}
	found := journal.Exists(o.app.FS, dir)
	if found || !o.DryRun {
		lock, err := o.app.FS.Lock(filepath.Join(dir, layout.LockFileName), vfs.Exclusive)
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	defer home.Close() // it is only read
	if !found {
		o.starts, err = o.checkpointStarts(home)
		if err != nil {
			return err
		}
		return o.print(false, nil)
	}
	logs, err := journal.Replay(o.app.FS, dir, o.DryRun)
	if err == nil && o.Yes && !o.DryRun && !slices.ContainsFunc(logs, func(l journal.Replayed) bool { return l.Err != nil }) {
		err = journal.Discard(o.app.FS, dir)
	}
	if err != nil {
		return err
	}
	o.starts, err = o.checkpointStarts(home)
	var restored []journal.Replayed
	for _, l := range logs {
		switch {
		case l.Err != nil:
			err = errors.Join(err, fmt.Errorf("the journal is kept because %s could not be replayed: %w", l.Dir, l.Err))
		case l.Writes > 0 && l.Overtaken:
			err = errors.Join(err, app.Damagef("%s has lost %s: a broker loaded it without the journal", l.Dir, app.Plural(l.Writes, "append", "appends")))
		case l.Writes > 0:
			restored = append(restored, l)
			if l.Stranded > 0 {
				o.app.Warnf("%s cannot keep %s: %s", l.Dir, app.Plural(l.Stranded, "append", "appends"), journal.StrandedCause)
			}
		}
	}
	if printErr := o.print(true, restored); printErr != nil || err != nil || o.app.Out.JSON() {
		return cmp.Or(printErr, err)
	}
	if o.DryRun {
		return o.app.Out.Linef("would remove the journal")
	}
	return o.app.Out.Linef("removed the journal")
}

// completeTruncations completes the truncations, and the rolls after a gap, that a crash has interrupted.
func (o *replayOptions) completeTruncations(dir string) error {
	entries, err := o.app.FS.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if _, err := o.app.FS.Stat(filepath.Join(path, layout.TailName)); err != nil && !logfiles.HasIncompleteEnd(o.app.FS, path) {
			continue
		}
		o.hadTruncation = true
		if o.DryRun {
			o.app.Warnf("would complete an interrupted truncation of %s", e.Name())
			continue
		}
		log := logfiles.New(o.app.FS, path, false)
		err := log.Lock() // completes it
		if err := errors.Join(err, log.Unlock()); err != nil {
			return err
		}
		o.app.Warnf("completed an interrupted truncation of %s", e.Name())
	}
	return nil
}

func (o *replayOptions) print(found bool, restored []journal.Replayed) error {
	out := o.app.Out
	if out.JSON() {
		obj := out.Object("replayed").Bool("journal", found)
		obj.Array("partitions", func() {
			for _, l := range restored {
				obj.Element(func() { obj.Text("partition", filepath.Base(l.Dir)).Int("appends", l.Writes).Int("bytes", l.Bytes) })
			}
		})
		obj.Array("log_starts", func() {
			for _, s := range o.starts {
				obj.Element(func() { obj.Text("partition", s.partition).Int("offset", s.offset) })
			}
		})
		return out.Emit(obj.Flag("dry_run", o.DryRun))
	}
	if len(o.starts) > 0 {
		verb := "wrote"
		if o.DryRun {
			verb = "would write"
		}
		if err := out.Linef("%s the start of %s to Kafka's checkpoint", verb, app.Plural(int64(len(o.starts)), "partition", "partitions")); err != nil {
			return err
		}
	}
	if !found && (o.hadTruncation || len(o.starts) > 0) {
		return out.Linef("there is no journal")
	}
	if !found {
		return out.Linef("there is no journal, so there is nothing to do")
	}
	verb, total := "restored", int64(0)
	if o.DryRun {
		verb = "would restore"
	}
	table := out.Table(app.Left(""), app.Left("")).Plain()
	for _, l := range restored {
		total += l.Writes
		table.Row(filepath.Base(l.Dir), app.Plural(l.Writes, "append", "appends")+", "+out.Size(l.Bytes))
	}
	return cmp.Or(table.Flush(), out.Linef("%s %s from the journal", verb, app.Plural(total, "append", "appends")))
}
