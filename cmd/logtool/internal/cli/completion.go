package cli

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/commands/offsets"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

// shells are the shells that completion supports.
var shells = []string{"bash", "zsh", "fish", "powershell"}

func newCompletionCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "completion SHELL",
		Short: "print a shell completion script",
		Long: `Print a script for bash, zsh, fish or powershell that completes the commands and
flags of logtool, their values, and directories.

After a log directory, it also completes the names of its topics and groups. It only reads
the directory, and gives up after two seconds. It never connects to a broker or a store.`,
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

// completeCommands completes to the names of commands and help topics.
func completeCommands(cmd *cobra.Command, args []string, toComplete string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, sub := range cmd.Root().Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name()+"\t"+sub.Short)
		}
	}
	for _, topic := range helpTopics {
		names = append(names, topic.name+"\t"+topic.short)
	}
	return app.CompleteOnce(names...)(cmd, args, toComplete)
}

// nameLists has, for each kind of name, the function that finds them in the local arguments of a command.
var nameLists = map[string]func(a *app.App, args []string) []string{"TOPIC": selection.LocalTopics, "GROUP": offsets.LocalGroups}

// completeNames makes --topic, --group and the arguments TOPIC and GROUP complete to the names that exist, in cmd
// and in its subcommands.
func completeNames(a *app.App, cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		completeNames(a, sub)
	}
	for kind, list := range nameLists {
		if flag := strings.ToLower(kind); cmd.Flags().Lookup(flag) != nil {
			// This fails only if the flag has a completion of its own.
			_ = cmd.RegisterFlagCompletionFunc(flag, nameCompleter(a, list))
		}
	}
	usage, paths := strings.Fields(cmd.Use)[1:], cmd.ValidArgsFunction
	if paths == nil || cmd.Name() == "create" { // its TOPIC is a new one
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if n := len(args); n > 0 && n < len(usage) {
			if list := nameLists[strings.Trim(usage[n], "[]")]; list != nil {
				return nameCompleter(a, list)(cmd, args[:1], prefix)
			}
		}
		return paths(cmd, args, prefix)
	}
}

// nameCompleter offers the names that list finds in time. list runs on its own goroutine, because a read may block
// for ever, as on a named pipe or a dead mount. The process ends without waiting for it.
func nameCompleter(a *app.App, list func(*app.App, []string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Root().Context(), app.NamesTimeout)
		defer cancel()
		found := make(chan []string, 1)
		silent := a.Fork(ctx, io.Discard)
		go func() {
			names := list(silent, args)
			silent.Close()
			found <- names
		}()
		var names []string
		select {
		case names = <-found:
		case <-ctx.Done():
		}
		// Any client can choose the name of a group, so names that a shell or a terminal would interpret are left out.
		names = slices.DeleteFunc(names, func(name string) bool {
			isPlain := typed.ShellWord(name) == name && app.Visible(name) == name && !strings.HasPrefix(name, "-")
			return !isPlain || !strings.HasPrefix(name, prefix) || (prefix == "" && strings.HasPrefix(name, "__"))
		})
		slices.Sort(names)
		return slices.Compact(names), cobra.ShellCompDirectiveNoFileComp
	}
}
