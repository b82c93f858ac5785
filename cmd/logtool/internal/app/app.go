// Package app is what all commands of logtool share: the state of one run, global flags, output as
// text or JSON, flag types, and exit statuses.
//
// A command parses its flags, calls the library and prints. It writes results to App.Out and
// everything else to stderr. It returns an error instead of printing it; Status turns the error
// into the exit status.
package app

import (
	"context"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/vfs"
)

// Env is the process environment of one run. Commands use only Env, so that a test can fake a terminal
// or a clock.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// These report whether each stream is a terminal. Prompts need StdinTerminal.
	StdinTerminal, StdoutTerminal, StderrTerminal bool

	Getenv func(string) string
	// Environ lists all variables as NAME=VALUE.
	Environ func() []string
	Now     func() time.Time
	// FS is the file system for the files that a command reads itself, and for OpenLog and OpenToWrite.
	FS vfs.FS
}

// System returns the environment of this process.
func System() Env {
	return Env{
		Stdin:          os.Stdin,
		Stdout:         os.Stdout,
		Stderr:         os.Stderr,
		StdinTerminal:  isTerminal(os.Stdin),
		StdoutTerminal: isTerminal(os.Stdout),
		StderrTerminal: isTerminal(os.Stderr),
		Getenv:         os.Getenv,
		Environ:        os.Environ,
		Now:            time.Now,
		FS:             vfs.OS,
	}
}

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// App is the state of one run: the environment, the global flags and the output. A command receives it
// at construction, but may use it only in RunE, after the flags are parsed.
type App struct {
	Env
	// Out receives results. Diagnostics go to Stderr, through Warnf, Notef and Verbosef.
	Out *Output

	Quiet, Verbose, bytes, noHeader bool
	color                           *EnumFlag

	Broker BrokerConfig
	Stores
	Clients
	// LogDirs is the cache of package logdir: the log directories that this run has listed, by
	// real path. A path that is no log directory maps to nil.
	LogDirs      map[string]io.Closer
	warned       map[string]bool
	findings     findings
	loneSegments map[string]vfs.File // see ShowAsLog

	ArgumentWarnings []string // see WarnOfArgument
	UsageHint        string   // the hint that follows a usage error
	Began            bool     // a command has started, so later errors are not usage errors
}

// Begin applies the global flags. It is called after parsing and before the command runs.
func (a *App) Begin(cmd *cobra.Command) {
	a.Began, a.ctx = true, cmd.Context()
	a.findings.partial = slices.Contains(partialReaders, cmd.Name())
	a.Out.format = cmd.Flag("output").Value.String()
	a.Out.Color = a.useColor()
	a.Out.header = !a.noHeader
	a.Out.bytes = a.bytes
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if v, ok := f.Value.(*offsetValue); ok && v.Base == OffsetAtTime {
			a.NoteTime(v.Text[1:], v.N)
		}
	})
}

// useColor follows no-color.org. A Windows console prints escape sequences literally, so color is off
// there unless TERM or WT_SESSION is set.
func (a *App) useColor() bool {
	if a.color.Value != "auto" {
		return a.color.Value == "always"
	}
	if !a.StdoutTerminal || a.Getenv("NO_COLOR") != "" || a.Getenv("TERM") == "dumb" {
		return false
	}
	return runtime.GOOS != "windows" || a.Getenv("TERM") != "" || a.Getenv("WT_SESSION") != ""
}

// Warnf prints a warning on stderr, unless -q is set. A condition that changes the exit status must be
// returned as an error instead, or passed to Incomplete.
func (a *App) Warnf(format string, args ...any) {
	if !a.Quiet {
		a.Notef("warning: "+format, args...)
	}
}

// WarnOnce is like Warnf but prints each distinct text once, even if many partitions cause it.
func (a *App) WarnOnce(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !a.warned[text] {
		a.warned[text] = true
		a.Warnf("%s", text)
	}
}

// WarnOfArgument is Warnf for a warning that holds for the whole run. The console repeats it on each page.
func (a *App) WarnOfArgument(text string) {
	a.ArgumentWarnings = append(a.ArgumentWarnings, text)
	a.Warnf("%s", text)
}

// ForgetWarnings makes WarnOnce print each text again.
func (a *App) ForgetWarnings() { clear(a.warned) }

// NoteTime prints how a time argument was interpreted, unless it is unambiguous.
func (a *App) NoteTime(text string, ms int64) {
	if _, err := time.Parse(time.RFC3339, text); err != nil && !a.Quiet && (len(text) < 13 || text != fmt.Sprint(ms)) {
		a.Notef("%q is %s (UTC)", text, TimeTextSeconds(ms))
	}
}

