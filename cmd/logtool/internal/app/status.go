package app

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/operate/outcome"
	"github.com/seglog/seglog/internal/vfs"
)

// The exit statuses. Scripts depend on them: they never change.
const (
	StatusOK        = 0
	StatusFailed    = 1 // I/O error, permission denied, no such directory
	StatusUsage     = 2 // unknown command or flag, bad value, missing argument
	StatusDamage    = 3 // damage was found, or the results are incomplete
	StatusNotFound  = 4 // no such offset, time, group or partition
	statusLocked    = 5 // the log is locked by another process
	statusSignalled = 128
)

// ExitStatuses lists the exit statuses for the manual.
const ExitStatuses = `0    done, nothing wrong found
1    failed: I/O error, permission denied, no such directory
2    usage: unknown command or flag, bad value, missing argument
3    damage found, or a lost partition was left out
4    not found: no such offset, time, group or partition
5    the log is locked by another process
130  interrupted
143  terminated`

var (
	// ErrDamage is returned by a command that found damage. If the results already show the details,
	// wrap it in Silent.
	ErrDamage = outcome.ErrDamage
	// ErrNotFound is returned by a command that did not find what was requested.
	ErrNotFound = outcome.ErrNotFound
	// ErrUsage marks errors in the command line.
	ErrUsage = errors.New("usage")
)

// Status maps the error of a run to its exit status.
func Status(err error) int {
	var sig interrupt.Error
	switch {
	case err == nil, interrupt.ClosedPipe(err):
		return StatusOK
	case errors.As(err, &sig):
		return statusSignalled + int(sig.Signal)
	case errors.Is(err, ErrUsage):
		return StatusUsage
	case errors.Is(err, seglog.ErrLocked):
		return statusLocked
	case outcome.IsDamage(err), errors.Is(err, storefs.ErrDamaged):
		return StatusDamage
	case outcome.IsNotFound(err):
		return StatusNotFound
	default:
		return StatusFailed
	}
}

// UsageErrorf returns a usage error (exit status 2) that a command detects while it runs, such as two
// conflicting flags.
func UsageErrorf(format string, args ...any) error {
	return &categorized{fmt.Errorf(format, args...), ErrUsage}
}

// Damagef returns an error with exit status 3.
func Damagef(format string, args ...any) error {
	return &categorized{fmt.Errorf(format, args...), ErrDamage}
}

// NotFoundf returns an error with exit status 4.
func NotFoundf(format string, args ...any) error {
	return &categorized{fmt.Errorf(format, args...), ErrNotFound}
}

// categorized adds a category to an error without adding to its text.
type categorized struct {
	error
	category error
}

func (e *categorized) Unwrap() []error { return []error{e.error, e.category} }

// Silent wraps err so that it sets the exit status but is not printed. It is for a command whose
// results already show the details.
func Silent(err error) error {
	if err == nil {
		return nil
	}
	return &silenced{err}
}

type silenced struct{ error }

func (e *silenced) Unwrap() error { return e.error }

// Hint attaches a suggestion to err. Report prints it after "try: ".
func Hint(err error, try string) error { return outcome.Hint(err, try) }

// TakesOver must accompany each advice that makes a directory the writer of a store.
const TakesOver = "that takes the store over, and a server that still writes to it stops or loses its backup"

// Report prints err on stderr, followed by a suggestion if there is one.
func (a *App) Report(err error) {
	var silent *silenced
	var sig interrupt.Error
	if err == nil || interrupt.ClosedPipe(err) || errors.As(err, &silent) || errors.As(err, &sig) {
		return
	}
	if needs := a.needed.Load(); needs != nil && errors.Is(err, seglog.ErrRemoteUnavailable) && strings.Contains(err.Error(), needs.Error()) {
		err = Hint(fmt.Errorf("%s: this needs offloaded records, which are only in the remote store %.300q", needs.Path, needs.Store),
			"--remote "+Visible(typed.ShellWord(needs.Store))+", if that is your store")
	}
	a.Notef("%s", properties.ForOperator(err.Error()))
	if try := a.Advice(err); try != "" {
		fmt.Fprintf(a.StderrAfterOut(), "try: %s\n", a.WithRemote(try))
	}
}

// WithRemote adds this run's --remote to each repair and verify that the advice names. Without it, a repair
// would give up records that the store has.
func (a *App) WithRemote(advice string) string {
	if a.remoteURL == "" || strings.Contains(advice, " --remote ") {
		return advice
	}
	flag := "--remote " + Visible(typed.ShellWord(a.remoteURL)) + " "
	return strings.NewReplacer("logtool repair ", "logtool repair "+flag, "logtool verify ", "logtool verify "+flag).Replace(advice)
}

// LockAdvice is the advice for a directory that another process holds, and that takes no commands.
const LockAdvice = "stop that process first; " + ListenAdvice + "; ls, stat, dump, cat, lookup and verify need no lock"

// ListenAdvice names the call that such a process lacks.
const ListenAdvice = "a Go program takes commands if it calls operate.New(node, nil).Listen()"

// Advice returns the hint attached to err, or a default for its kind.
func (a *App) Advice(err error) string {
	var hint *outcome.Hinted
	var lock *vfs.LockError
	switch {
	case errors.As(err, &hint):
		return hint.Try
	case errors.Is(err, ErrUsage):
		return a.UsageHint
	case errors.As(err, &lock):
		return LockAdvice
	case errors.Is(err, seglog.ErrOffloaded):
		return "logtool recover with --remote copies a tiered log to a local one"
	case errors.Is(err, fs.ErrNotExist):
		return "check the path for a typo"
	case errors.Is(err, fs.ErrPermission):
		return "run as a user who has permission"
	}
	return ""
}

// IsDamage reports whether err means that stored data is corrupt.
func IsDamage(err error) bool { return Status(err) == StatusDamage }
