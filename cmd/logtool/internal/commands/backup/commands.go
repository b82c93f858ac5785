// Package backup has the commands that work on a remote store: init, backup, restore, promote, and the part of
// verify that takes a URL.
package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	engine "github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newInitCommand(a), newBackupCommand(a), newRestoreCommand(a), newPromoteCommand(a)}
}

const urlHelp = `A URL is file:///path or s3://bucket/prefix. S3 takes its credentials, region and endpoint
from the usual AWS settings, such as AWS_PROFILE and AWS_ENDPOINT_URL.`

// AddTimeoutFlag adds --timeout, which limits the wait for a store.
func AddTimeoutFlag(cmd *cobra.Command, timeout *time.Duration) {
	cmd.Flags().Var((*app.AgeFlag)(timeout), "timeout",
		fmt.Sprintf("give up when a request to the store has stalled or failed for this long (default %v)", engine.DefaultTimeout))
	app.CompleteFlag(cmd, "timeout")
}

func openStore(ctx context.Context, a *app.App, url string) (remote.Store, error) {
	store, err := app.OpenStore(ctx, url)
	if err != nil {
		return nil, err
	}
	a.Verbosef("using the store %s", store)
	return store, nil
}

// openToRead is like openStore, but a directory must exist. To the library a missing one is empty.
func openToRead(ctx context.Context, a *app.App, url string) (remote.Store, error) {
	store, err := openStore(ctx, a, url)
	if local, ok := store.(*remote.Directory); ok {
		if _, err := vfs.OS.Stat(local.Path()); err != nil {
			return nil, err
		}
	}
	return store, err
}

// explain gives an error of the library its exit status and a hint.
func explain(err error, store remote.Store) error {
	var damage *seglog.BackupDamage
	var option *seglog.OptionError
	switch err = (oneLine{err}); {
	case errors.As(err, &option):
		return app.UsageErrorf("the %s is %s; want %s", option.Field, option.Value, option.Want)
	case errors.As(err, &damage):
		return app.Hint(app.Damagef("%w", err), "logtool verify "+shellURL(store)+" lists all damage")
	case errors.Is(err, seglog.ErrNoPoint) && errors.Is(err, seglog.ErrInvalidBackup):
		return app.Hint(app.NotFoundf("%s holds no backup", store), "check the URL; if a first backup was interrupted, run it again")
	case errors.Is(err, seglog.ErrNoPoint):
		return app.Hint(app.NotFoundf("%w", err), "logtool restore "+shellURL(store)+" --dry-run shows the times and topics")
	case vfs.IsNoSpace(err):
		return app.Hint(err, "free some space, and run the command again; it continues where it stopped")
	}
	return err
}

func shellURL(store remote.Store) string { return typed.ShellWord(store.String()) }

// oneLine escapes the text of an error, which may quote names from a store.
type oneLine struct{ error }

func (e oneLine) Error() string {
	return app.Visible(strings.ReplaceAll(e.error.Error(), "\n", "; "))
}

func (e oneLine) Unwrap() error { return e.error }

// timeText formats the time of a point in full, so that --at finds exactly that point.
func timeText(t time.Time) string {
	if t.IsZero() {
		return "(unknown because of damage)"
	}
	return engine.FormatTime(t)
}

// addTime adds the time of a point in full, or null if it is unknown.
func addTime(obj *app.Object, name string, t time.Time) {
	if t.IsZero() {
		obj.Null(name)
	} else {
		obj.String(name, timeText(t))
	}
}

// contents summarizes a point, as in "3 partitions, 1.5 MiB".
func contents(out *app.Output, r seglog.BackupResult) string {
	return app.Plural(int64(len(r.Logs)), "partition", "partitions") + ", " + out.Size(r.Bytes)
}

// printGaps lists the offsets that a history lacks. A write error is returned by the next write.
func printGaps(out *app.Output, gaps []seglog.BackupGap) {
	for _, g := range gaps {
		if out.JSON() {
			obj := out.Object("gap").Text("partition", g.Log).Int("start", g.From).Int("end", g.To)
			addTime(obj, "time", g.Time)
			out.Emit(obj)
		} else {
			out.Linef("gap: %s lacks offsets %d to %d, which retention removed before they were shipped (%s)",
				g.Log, g.From, g.To-1, timeText(g.Time))
		}
	}
}