// Verbosef prints a progress message on stderr if -v is set.
func (a *App) Verbosef(format string, args ...any) {
	if a.Verbose {
		a.Notef(format, args...)
	}
}

// Suggest prints a suggested next step on stderr, unless -q is set.
func (a *App) Suggest(try string) {
	if !a.Quiet {
		fmt.Fprintf(a.StderrAfterOut(), "try: %s\n", a.WithRemote(try))
	}
}

// Notef writes one line to stderr. It flushes Out first, so that a terminal shows both in order.
func (a *App) Notef(format string, args ...any) {
	fmt.Fprintf(a.StderrAfterOut(), "logtool: %s\n", shortened(fmt.Sprintf(format, args...)))
}

// StderrAfterOut returns a writer to stderr that flushes Out first and escapes control characters.
func (a *App) StderrAfterOut() io.Writer { return afterOut{a} }

type afterOut struct{ app *App }

func (w afterOut) Write(p []byte) (int, error) {
	w.app.Out.Flush()
	if _, err := io.WriteString(w.app.Stderr, VisibleLines(w.app.Shown(string(p)))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// serialWriter passes on one write at a time. A server logs from many goroutines while the command
// writes notes, and Env.Stderr need not be safe for concurrent use.
type serialWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *serialWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}

// Interrupted returns the cause of ctx's cancellation, or nil. Loops that do not block on ctx call it
// about once per batch.
func Interrupted(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// New returns an App whose flags are at their defaults.
func New(env Env) *App {
	env.Stderr = &serialWriter{to: env.Stderr}
	a := &App{
		Env:   env,
		Out:   newOutput(env.Stdout),
		color: NewEnum("auto", "auto", "always", "never"),

		Stores:  Stores{ctx: context.Background()},
		Clients: Clients{Connected: map[string]*kafka.Client{}, Dialers: map[string]kafka.DialFunc{}},
		LogDirs: map[string]io.Closer{},
		warned:  map[string]bool{},

		loneSegments: map[string]vfs.File{},
	}
	a.Out.lineFlush = env.StdoutTerminal
	return a
}

// Fork returns another App with the same flags, for a part of the run that has its own goroutine or
// lifetime. Its diagnostics go to stderr, and its results nowhere. The caller closes it.
func (a *App) Fork(ctx context.Context, stderr io.Writer) *App {
	env := a.Env
	env.Stdout, env.Stderr, env.StdoutTerminal, env.StderrTerminal = io.Discard, stderr, false, false
	fork := New(env)
	fork.ctx, fork.Broker, fork.Remote, fork.StoreTimeout = ctx, a.Broker, a.Remote, a.StoreTimeout
	fork.ClientConfig, fork.PasswordFile, fork.Security, fork.Timeout = a.ClientConfig, a.PasswordFile, a.Security, a.Timeout
	fork.remoteURL = a.remoteURL
	return fork
}

// AddGlobalFlags adds the flags that every command has.
func (a *App) AddGlobalFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	AddEnumFlag(root, flags, NewEnum("table", outputFormats...), "output", "o", "output format")
	AddEnumFlag(root, flags, a.color, "color", "", "colored output")
	flags.BoolVarP(&a.Quiet, "quiet", "q", false, "print only results: no progress, no warnings")
	flags.BoolVarP(&a.Verbose, "verbose", "v", false, "log each file and log that is opened")
	flags.StringVar(&a.Broker.MetadataDir, "metadata-dir", "", "the `DIR` that contains the broker's __cluster_metadata-0, if it is stored separately")
	flags.StringVar(&a.remoteURL, "remote", "", "the `URL` of the store that has the offloaded segments of a tiered log")
	CompleteFlag(root, "remote")
	flags.BoolVar(&a.bytes, "bytes", false, "print sizes in bytes")
	flags.BoolVar(&a.noHeader, "no-header", false, "omit the header row of tables")
	a.Clients.addFlags(root, flags)
}

// BrokerConfig holds the broker settings that the user has supplied by flag or in server.properties.
type BrokerConfig struct {
	MetadataDir string
	Properties  map[string]string // nil unless a server.properties file was given
	Defaults    seglog.Options    // topic defaults derived from Properties
}

// Close closes the log directories, the stores and the connections that the run has opened.
func (a *App) Close() {
	for _, c := range a.Connected {
		c.Close()
	}
	for _, v := range a.views {
		v.Close()
	}
	for _, f := range a.loneSegments {
		f.Close()
	}
	for _, d := range a.LogDirs {
		if d != nil {
			d.Close()
		}
	}
}
