package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
)

// addHelp replaces cobra's help with one that prints the description, then examples, then usage and
// flags. The help of logtool itself has the commands before all but the first paragraph.
func addHelp(root *cobra.Command) {
	root.PersistentFlags().BoolP("help", "h", false, "show the help of a command")
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { writeHelp(cmd.OutOrStdout(), cmd) })
	root.SetHelpCommand(&cobra.Command{
		Use:               "help [COMMAND]",
		Short:             "show the help of a command",
		Example:           "  logtool help dump\n  logtool dump --help",
		GroupID:           app.GroupOther,
		ValidArgsFunction: completeCommands,
		RunE: func(_ *cobra.Command, args []string) error {
			cmd, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				return app.UsageErrorf("unknown command %q", strings.Join(args, " "))
			}
			return cmd.Help()
		},
	})
	root.SetHelpCommandGroupID(app.GroupOther)
}

func writeHelp(w io.Writer, cmd *cobra.Command) {
	about := cmd.Long
	if about == "" {
		about = cmd.Short + "."
	}
	details := ""
	if !cmd.HasParent() {
		about, details, _ = strings.Cut(about, "\n\n")
	}
	fmt.Fprintf(w, "%s\n\n", strings.TrimSpace(about))
	if cmd.Example != "" && cmd.HasParent() {
		fmt.Fprintf(w, "%s\n\n", strings.TrimRight(cmd.Example, "\n"))
	}
	switch {
	case !cmd.HasParent():
		writeCommands(w, cmd)
		fmt.Fprintf(w, "\nExamples:\n%s\n\n%s\n", cmd.Example, details)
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
		if logdir.TakesBrokers(cmd) {
			fmt.Fprintf(w, "For kafka://: --%s\n", strings.Join(app.ClientFlags, ", --"))
		}
	} else {
		fmt.Fprintf(w, "\nGlobal flags:\n%s", cmd.PersistentFlags().FlagUsages())
		fmt.Fprintf(w, "\nRun %s COMMAND --help for details.\n", cmd.Name())
	}
	if text := cmd.Annotations[app.ExitStatusKey]; text != "" {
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
				args, _, _ := strings.Cut(strings.TrimPrefix(cmd.Use, cmd.Name()), " | "+cmd.Name())
				lines = append(lines, fmt.Sprintf("  %-*s %-14s %s", width, cmd.Name(), strings.TrimSpace(args), cmd.Short))
			}
		}
		if len(lines) > 0 {
			fmt.Fprintf(w, "\n%s:\n%s\n", group.Title, strings.Join(lines, "\n"))
		}
	}
}

// writeSubcommands lists the subcommands of cmd.
func writeSubcommands(w io.Writer, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		fmt.Fprintf(w, "  %-8s %s\n", sub.Name(), sub.Short)
	}
	fmt.Fprintf(w, "\nRun %s COMMAND --help for details.\n", cmd.CommandPath())
}

// shells are the shells that completion supports.
var shells = []string{"bash", "zsh", "fish", "powershell"}

func newCompletionCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "print a shell completion script",
		Long: `Print a script for bash, zsh, fish or powershell that completes the commands and
flags of logtool, their values, and directories.`,
		Example: `  source <(logtool completion bash)
  logtool completion zsh > "${fpath[1]}/_logtool"`,
		GroupID:           app.GroupOther,
		Args:              app.OneArg("SHELL"),
		ValidArgsFunction: app.CompleteOnce(shells...),
		Annotations:       app.ExitStatus("0 done, 2 usage."),
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			switch args[0] {
			case "bash":
				return root.GenBashCompletionV2(a.Out, true)
			case "zsh":
				return root.GenZshCompletion(a.Out)
			case "fish":
				return root.GenFishCompletion(a.Out, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(a.Out)
			}
			return app.UsageErrorf("unknown shell %q, want bash, zsh, fish or powershell", args[0])
		},
	}
}

// completeCommands completes to the names of commands.
func completeCommands(cmd *cobra.Command, args []string, toComplete string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, sub := range cmd.Root().Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name()+"\t"+sub.Short)
		}
	}
	return app.CompleteOnce(names...)(cmd, args, toComplete)
}
