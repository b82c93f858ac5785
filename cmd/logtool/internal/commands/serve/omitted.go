package serve

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
)

// This file refuses a start that omits the remote store or the access control of the directory's last server,
// or that names another store.

// withoutFlags say that such an omission is meant. The directory records that, so one start with the flag is enough.
type withoutFlags struct{ remote, users bool }

func (w *withoutFlags) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&w.remote, "without-remote", false, "end the backup of a DIR that has had --remote")
	cmd.Flags().BoolVar(&w.users, "without-users", false, "serve a DIR without the --users or --tls-client-ca it has had")
}

func (s *serve) checkOmitted(config server.Config) error {
	switch {
	case s.without.remote && s.remote.store != nil:
		return app.UsageErrorf("--without-remote cannot be combined with --remote")
	case config.Path == "":
		return safety.CheckAccess("", config, s.without.users)
	}
	state, _ := serverfile.Read(vfs.OS, config.Path) // the start reports the error
	if err := safety.CheckAccess(state.Access, config, s.without.users); err != nil || s.remote.store != nil || s.without.remote {
		return err
	}
	if url := backup.ShipsTo(vfs.OS, config.Path); url != "" {
		return app.Hint(app.UsageErrorf("%s has shipped to %s, and without --remote its backup would end; if that is meant, start once with --without-remote",
			config.Path, url), "the same command with --remote "+typed.ShellWord(url))
	}
	return nil
}

// checkOtherStore refuses to begin a new backup of a directory that has one, because the URL may be mistyped. A store
// with a history may be the same one under another name, and the open finds out whose history it is. A standby checks
// the store itself.
func (s *serve) checkOtherStore(ctx context.Context, config server.Config) error {
	if s.remote.store == nil || s.standby.on || config.Path == "" {
		return nil
	}
	url := backup.ShipsTo(vfs.OS, config.Path)
	if url == "" || url == s.remote.store.String() {
		return nil
	}
	if err := backup.RefuseUnused(ctx, s.remote.store, s.remote.timeout); !errors.Is(err, backup.ErrUnused) {
		return s.explainRefusal(err, config.Path)
	}
	return app.Hint(app.UsageErrorf("%s has shipped to %s, and %s is empty; to move the backup there, first run logtool init %s",
		config.Path, url, s.remote.store, typed.ShellWord(s.remote.store.String())), "the same command with --remote "+typed.ShellWord(url))
}

// checkStoredAccess is for a directory that is about to be filled from the store. The later check of the directory
// itself would come when the store's writer is already displaced, or when a standby is needed.
func (s *serve) checkStoredAccess(ctx context.Context, config server.Config) error {
	if !s.remote.restore && !s.standby.on || s.without.users || safety.AccessOf(config) == serverfile.Users {
		return nil
	}
	if _, err := serverfile.Read(vfs.OS, config.Path); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	point, err := backup.Find(ctx, s.remote.store, s.remote.timeout, time.Time{})
	if err != nil {
		return nil // the restore reports it
	}
	return safety.CheckAccess(point.ServerState(ctx).Access, config, s.without.users)
}

// recordStart notes what later starts must not omit. The directory must be open, and its server not yet started.
func (s *serve) recordStart(config server.Config) (err error) {
	state, _ := serverfile.Read(vfs.OS, config.Path) // the open may have fetched it; the start reports the error
	if err := safety.CheckAccess(state.Access, config, s.without.users); err != nil {
		return err
	}
	if s.without.remote {
		err = backup.EndShipping(vfs.OS, config.Path)
	}
	if err == nil && (!s.test.on || s.without.users) { // tests may share a directory, and differ in their security
		err = serverfile.SetAccess(vfs.OS, config.Path, safety.AccessOf(config))
	}
	if vfs.IsNoSpace(err) { // a server must start on a full disk, and the next start tries again
		return nil
	}
	return err
}
