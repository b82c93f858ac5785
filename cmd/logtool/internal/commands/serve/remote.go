package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/server"
)

const (
	// remoteTimeout is below the 30 seconds after which clients give a request up.
	remoteTimeout = 10 * time.Second
	// progressEvery is the time between two log lines about a long transfer.
	progressEvery = 3 * time.Second
)

// remoteFlags are the flags for a remote store, and the store that they name.
type remoteFlags struct {
	url              string
	restore          bool
	interval, window time.Duration
	timeout          time.Duration
	minInterval      time.Duration

	store remote.Store // nil without --remote
	// restoreTimeout is 0 unless the flag was given. No client waits during a restore, so its default is longer.
	restoreTimeout time.Duration
}

func (r *remoteFlags) add(cmd *cobra.Command) {
	r.interval, r.window, r.timeout = time.Second, 24*time.Hour, remoteTimeout
	flags := cmd.Flags()
	flags.StringVar(&r.url, "remote", "", "back up continuously to `URL`: file:///path or s3://bucket/prefix")
	flags.BoolVar(&r.restore, "restore", false, "restore an empty DIR from --remote, and take the store over")
	flags.Var((*app.AgeFlag)(&r.interval), "remote-interval", "time between two uploads")
	flags.Var((*app.AgeFlag)(&r.minInterval), "remote-min-interval",
		"shortest time between two uploads; with --sync remote, saves requests and adds latency")
	flags.Var((*app.AgeFlag)(&r.window), "remote-window", "how long a point in time stays restorable")
	flags.Var((*app.AgeFlag)(&r.timeout), "remote-timeout", "how long a request to the store may stall before it is repeated")
}

// openStore checks the flags for a remote store, and opens it. It makes no request.
func (s *serve) openStore(cmd *cobra.Command) (err error) {
	r, flags := &s.remote, cmd.Flags()
	if !flags.Changed("remote") {
		for _, name := range []string{"restore", "remote-interval", "remote-min-interval", "remote-window", "remote-timeout"} {
			if flags.Changed(name) && cmd.Flag(name).Value.String() != "false" {
				return app.UsageErrorf("--%s needs --remote URL", name)
			}
		}
		if s.sync.Value == "remote" {
			return app.UsageErrorf("--sync remote needs --remote URL")
		}
		return nil
	}
	if flags.Changed("remote-timeout") {
		r.restoreTimeout = r.timeout
	}
	if !flags.Changed("remote-window") {
		r.window = 0 // the store may remember a longer one
	}
	switch {
	case strings.TrimSpace(r.url) == "": // an unset shell variable must not disable the backup
		return app.UsageErrorf("--remote is empty, want a URL")
	case r.interval < time.Millisecond || r.interval > 24*time.Hour:
		return app.UsageErrorf("--remote-interval is %v, want 1ms to 24h", r.interval)
	case r.timeout < time.Millisecond || r.timeout > 24*time.Hour:
		return app.UsageErrorf("--remote-timeout is %v, want 1ms to 24h", r.timeout)
	case r.minInterval < 0 || r.minInterval > r.timeout/2:
		return app.UsageErrorf("--remote-min-interval is %v, want at most %v, half of --remote-timeout", r.minInterval, r.timeout/2)
	}
	r.store, err = app.OpenStore(cmd.Context(), r.url)
	return err
}

// configureRemote adds the store to a configuration.
func (s *serve) configureRemote(config *server.Config) error {
	if s.remote.store == nil {
		if config.Path != "" && backup.IsRestoredCopy(vfs.OS, config.Path) {
			s.app.Warnf("%s is a restored copy, and without --remote nothing is backed up or tiered", config.Path)
		}
		return nil
	}
	if config.Path == "" {
		return app.UsageErrorf("--remote needs DIR or log.dirs")
	}
	config.Dir.Remote = seglog.RemoteOptions{
		Store: s.remote.store, Sync: s.sync.Value == "remote", Interval: s.remote.interval, Window: s.remote.window,
		MinInterval: s.remote.minInterval,
		Timeout:     s.remote.timeout, CacheBytes: config.Dir.Remote.CacheBytes, Progress: s.progress("uploading to the remote store"),
	}
	return nil
}

