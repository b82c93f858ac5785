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
	"io/fs"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
)

// Env is the world around one run of the tool. Commands use it and nothing
// else, so that a test can stand in for a terminal or a clock.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// StdinTerminal tells whether a person can be asked, StdoutTerminal and
	// StderrTerminal whether one is looking.
	StdinTerminal, StdoutTerminal, StderrTerminal bool

	Getenv func(string) string
	Now    func() time.Time
	// FS is the file system for the files that a command reads itself, and for OpenLog and OpenToWrite.
	FS vfs.FS
}

// System returns the environment of this process.
func System() Env {
	return Env{
		Stdin:          os.Stdin,
		Stdout:         os.Stdout,
		Stderr:         os.Stderr,
		StdinTerminal:  isTerminal(os.Stdin) && !isNull(os.Stdin),
		StdoutTerminal: isTerminal(os.Stdout),
		StderrTerminal: isTerminal(os.Stderr),
		Getenv:         os.Getenv,
		Now:            time.Now,
		FS:             vfs.OS,
	}
}

// isTerminal takes any character device for a terminal. /dev/null is one too,
// which does not matter to who writes.
func isTerminal(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

// isNull reports whether nothing can come from f.
func isNull(f *os.File) bool {
	null, err := os.Stat(os.DevNull)
	if err != nil {
		return false
	}
	info, err := f.Stat()
	return err == nil && os.SameFile(null, info)
}

// App is one run of the tool: its environment, the flags that every command
// has, and where results go. A command receives it when it is built and may use
// it from its RunE on, when flags have been read.
type App struct {
	Env
	// Out is where results go. Anything said beside them goes to Stderr, by
	// Warnf and Verbosef.
	Out *Output

	Quiet, Verbose, bytes, noHeader bool
	color                           *EnumFlag

	Broker BrokerConfig
	// LogDirs is the cache of package logdir: the log directories that this run has listed, by
	// real path. A path that is no log directory maps to nil.
	LogDirs map[string]io.Closer
	warned  map[string]bool

	UsageHint string // what to try after a usage error
	Began     bool   // a command began: errors are not about its usage any more
}

// Begin is called between reading the flags and running a command.
func (a *App) Begin(cmd *cobra.Command) {
	a.Began = true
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

// useColor follows no-color.org. A console of Windows shows escape sequences
// as they are unless something in its environment says that it does not.
func (a *App) useColor() bool {
	if a.color.Value != "auto" {
		return a.color.Value == "always"
	}
	if !a.StdoutTerminal || a.Getenv("NO_COLOR") != "" || a.Getenv("TERM") == "dumb" {
		return false
	}
	return runtime.GOOS != "windows" || a.Getenv("TERM") != "" || a.Getenv("WT_SESSION") != ""
}

// Warnf tells what went differently than asked for, on stderr, unless -q. It is
// for what does not change the exit status; everything else is an error.
func (a *App) Warnf(format string, args ...any) {
	if !a.Quiet {
		a.Notef("warning: "+format, args...)
	}
}

// WarnOnce is Warnf for what holds for many partitions alike.
func (a *App) WarnOnce(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !a.warned[text] {
		a.warned[text] = true
		a.Warnf("%s", text)
	}
}

// NoteTime shows how a time was read, unless its text leaves no doubt.
func (a *App) NoteTime(text string, ms int64) {
	if _, err := time.Parse(time.RFC3339, text); err != nil && !a.Quiet && (len(text) < 13 || text != fmt.Sprint(ms)) {
		a.Notef("%q is %s (UTC)", text, TimeTextSeconds(ms))
	}
}

// Verbosef tells what is being done, on stderr, with -v only.
func (a *App) Verbosef(format string, args ...any) {
	if a.Verbose {
		a.Notef(format, args...)
	}
}

// Suggest says on stderr, unless -q, what to do about what was found.
func (a *App) Suggest(try string) {
	if !a.Quiet {
		fmt.Fprintf(a.StderrAfterOut(), "try: %s\n", try)
	}
}

// Notef writes one line to stderr, behind the results that came before it: on a
// terminal both are seen in the order in which they were written.
func (a *App) Notef(format string, args ...any) {
	fmt.Fprintf(a.StderrAfterOut(), "logtool: %s\n", shortened(fmt.Sprintf(format, args...)))
}

// StderrAfterOut is stderr for lines of text that follow what was written to Out. They
// are made visible.
func (a *App) StderrAfterOut() io.Writer { return afterOut{a} }

type afterOut struct{ app *App }

func (w afterOut) Write(p []byte) (int, error) {
	w.app.Out.Flush()
	if _, err := io.WriteString(w.app.Stderr, VisibleLines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Interrupted returns the error that ended ctx, or nil. Loops that do not
// themselves wait on ctx ask for it once per batch or so.
func Interrupted(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return context.Cause(ctx)
}

// New returns an App whose flags are at their defaults.
func New(env Env) *App {
	a := &App{
		Env:   env,
		Out:   newOutput(env.Stdout),
		color: NewEnum("auto", "auto", "always", "never"),

		LogDirs: map[string]io.Closer{},
		warned:  map[string]bool{},
	}
	a.Out.lineFlush = env.StdoutTerminal
	return a
}

// AddGlobalFlags adds the flags that every command has.
func (a *App) AddGlobalFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	AddEnumFlag(root, flags, NewEnum("table", outputFormats...), "output", "o", "what results look like")
	AddEnumFlag(root, flags, a.color, "color", "", "colours")
	flags.BoolVarP(&a.Quiet, "quiet", "q", false, "results only: no progress, no warnings")
	flags.BoolVarP(&a.Verbose, "verbose", "v", false, "tell what is being opened")
	flags.StringVar(&a.Broker.MetadataDir, "metadata-dir", "", "the `DIR` with the broker's __cluster_metadata-0, if that is another")
	flags.BoolVar(&a.bytes, "bytes", false, "sizes in bytes")
	flags.BoolVar(&a.noHeader, "no-header", false, "tables without their first line")
}

// BrokerConfig is what the user has told of the broker, beyond its log directories.
type BrokerConfig struct {
	MetadataDir string
	Properties  map[string]string // of server.properties, if that was named
	Defaults    seglog.Options    // of topics, from properties
}

// Close closes the log directories that the run has opened for reading.
func (a *App) Close() {
	for _, d := range a.LogDirs {
		if d != nil {
			d.Close()
		}
	}
}
