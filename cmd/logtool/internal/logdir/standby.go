package logdir

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/store/backup"
)

// This file decides what commands may do to a standby's copy, and to the directory of a writer that has standbys.

// withParent returns the log directories that a command's path may mean.
func withParent(a *app.App, path string) []string {
	return []string{path, filepath.Join(path, ".."), filepath.Join(a.FS.Resolve(path), "..")}
}

// RefuseUnfinished returns an error if path is a standby's copy or the target of a restore that has not finished,
// or is directly inside one.
func RefuseUnfinished(a *app.App, path string) error {
	for _, dir := range withParent(a, path) {
		if backup.IsCopy(a.FS, dir) {
			return app.Hint(fmt.Errorf("%s is a standby's copy, which can only be read", dir),
				"the writer's directory or kafka:// address; if the writer and the store are lost, logtool promote "+typed.ShellWord(dir))
		}
		if exists(a, filepath.Join(dir, layout.RestoringName)) {
			return app.Hint(fmt.Errorf("the restore into %s has not finished, or it is a standby's copy that is not complete", dir),
				"for a standby, use the writer's kafka:// address or the store's URL, or serve it with --standby; "+
					"otherwise run the restore again, which continues where it stopped")
		}
	}
	return nil
}

// CheckReadable is like RefuseUnfinished, but accepts a standby's copy with a warning.
func CheckReadable(a *app.App, path string) error {
	for _, dir := range withParent(a, path) {
		if backup.IsCopy(a.FS, dir) {
			a.WarnOnce("%s is a standby's copy: it may lack the writer's last changes, and changes while the standby follows", dir)
			return nil
		}
	}
	return RefuseUnfinished(a, path)
}

// checkRole checks a path that names logs.
func checkRole(a *app.App, cmd *cobra.Command, path string) error {
	switch {
	case cmd.Flag("restore") != nil, cmd.Name() == "promote": // they finish a restore or a copy
		return nil
	case !changes(cmd) && (TakesBrokers(cmd) || takesLoneSegments(cmd) || cmd.Name() == "dump" || cmd.Parent().Name() == "offsets"):
		return CheckReadable(a, path)
	}
	matches, _ := expand(a, path) // the command reports an error
	for _, path := range append(matches, path) {
		if err := RefuseUnfinished(a, path); err != nil {
			return err
		}
	}
	if changes(cmd) {
		warnIfReplaceable(a, path)
	}
	return nil
}

// warnIfReplaceable warns of a change to a stopped writer. Only its store could say whether it has been replaced.
func warnIfReplaceable(a *app.App, path string) {
	for _, dir := range withParent(a, path) {
		if at, _ := backup.ReadPosition(a.FS, dir); !at.Replaceable { // the open reports an error
			continue
		}
		if held, _ := a.FS.LockHeld(filepath.Join(dir, layout.LockFileName)); !held {
			a.WarnOnce("the server of %s was not stopped with SIGUSR1; if a standby has taken over, this change never reaches it", dir)
		}
		return
	}
}

// ChangeFile calls `change`, which changes a file that may be at the top of a log directory. It refuses a standby's
// copy. If the directory's server acknowledges only what its store has, ChangeFile waits for that too.
func ChangeFile(ctx context.Context, a *app.App, path string, change func() error) error {
	if err := RefuseUnfinished(a, path); err != nil {
		return err
	}
	warnIfReplaceable(a, path)
	var server *control.Client
	for _, dir := range withParent(a, path) {
		if server == nil && exists(a, filepath.Join(dir, layout.SyncedName)) {
			var err error
			if server, err = control.Find(dir); err != nil {
				return err
			}
		}
	}
	if server == nil {
		return change()
	}
	if err := server.Check(ctx); err != nil { // a server that refuses could not confirm the change
		return err
	}
	if err := change(); err != nil {
		return err
	}
	return server.AwaitFile(ctx, filepath.Base(path))
}
