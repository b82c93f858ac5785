package cli

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

func newReplayCommand(app *App) *cobra.Command {
	opts := replayOptions{app: app}
	cmd := &cobra.Command{
		Use:   "replay LOG_DIR",
		Short: "put back records from the journal after a crash",
		Long: `Put the records that only the journal has back into their partitions, and remove the
journal. A log directory has one after a crash with "logtool serve --journal" or
DirOptions.Journal.

seglog does this by itself when it opens the directory for writing. Run it before you
start a Kafka broker there, or copy a partition away. You can interrupt and repeat it.`,
		Example:           "  logtool replay /var/lib/seglog --dry-run\n  logtool replay /var/lib/seglog",
		GroupID:           groupCheck,
		Args:              oneArg("LOG_DIR"),
		ValidArgsFunction: completeDirs,
		Annotations: exitStatus("0 done, or there is no journal, 1 could not read or write, 2 usage, 3 records are lost\n" +
			"because a broker came first, 5 locked by another process."),
		RunE: func(_ *cobra.Command, args []string) error { return opts.run(args[0]) },
	}
	opts.addConfirmFlags(cmd, yesAnyway)
	return cmd
}

type replayOptions struct {
	app *App
	guard
}

func (o *replayOptions) run(dir string) error {
	if _, ok, err := findLogDir(o.app, dir); !ok {
		return cmp.Or(err, Hint(fmt.Errorf("%s is not a log directory", dir), "name the directory that holds the partitions"))
	}
	if !journal.Exists(o.app.FS, dir) {
		return o.tell(false, nil)
	}
	lock, err := o.app.FS.Lock(filepath.Join(dir, layout.LockFileName), vfs.Exclusive)
	if err != nil {
		return err
	}
	defer lock.Close()
	logs, err := journal.Replay(o.app.FS, dir, o.dryRun)
	if err != nil {
		return err
	}
	var restored []journal.Replayed
	for _, l := range logs {
		switch {
		case l.Err != nil:
			err = errors.Join(err, fmt.Errorf("the journal stays for %s: %w", l.Dir, l.Err))
		case l.Writes > 0 && l.Overtaken:
			err = errors.Join(err, Damagef("%s has lost %s: a broker loaded it without the journal", l.Dir, plural(l.Writes, "append", "appends")))
		case l.Writes > 0:
			restored = append(restored, l)
			if l.Stranded > 0 {
				o.app.Warnf("%s cannot keep %s: %s", l.Dir, plural(l.Stranded, "append", "appends"), journal.StrandedCause)
			}
		}
	}
	if told := o.tell(true, restored); told != nil || err != nil || o.app.Out.JSON() {
		return cmp.Or(told, err)
	}
	if o.dryRun {
		return o.app.Out.Linef("would remove the journal")
	}
	return o.app.Out.Linef("removed the journal")
}

func (o *replayOptions) tell(found bool, restored []journal.Replayed) error {
	out := o.app.Out
	if out.JSON() {
		obj := out.Object("replayed").Bool("journal", found)
		obj.Array("partitions", func() {
			for _, l := range restored {
				obj.Element(func() { obj.Text("partition", filepath.Base(l.Dir)).Int("appends", l.Writes).Int("bytes", l.Bytes) })
			}
		})
		return out.Emit(obj.Flag("dry_run", o.dryRun))
	}
	if !found {
		return out.Linef("there is no journal, so there is nothing to do")
	}
	verb, total := "put back", int64(0)
	if o.dryRun {
		verb = "would put back"
	}
	table := out.Table(Left(""), Left("")).Plain()
	for _, l := range restored {
		total += l.Writes
		table.Row(filepath.Base(l.Dir), plural(l.Writes, "append", "appends")+", "+out.Size(l.Bytes))
	}
	return cmp.Or(table.Flush(), out.Linef("%s %s that only the journal had", verb, plural(total, "append", "appends")))
}

// warnOfJournal is for commands that only read, and so replay nothing.
func (app *App) warnOfJournal(dir string) {
	if _, err := app.FS.Stat(filepath.Join(dir, layout.JournalDirName)); err != nil {
		return
	}
	if running, _ := vfs.LockHeld(app.FS, filepath.Join(dir, layout.LockFileName)); !running {
		app.Warnf("the newest records may be only in the journal: run logtool replay %s", dir)
	}
}
