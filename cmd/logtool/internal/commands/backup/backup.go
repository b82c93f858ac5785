package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

func newBackupCommand(a *app.App) *cobra.Command {
	opts := backupOptions{app: a}
	cmd := &cobra.Command{
		Use:   "backup DIR URL",
		Short: "copy a log directory to a store",
		Long: `Copy a log directory to a store, with its topics, settings, groups and transactions. It may
be the directory of a Kafka broker. That broker must be stopped, but "logtool serve" may be
running: the backup then has all partitions as they were at one moment. No file in DIR
changes. To back up continuously, use "logtool serve --remote".

The store must be empty, or hold earlier backups of this directory. Each run adds one point
that can be restored, and uploads only what the store lacks. So an interrupted backup
continues when you run it again. Points older than --window are removed, never the newest.

` + urlHelp,
		Example: `  logtool backup data file:///mnt/backup/data
  logtool backup /var/lib/kafka/data s3://backups/broker-1 --window 30d`,
		GroupID:           app.GroupBackup,
		Args:              backupArgs,
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not read or write, or the store holds something else, 2 usage,\n" +
			"3 the directory or the store is damaged, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args[0], args[1]) },
	}
	cmd.Flags().Var((*app.AgeFlag)(&opts.Window), "window", "keep earlier points restorable for this long (default 24h)")
	app.CompleteFlag(cmd, "window")
	AddTimeoutFlag(cmd, &opts.Timeout)
	return cmd
}

func backupArgs(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0, 1:
		return errors.New("missing argument: want DIR and URL")
	case 2:
		return nil
	}
	return errors.New("too many arguments: want DIR and URL; each log directory needs its own store")
}

type backupOptions struct {
	app *app.App
	seglog.BackupOptions
}

func (o *backupOptions) run(ctx context.Context, dir, url string) error {
	if preflight.IsURL(o.app, dir) {
		return app.UsageErrorf("the first argument is a URL; backup takes the directory first, and then the URL")
	}
	store, err := openStore(ctx, o.app, url)
	if err != nil {
		return err
	}
	if dir, err = o.logDirectory(dir, store); err != nil {
		return err
	}
	logdir.WarnIfIncomplete(o.app, dir)
	progress := o.app.Progress("backing up")
	o.FS, o.Progress = o.app.FS, progress.Update
	res, err := seglog.BackupTo(ctx, dir, store, o.BackupOptions)
	var lock *vfs.LockError
	if errors.As(err, &lock) {
		if server, refused := control.Find(dir); refused != nil {
			return refused
		} else if server != nil {
			res, err = server.BackupTo(ctx, store, o.BackupOptions)
		}
	}
	progress.Clear()

	switch {
	case err == nil:
		if res.CleanupRefused != "" {
			o.app.Warnf("the backup is complete, but %s", app.Visible(res.CleanupRefused))
		}
		if len(res.Absent) > 0 {
			o.app.Incomplete("not backed up, because absent or offline: %s; the store keeps any earlier copy", app.Visible(strings.Join(res.Absent, ", ")))
		}
		if len(res.Incomplete) > 0 {
			o.app.Incomplete("backed up without their lost segments: %s; logtool verify shows which offsets are missing",
				app.Visible(strings.Join(res.Incomplete, ", ")))
		}
		if len(res.Recreated) > 0 {
			o.app.Warnf("created again since the last backup: %s; only earlier points have their old records",
				app.Visible(strings.Join(res.Recreated, ", ")))
		}
		if len(res.Damaged) > 0 {
			o.app.Incomplete("backed up with damaged batches: %s; a restore lacks their records, and fails if they are in the last segment; "+
				"run logtool verify %s, repair the damage, and back up again", app.Visible(strings.Join(res.Damaged, ", ")), typed.ShellWord(dir))
		}
		return o.print(dir, store, res)
	case ctx.Err() != nil:
		o.app.Notef("the backup was interrupted; run the same command again to continue it")
		return app.Interrupted(ctx)
	case errors.As(err, &lock) && filepath.Base(lock.Name) == layout.LockFileName:
		return app.Hint(err, fmt.Sprintf("stop that process first, or let it make the backup: %s, and a server ships by itself: logtool serve %s --remote %s",
			app.ListenAdvice, typed.ShellWord(dir), shellURL(store)))
	case app.IsDamage(err):
		return app.Hint(oneLine{err}, "logtool verify "+typed.ShellWord(dir))
	}
	return explain(err, store)
}

// logDirectory returns the one log directory that an argument names.
func (o *backupOptions) logDirectory(arg string, store remote.Store) (string, error) {
	if err := cmp.Or(safety.RefuseBackup(o.app, arg), safety.RefuseUnfinished(o.app, arg)); err != nil {
		return "", err
	}
	if _, _, err := logdir.Find(o.app, arg); errors.Is(err, fs.ErrPermission) {
		return "", err
	}
	s, err := selection.Select(o.app, []string{arg}, nil)
	if err != nil {
		return "", err
	}
	for _, t := range s.Logs {
		switch {
		case t.Implicit:
		case t.File != "":
			return "", fmt.Errorf("%s is a file, not a log directory", t.File)
		case t.Topic == "" && !o.hasSegment(t.Path):
			return "", fmt.Errorf("%s is not a log directory: it holds no partition", t.Path)
		default:
			try := "logtool recover " + typed.ShellWord(t.Path) + " --output-dir COPY copies one partition"
			if t.Topic != "" {
				try = fmt.Sprintf("logtool backup %s %s; restore can select a --topic", typed.ShellWord(filepath.Join(logfiles.Located(o.app.FS, t.Path), "..")), shellURL(store))
			}
			return "", app.Hint(fmt.Errorf("%s is a single partition, and backup copies a whole log directory", t.Path), try)
		}
	}
	if len(s.Dirs) != 1 {
		return "", app.UsageErrorf("%s names %d log directories; back up each one to its own store", arg, len(s.Dirs))
	}
	return s.Dirs[0].Path, nil
}

func (o *backupOptions) hasSegment(dir string) bool {
	entries, _ := o.app.FS.ReadDir(dir) // an unreadable directory has none
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && f.Kind == layout.Log {
			return true
		}
	}
	return false
}

func (o *backupOptions) print(dir string, store remote.Store, res seglog.BackupResult) error {
	out := o.app.Out
	if out.JSON() {
		obj := out.Object("backed_up").Text("directory", dir).Text("store", store.String())
		addTime(obj, "time", res.Time)
		if len(res.Absent) > 0 {
			obj.Value("absent", res.Absent)
		}
		if len(res.Incomplete) > 0 {
			obj.Value("incomplete", res.Incomplete)
		}
		if len(res.Recreated) > 0 {
			obj.Value("recreated", res.Recreated)
		}
		if len(res.Damaged) > 0 {
			obj.Value("damaged", res.Damaged)
		}
		return out.Emit(obj.Int("partitions", int64(len(res.Logs))).Int("bytes", res.Bytes).Int("copied_bytes", res.Copied))
	}
	return out.Linef("backed up %s to %s as the point at %s: %s, %s uploaded",
		dir, store, timeText(res.Time), contents(out, res), out.Size(res.Copied))
}
