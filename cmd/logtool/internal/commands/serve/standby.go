package serve

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/operate/monitor"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server"
)

// errHold is the cause of a stop after which the standbys keep waiting.
var errHold = errors.New("SIGUSR1, a stop without a takeover")

// standbyFlags has the flag --standby and those that go with it.
type standbyFlags struct {
	on       bool
	timeout  time.Duration
	shown    monitor.Standby
	settings *settings
}

func (f *standbyFlags) add(cmd *cobra.Command) {
	f.timeout = 6 * time.Second
	cmd.Flags().BoolVar(&f.on, "standby", false, "follow --remote, and serve when its writer stops or is silent")
	cmd.Flags().Var((*app.AgeFlag)(&f.timeout), "standby-timeout", "how long the writer may be silent, from 300ms to 1h")
}

func (s *serve) checkStandby(cmd *cobra.Command) error {
	switch f := &s.standby; {
	case !f.on && cmd.Flags().Changed("standby-timeout"):
		return app.UsageErrorf("--standby-timeout needs --standby")
	case !f.on:
	case s.sync.Value != "remote":
		return app.UsageErrorf("--standby needs --remote URL and --sync remote, or a takeover would lose acknowledged records")
	case s.remote.restore:
		return app.UsageErrorf("--standby cannot be combined with --restore, which would displace a healthy writer; a standby fills an empty DIR itself")
	case s.test.on:
		return app.UsageErrorf("--standby cannot be combined with --test")
	case f.timeout < 300*time.Millisecond || f.timeout > time.Hour:
		return app.UsageErrorf("--standby-timeout is %v, want 300ms to 1h", f.timeout)
	}
	return nil
}

// serveInTurns is a standby and the writer by turns, until ctx ends.
func (s *serve) serveInTurns(ctx context.Context, config server.Config, watcher *monitor.Monitor) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	caught := make(chan os.Signal, 1)
	interrupt.NotifyUser(caught)
	defer signal.Stop(caught)
	go func() {
		select {
		case <-caught:
			stop(errHold)
		case <-ctx.Done():
		}
	}()
	for {
		err := s.serve(ctx, config, nil, watcher)
		switch {
		case ctx.Err() != nil && errors.Is(err, context.Canceled):
			config.Server.Logger.Info("stopped as a standby", "reason", context.Cause(ctx))
			return nil
		case ctx.Err() != nil || !errors.Is(err, errTakenOver):
			return err
		}
		condition.Notice.Warn(config.Server.Logger, "another server has taken over, so this one returns as a standby", "cause", err)
	}
}

// awaitTurn follows the store until this server is its writer.
func (s *serve) awaitTurn(ctx context.Context, config server.Config) (*seglog.Dir, error) {
	announce := sync.OnceFunc(func() { s.announceStandby(config.Path) })
	return seglog.OpenStandby(ctx, config.Path, config.Dir, seglog.StandbyOptions{
		Timeout: s.standby.timeout, Logger: config.Server.Logger,
		Status: func(status seglog.StandbyStatus) {
			s.standby.shown.Set(&status)
			announce()
		},
		CheckFile: s.standby.settings.checkFile,
		BeforeOpen: func(opts *seglog.DirOptions) error {
			defer logdir.Forget(s.app)
			if err := s.standby.settings.reload(); err != nil {
				return err
			}
			checked := s.standby.settings.current
			checked.Dir.Events = config.Dir.Events
			err := s.protect(&checked)
			*opts = checked.Dir
			return err
		},
	})
}

// announceStandby also tells systemd that the start has ended, because a standby may never serve.
func (s *serve) announceStandby(path string) {
	if out := s.app.Out; out.JSON() {
		_ = out.Emit(out.Object("standby").Value("dir", path).Value("remote", s.remote.store.String()).Value("metrics", s.metrics).Value("console", s.console.url()))
	} else {
		_ = out.Linef("standing by in %s for %s", path, s.remote.store)
		s.announcePages()
	}
	s.app.Out.Flush()
	s.notifyReady()
}

// fetchConfiguration gives a new directory the files that the configuration needs.
func (s *serve) fetchConfiguration(ctx context.Context, dir string) error {
	point, err := backup.Find(ctx, s.remote.store, s.remote.restoreTimeout, time.Time{})
	if errors.Is(err, seglog.ErrNoPoint) {
		return nil // configure reports the missing file
	} else if err != nil {
		return s.explainRefusal(err, dir)
	}
	return s.explainRefusal(point.FetchOtherFiles(ctx, vfs.OS, dir), dir)
}
