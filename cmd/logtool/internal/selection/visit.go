package selection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
)

// EachLog calls do for each log that path names. several reports whether the results must name their
// log.
func EachLog(a *app.App, path string, do func(partition string, log *seglog.Log) error) (several bool, err error) {
	s, err := SelectWhole(a, []string{path}, nil)
	if err != nil {
		return false, err
	}
	err = s.Each(context.Background(), func(t logdir.Target, log *seglog.Log) error { return do(s.Label(t), log) })
	return !s.Single, cmp.Or(err, s.Unread())
}

// Each opens each log read-only and calls do. Errors are handled as in Visit.
func (s *Selection) Each(ctx context.Context, do func(logdir.Target, *seglog.Log) error) error {
	return s.Visit(ctx, func(t logdir.Target) error {
		log, err := logdir.OpenTarget(s.App, t)
		if err != nil {
			return err
		}
		defer log.Close()
		return do(t, log)
	})
}

// Visit calls do for each log. If there are several logs, a failure is printed and counted for Unread,
// and the remaining logs are still visited.
func (s *Selection) Visit(ctx context.Context, do func(logdir.Target) error) error {
	for _, t := range s.Logs {
		if err := s.HandleError(ctx, t, do(t)); err != nil {
			return err
		}
	}
	return nil
}

// HandleError returns the error of one log if it must end the command. Otherwise it prints and counts
// the error and returns nil.
func (s *Selection) HandleError(ctx context.Context, t logdir.Target, err error) error {
	if err == nil || ctx.Err() != nil {
		return app.Interrupted(ctx)
	}
	if s.Single || interrupt.ClosedPipe(err) || errors.Is(err, seglog.ErrLocked) || errors.Is(err, seglog.ErrOption) || errors.Is(err, app.ErrUsage) ||
		errors.Is(err, kafka.ErrUnreachable) {
		return err
	}
	s.CannotRead(t, err)
	return nil
}

// CannotRead prints why a partition cannot be read, and returns its state. A partition that has
// disappeared counts as deleted, unless its directory expects it, because a broker may be running. So does one whose
// creation is unfinished.
func (s *Selection) CannotRead(t logdir.Target, err error) (state string) {
	_, serr := s.App.FS.Stat(t.Path)
	if t.Broker == nil && errors.Is(serr, fs.ErrNotExist) && !logdir.IsMissing(s.App, t.Path) || errors.As(err, new(*kafka.MissingError)) {
		return layout.Deleted.String()
	}
	if errors.Is(err, seglog.ErrNotALog) && logfiles.New(s.App.FS, t.Path, true).IsUnfinished() {
		s.App.WarnOnce("%s is left out: its creation or truncation is unfinished, and it has no records", t.Path)
		return layout.Deleted.String()
	}
	s.App.Report(fmt.Errorf("%s: %w", t.Path, err))
	if app.IsDamage(err) || errors.Is(err, seglog.ErrNotALog) {
		s.Damaged++
		return "damaged"
	}
	s.Unreadable++
	return "unreadable"
}

// Unread returns an error if some partitions could not be read.
func (s *Selection) Unread() error { return s.Failure("cannot be read") }

// Failure returns the error "N partitions <verb>" for the logs that failed, or nil if none did.
func (s *Selection) Failure(verb string) error {
	what := app.Plural(int64(s.Damaged+s.Unreadable), "partition", "partitions") + " " + verb
	switch {
	case s.Unreadable > 0:
		return errors.New(what)
	case s.Damaged > 0 && len(ByBroker(s.Logs)) > 0:
		return app.Hint(app.Damagef("%s", what), "logtool verify on the broker's log directory")
	case s.Damaged > 0:
		return app.Hint(app.Damagef("%s", what), "logtool verify "+s.String())
	}
	return nil
}

// WithPartition prepends the column LOG if several logs are listed.
func WithPartition(several bool, columns []app.Column) []app.Column {
	if several {
		return append([]app.Column{app.Left("LOG")}, columns...)
	}
	return columns
}

// InPartition prepends the cell for the column of WithPartition.
func InPartition(several bool, name string, cells []any) []any {
	if several {
		return append([]any{name}, cells...)
	}
	return cells
}