// dirToRestoreFirst returns the directory if --restore or --standby is to fill it, and the configuration needs a
// file in it. Otherwise the restore comes after all checks, so that a mistake in the command line
// does not end the store's writer.
func (s *serve) dirToRestoreFirst(args []string) string {
	if !s.remote.restore && !s.standby.on {
		return ""
	}
	props, _ := s.properties() // configure reports the error
	files := []string{s.config}
	for key, value := range props {
		if strings.HasSuffix(key, ".file") || strings.HasSuffix(key, ".location") {
			files = append(files, strings.TrimSpace(value))
		}
	}
	var dir string
	if len(args) > 0 {
		dir = args[0]
	} else {
		config, _ := server.ConfigFromProperties(props)
		dir = config.Path
	}
	vacant, _, _ := backup.IsVacant(vfs.OS, dir)
	used, _ := backup.HasOwnFiles(vfs.OS, dir) // the open reports both errors
	if dir == "" || !vacant && (used || !s.standby.on) {
		return ""
	}
	for _, file := range files {
		if _, err := vfs.OS.Stat(file); err == nil && s.standby.on { // a standby's copy counts as vacant
			continue
		}
		if isAtTop(dir, file) {
			return dir
		}
	}
	return ""
}

// isAtTop reports whether a file is directly in dir, and so is shipped with it.
func isAtTop(dir, file string) bool {
	top, _ := filepath.Abs(dir)
	abs, err := filepath.Abs(file)
	return err == nil && file != "" && vfs.OS.Resolve(filepath.Dir(abs)) == vfs.OS.Resolve(top)
}

// takeOver does the work of --restore, once.
func (s *serve) takeOver(ctx context.Context, dir string) error {
	if !s.remote.restore {
		return nil
	}
	s.remote.restore = false
	point, err := seglog.TakeOver(ctx, s.remote.store, dir, seglog.RestoreFromOptions{
		Timeout: s.remote.restoreTimeout, Progress: s.progress("restoring"), Logger: s.logger(slog.LevelInfo),
	})
	log := s.logger(slog.LevelInfo).With("store", s.remote.store.String())
	switch {
	case err != nil && ctx.Err() != nil:
		log.Info("the restore was interrupted; the same command resumes it", "cause", err)
		return waiting.Err(ctx)
	case err != nil:
		return s.explainRefusal(err, dir)
	case point != nil:
		log.Info("restored the directory", "point", backup.FormatTime(point.Time), "partitions", len(point.Logs), "size", app.SizeText(point.Bytes))
	}
	return nil
}

