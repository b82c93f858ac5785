package cli

import (
	"fmt"
	"io"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// addHelp replaces cobra's help: first what the command does, then examples,
// then the rest.
func addHelp(root *cobra.Command) {
	root.PersistentFlags().BoolP("help", "h", false, "what a command does and takes")
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { writeHelp(cmd.OutOrStdout(), cmd) })
	root.SetHelpCommand(&cobra.Command{
		Use:               "help [COMMAND]",
		Short:             "what a command does and takes",
		Example:           "  logtool help dump\n  logtool dump --help",
		GroupID:           groupOther,
		ValidArgsFunction: completeCommands,
		RunE: func(_ *cobra.Command, args []string) error {
			cmd, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				return UsageErrorf("unknown command %q", strings.Join(args, " "))
			}
			return cmd.Help()
		},
	})
	root.SetHelpCommandGroupID(groupOther)
}

func writeHelp(w io.Writer, cmd *cobra.Command) {
	about := cmd.Long
	if about == "" {
		about = cmd.Short + "."
	}
	fmt.Fprintf(w, "%s\n\n", strings.TrimSpace(about))
	if cmd.Example != "" {
		fmt.Fprintf(w, "%s\n\n", strings.TrimRight(cmd.Example, "\n"))
	}
	switch {
	case !cmd.HasParent():
		writeCommands(w, cmd)
	case cmd.HasSubCommands():
		fmt.Fprintf(w, "Usage: %s [flags]\n\n", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
		writeSubcommands(w, cmd)
	default:
		fmt.Fprintf(w, "Usage: %s [flags]\n", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	}
	cmd.InitDefaultHelpFlag()
	if flags := cmd.LocalNonPersistentFlags(); flags.HasAvailableFlags() {
		fmt.Fprintf(w, "\nFlags:\n%s", flags.FlagUsages())
	}
	if cmd.HasParent() {
		fmt.Fprint(w, "\nGlobal flags: -o/--output, -q/--quiet, -v/--verbose, --color, --bytes, --no-header, --metadata-dir\n")
	} else {
		fmt.Fprintf(w, "\nGlobal flags:\n%s", cmd.PersistentFlags().FlagUsages())
		fmt.Fprintf(w, "\n%s COMMAND --help tells more.\n", cmd.Name())
	}
	if text := cmd.Annotations[ExitStatusKey]; text != "" {
		fmt.Fprintf(w, "\nExit status: %s\n", text)
	}
}

// writeCommands lists the commands by group.
func writeCommands(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "Usage: %s COMMAND [flags]\n", root.Name())
	for _, group := range root.Groups() {
		var lines []string
		width := 0
		for _, cmd := range root.Commands() {
			width = max(width, len(cmd.Name()))
		}
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && cmd.IsAvailableCommand() {
				args := strings.TrimPrefix(cmd.Use, cmd.Name())
				lines = append(lines, fmt.Sprintf("  %-*s %-14s %s", width, cmd.Name(), strings.TrimSpace(args), cmd.Short))
			}
		}
		if len(lines) > 0 {
			fmt.Fprintf(w, "\n%s:\n%s\n", group.Title, strings.Join(lines, "\n"))
		}
	}
}

// writeSubcommands lists the commands below another, in the order in which they were
// added.
func writeSubcommands(w io.Writer, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		fmt.Fprintf(w, "  %-8s %s\n", sub.Name(), sub.Short)
	}
	fmt.Fprintf(w, "\n%s COMMAND --help tells more.\n", cmd.CommandPath())
}

func newVersionCommand(app *App) *cobra.Command {
	return &cobra.Command{
		Use:         "version",
		Short:       "the version of this program, and what it reads",
		Example:     "  logtool version\n  logtool version -o json",
		GroupID:     groupOther,
		Args:        noArgs,
		Annotations: exitStatus("0 done, 2 usage."),
		RunE:        func(*cobra.Command, []string) error { return app.printVersion() },
	}
}

func (app *App) printVersion() error {
	v := buildVersion(debug.ReadBuildInfo())
	if app.Out.JSON() {
		return app.Out.Emit(app.Out.Object("version").
			String("version", v.version).String("revision", v.revision).String("go", v.goVersion))
	}
	if err := app.Out.Linef("logtool %s (%s, %s)", v.version, v.revision, v.goVersion); err != nil {
		return err
	}
	return app.Out.Linef("reads   %s", readable)
}

// readable is what this version can read, in one line.
const readable = "record batch v2, message sets v0 and v1; offset, time and transaction index; producer snapshot v1; checkpoints v0"

type version struct{ version, revision, goVersion string }

// buildVersion takes the version from what the go command has left in the
// program; it leaves none in a test.
func buildVersion(info *debug.BuildInfo, ok bool) version {
	v := version{"(unknown)", "unknown", "unknown"}
	if !ok {
		return v
	}
	v.goVersion = info.GoVersion
	if info.Main.Version != "" {
		v.version = info.Main.Version
	}
	modified := false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.revision = s.Value[:min(7, len(s.Value))]
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	if modified {
		v.revision += "+"
	}
	return v
}

// shells are those that completion knows.
var shells = []string{"bash", "zsh", "fish", "powershell"}

func newCompletionCommand(app *App) *cobra.Command {
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "a script that completes commands, flags and directories",
		Long: `Print a script for bash, zsh, fish or powershell that completes the commands and
flags of logtool, their values, and directories.`,
		Example: `  source <(logtool completion bash)
  logtool completion zsh > "${fpath[1]}/_logtool"`,
		GroupID:           groupOther,
		Args:              oneArg("SHELL"),
		ValidArgsFunction: completeOnce(shells...),
		Annotations:       exitStatus("0 done, 2 usage."),
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(app.Out, true)
			case "zsh":
				return root.GenZshCompletion(app.Out)
			case "fish":
				return root.GenFishCompletion(app.Out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(app.Out)
			}
			return UsageErrorf("unknown shell %q, want bash, zsh, fish or powershell", args[0])
		},
	}
}

// completer completes the arguments of a command.
type completer = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective)

// completeOnce completes the only argument of a command to one of values.
func completeOnce(values ...string) completer {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return values, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeDirs completes the argument of a command that takes one directory.
func completeDirs(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveFilterDirs
}

// completePath completes the argument of a command that takes a directory or a
// file.
func completePath(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveDefault
}

// completePaths is completePath for a command that takes any number.
func completePaths(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

// completeCommands completes to the names of commands.
func completeCommands(cmd *cobra.Command, args []string, toComplete string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, sub := range cmd.Root().Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name()+"\t"+sub.Short)
		}
	}
	return completeOnce(names...)(cmd, args, toComplete)
}
