// Package cli assembles the command line of logtool from the packages in commands/, and runs it.
// It also has the commands help, completion, version, demo and bench, and the tests that drive the
// whole tool.
package cli

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/appending"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/backup"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/cat"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/compact"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/console"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/copying"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/dump"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/erase"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/handover"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/jobs"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/pack"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/probe"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/repair"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/serve"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/stat"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/topics"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/trim"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/txn"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/userfile"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
)

// commandPackages lists the constructors of all commands. A new package of commands needs only a
// line here. It is a function because demo calls Run: a variable would be an initialization cycle.
func commandPackages() []func(*app.App) []*cobra.Command {
	return []func(*app.App) []*cobra.Command{
		appending.Commands,
		backup.Commands,
		cat.Commands,
		compact.Commands,
		console.Commands,
		copying.Commands,
		dump.Commands,
		erase.Commands,
		handover.Commands,
		jobs.Commands,
		offsets.Commands,
		pack.Commands,
		repair.Commands,
		serve.Commands,
		probe.Commands,
		stat.Commands,
		topics.Commands,
		trim.Commands,
		txn.Commands,
		userfile.Commands,
		ownCommands,
	}
}

// ownCommands returns the commands that are about the tool itself or that run other commands.
func ownCommands(a *app.App) []*cobra.Command {
	return []*cobra.Command{newBenchCommand(a), newDemoCommand(a), newCompletionCommand(a), newVersionCommand(a)}
}

// Run runs the tool with args, which exclude the program name, and returns the exit status. It flushes
// all output before it returns.
func Run(ctx context.Context, env app.Env, args []string) int {
	a := app.New(env)
	defer a.Close()
	root := newRoot(a)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err != nil && !a.Began {
		// An error before the command started is a usage error, but cobra does not mark it as one.
		err = app.UsageErrorf("%w", err)
	}
	a.UsageHint = cmd.CommandPath() + " --help"
	// An interrupted command returns a wrapped context.Canceled. The signal is in the context's cause.
	if err != nil && errors.Is(err, context.Canceled) && ctx.Err() != nil {
		a.Report(besidesInterrupt(err))
		err = context.Cause(ctx)
	}
	if flushed := a.Out.Flush(); err == nil {
		err = flushed
	}
	err = a.Result(err)
	a.Report(err)
	return app.Status(err)
}

// besidesInterrupt returns the other failures that errors.Join has put beside an interruption, such as that of a Close.
func besidesInterrupt(err error) error {
	if !errors.Is(err, context.Canceled) {
		return err
	}
	var others []error
	// fmt.Errorf with several %w has this method too, but describes one failure.
	if all, ok := err.(interface{ Unwrap() []error }); ok && errors.Join(all.Unwrap()...).Error() == err.Error() {
		for _, part := range all.Unwrap() {
			others = append(others, besidesInterrupt(part))
		}
	}
	return errors.Join(others...)
}

// NewRoot returns the command tree, for generating documentation.
func NewRoot(env app.Env) *cobra.Command { return newRoot(app.New(env)) }

func newRoot(a *app.App) *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:     "logtool",
		Short:   "Inspect and repair commit logs in Kafka's format, or serve them as a broker",
		Long:    "Inspect and repair commit logs in Kafka's format, or serve them as a broker.\n\n" + pathsHelp + "\n\n" + preflight.BrokerHelp + "\n\n" + app.ValuesHelp,
		Example: "  logtool demo\n  logtool bench --synthetic\n  logtool serve data\n  logtool ls orders-0",
		Args:    app.NoCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if version {
				return printVersion(a)
			}
			return cmd.Help()
		},
		SilenceUsage:  true,
		SilenceErrors: true,
		// newCompletionCommand replaces the default.
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	root.Flags().BoolVar(&version, "version", false, "print the version")
	root.SetIn(a.Stdin)
	root.SetOut(a.Out)
	root.SetErr(a.Stderr)
	root.AddGroup( // in the order of the README's uses
		&cobra.Group{ID: app.GroupTry, Title: "Try an embedded log"},
		&cobra.Group{ID: app.GroupBench, Title: "Benchmark"},
		&cobra.Group{ID: app.GroupBroker, Title: "Run a broker"},
		&cobra.Group{ID: app.GroupInspect, Title: "Inspect"},
		&cobra.Group{ID: app.GroupCheck, Title: "Check and repair"},
		&cobra.Group{ID: app.GroupChange, Title: "Change"},
		&cobra.Group{ID: app.GroupBackup, Title: "Back up and restore"},
		&cobra.Group{ID: app.GroupOffsets, Title: "Offsets"},
		&cobra.Group{ID: app.GroupOther, Title: "Other"},
	)
	a.AddGlobalFlags(root)
	for _, commands := range commandPackages() {
		root.AddCommand(commands(a)...)
	}
	addHelp(root)
	completeNames(a, root)
	root.SetFlagErrorFunc(app.ExplainFlag)
	wrap(a, root)
	return root
}

// wrap makes every command call App.Begin first, which applies the global flags and separates usage
// errors from later ones, and then preflight.CheckPaths.
func wrap(a *app.App, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		wrap(a, sub)
	}
	run := cmd.RunE
	if run == nil {
		return
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		a.Begin(cmd)
		if err := preflight.CheckPaths(a, cmd, args); err != nil {
			return err
		}
		err := selection.SuggestNearest(a, args, run(cmd, args))
		return cmp.Or(err, a.StoreDamage())
	}
}