// explainRefusal adds advice if the store is missing, or belongs to another directory. That is a usage
// error, so that a service manager does not retry it.
func (s *serve) explainRefusal(err error, dir string) error {
	var damage *seglog.BackupDamage
	var needs *seglog.NeedsStoreError
	switch vacant, _, _ := backup.IsVacant(vfs.OS, dir); {
	case errors.As(err, &needs):
		refusal, flag := app.UsageErrorf("%s has segments that are only in a remote store", needs.Path), "--remote "+typed.ShellWord(needs.Store)
		if backup.IsRestoredCopy(vfs.OS, dir) {
			return app.Hint(refusal, "the same command with "+flag+"; "+app.TakesOver)
		}
		return app.Hint(refusal, "the same command with "+flag)
	case s.remote.store == nil || err == nil:
		return err
	case errors.Is(err, backup.ErrUnused):
		return app.Hint(app.UsageErrorf("%s has no records, and %s has nothing to restore; check the URL, and that the store is mounted", dir, s.remote.store),
			"logtool init "+typed.ShellWord(s.remote.store.String())+", but only if this is the first start")
	case errors.As(err, &damage) && backup.IsPromoted(vfs.OS, dir):
		return app.Hint(app.Damagef("%w", err), "the same command with an empty store as --remote, and without --restore")
	case errors.As(err, &damage):
		return app.Hint(app.Damagef("%w", err), "logtool verify "+typed.ShellWord(s.remote.store.String()))
	case errors.Is(err, seglog.ErrOption), errors.Is(err, backup.ErrUnreadableStore), errors.As(err, new(*backup.BehindError)):
		return app.UsageErrorf("%w", err)
	case !errors.Is(err, seglog.ErrTakenOver) && !errors.Is(err, seglog.ErrInvalidBackup):
		return err
	case errors.Is(err, backup.ErrNeedsTakeOver):
		if s.standby.on {
			return app.Hint(app.UsageErrorf("%w", err), "one start with --restore in place of --standby, to go on from the earlier time; "+app.TakesOver)
		}
		return app.Hint(app.UsageErrorf("%w", err), "the same command with --restore, to go on from the earlier time; "+app.TakesOver)
	case s.standby.on:
		return app.Hint(app.UsageErrorf("%w", err), "an empty DIR to follow this store, or another --remote for this directory")
	case vacant:
		return app.Hint(app.UsageErrorf("%w", err), "--restore to continue the store's history ("+app.TakesOver+"), or another --remote")
	}
	return app.Hint(app.UsageErrorf("%w", err), "--restore with an empty DIR to continue the store's history ("+app.TakesOver+"), or another --remote for this directory")
}

// openDir opens the directory. With --sync remote that includes its upload, which a signal may end.
func (s *serve) openDir(ctx context.Context, config server.Config) (*seglog.Dir, error) {
	if !config.Dir.Remote.Sync {
		ctx = context.WithoutCancel(ctx)
	}
	var dir *seglog.Dir
	err := unlessInterrupted(ctx, func() (err error) {
		if s.standby.on {
			defer s.standby.shown.Set(nil)
			dir, err = s.awaitTurn(ctx, config)
		} else {
			dir, err = seglog.OpenDir(config.Path, config.Dir)
		}
		return err
	})
	if err != nil {
		return nil, s.explainRefusal(err, config.Path)
	}
	return dir, nil
}

// closeDir closes the directory, which ships the rest. It does not wait for a first upload, which
// may take hours.
func (s *serve) closeDir(ctx context.Context, dir *seglog.Dir) error {
	closeDir := dir.Close
	if errors.Is(context.Cause(ctx), errHold) {
		closeDir = dir.CloseWithoutTakeover
	}
	if stats := dir.RemoteStats(); stats.Store == "" || !stats.Point.IsZero() {
		ctx = context.WithoutCancel(ctx)
	}
	err := unlessInterrupted(ctx, closeDir)
	if err == errInterrupted || errors.Is(err, seglog.ErrNotShipped) && !errors.Is(err, seglog.ErrTakenOver) {
		return app.Hint(err, "keep "+dir.Path()+", and start the server again: it then ships the rest")
	}
	return err
}

var errInterrupted = errors.New("stopped before the remote store had the whole directory; the next start resumes the upload")

// unlessInterrupted runs work, and waits for it until stopPatience after the end of ctx. The process
// then exits beside it, which the directory and the store survive as they survive a kill.
func unlessInterrupted(ctx context.Context, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(stopPatience):
		return errInterrupted
	}
}

// progress returns a callback that logs a transfer which takes longer than progressEvery. Log lines
// also reach a service manager's journal, unlike the progress line of other commands.
func (s *serve) progress(what string) func(done, total int64) {
	var mu sync.Mutex
	var last time.Time // zero between transfers
	log := s.logger(slog.LevelInfo)
	return func(done, total int64) {
		mu.Lock()
		defer mu.Unlock()
		switch now := s.app.Now(); {
		case done >= total:
			last = time.Time{}
		case last.IsZero():
			last = now
		case now.Sub(last) >= progressEvery:
			last = now
			log.Info(what, "done", fmt.Sprintf("%d%%", done*100/total), "of", app.SizeText(total))
		}
	}
}
