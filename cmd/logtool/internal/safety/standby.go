package safety

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/remote"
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
		if ondisk.Exists(a, filepath.Join(dir, layout.RestoringName)) {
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

// WarnIfReplaceable warns of a change to a stopped writer. Only its store could say whether it has been replaced.
func WarnIfReplaceable(a *app.App, path string) {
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
	WarnIfReplaceable(a, path)
	var server *control.Client
	for _, dir := range withParent(a, path) {
		if server == nil && ondisk.Exists(a, filepath.Join(dir, layout.SyncedName)) {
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

// RefuseBackup returns an error if path is the directory of a store.
func RefuseBackup(a *app.App, path string) error {
	has := func(name string) bool { return ondisk.Exists(a, filepath.Join(path, name)) }
	// A copy of a bucket has no lock file. No partition has the name of its directories.
	copied := func() bool {
		return has("snapshots") && (has("entries") || has("packs") || has("segments")) && logdir.At(a, path) == nil
	}
	if !has(layout.StoreLockName) && !has(layout.BackupLockName) && !has(layout.BackupManifestName) && !copied() {
		return nil
	}
	store, err := remote.NewDirectory(path, a.FS)
	if err != nil {
		return err
	}
	return app.Hint(fmt.Errorf("%s is a backup, not a log directory; its URL is %s", path, store),
		fmt.Sprintf("logtool restore %s --dry-run, or logtool verify %[1]s", typed.ShellWord(store.String())))
}
