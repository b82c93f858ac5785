package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
)

// addHelp replaces cobra's help with one that prints the description, then examples, then usage and
// flags. The help of logtool itself lists the commands, and leaves the rest to the help topics.
func addHelp(root *cobra.Command) {
	root.PersistentFlags().BoolP("help", "h", false, "show the help of a command")
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { writeHelp(cmd.OutOrStdout(), cmd) })
	root.SetHelpCommand(&cobra.Command{
		Use:               "help [COMMAND|TOPIC]",
		Short:             "show the help of a command, or a help topic",
		Example:           "  logtool help dump\n  logtool dump --help\n  logtool help times",
		GroupID:           app.GroupOther,
		ValidArgsFunction: completeCommands,
		RunE: func(_ *cobra.Command, args []string) error {
			name := strings.Join(args, " ")
			var names []string
			for _, topic := range helpTopics {
				if topic.name == name {
					_, err := fmt.Fprintln(root.OutOrStdout(), strings.TrimRight(topic.text(root), "\n"))
					return err
				}
				names = append(names, topic.name)
			}
			cmd, rest, err := root.Find(args)
			if err != nil || len(rest) > 0 {
				for _, sub := range root.Commands() {
					names = append(names, sub.Name())
				}
				return app.Hint(app.WithNearest(app.UsageErrorf("unknown command %q", name), name, names), "logtool --help")
			}
			return cmd.Help()
		},
	})
	root.SetHelpCommandGroupID(app.GroupOther)
}

// pathsHelp explains the arguments that name files.
const pathsHelp = selection.PathsHelp + "\n\n" + preflight.HeldHelp + "\n\n" + selection.URLHelp

// helpTopics explain what many commands have in common. "logtool help NAME" prints one.
var helpTopics = []struct {
	name, short string
	text        func(root *cobra.Command) string
}{
	{"paths", "the forms of a PATH, and the URLs of stores", func(*cobra.Command) string { return pathsHelp }},
	{"times", "how to write times, ages, sizes and numbers", func(*cobra.Command) string { return app.ValuesHelp }},
	{"kafka", "kafka:// URLs, and the flags for TLS and logins", func(root *cobra.Command) string {
		return preflight.BrokerHelp + "\n\nFlags:\n" + globalFlags(root, true)
	}},
	{"flags", "the global flags", func(root *cobra.Command) string {
		return "Every command has these flags. \"logtool help kafka\" lists those for a broker.\n\n" + globalFlags(root, false)
	}},
}

// globalFlags describes either the global flags for kafka://, or the others.
func globalFlags(root *cobra.Command, ofBrokers bool) string {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains(app.ClientFlags, f.Name) == ofBrokers {
			shown := *f
			shown.Usage = strings.TrimPrefix(f.Usage, "for kafka://: ")
			flags.AddFlag(&shown)
		}
	})
	return flags.FlagUsagesWrapped(app.TerminalWidth)
}

// usualFlags names the global flags that the help of each command mentions.
const usualFlags = "-o/--output, -q/--quiet, -v/--verbose, --color, --bytes, --no-header, --metadata-dir"

func writeOverview(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "%s.\n\n", root.Short)
	writeCommands(w, root)
	fmt.Fprintf(w, "\nGlobal flags:\n  %s, --remote\n", usualFlags)
	fmt.Fprint(w, "\nA PATH is a log directory, or a topic, a partition or a file in it. These help topics say more:\n")
	for _, topic := range helpTopics {
		fmt.Fprintf(w, "  logtool help %-7s %s\n", topic.name, topic.short)
	}
	fmt.Fprint(w, "\nBegin with logtool demo. Run logtool COMMAND --help for details, or logtool --version.\n")
}

func writeHelp(w io.Writer, cmd *cobra.Command) {
	if !cmd.HasParent() {
		writeOverview(w, cmd)
		return
	}
	about := cmd.Long
	if about == "" {
		about = cmd.Short + "."
	}
	fmt.Fprintf(w, "%s\n\n", strings.TrimSpace(about))
	if cmd.Example != "" {
		fmt.Fprintf(w, "%s\n\n", strings.TrimRight(cmd.Example, "\n"))
	}
	fmt.Fprintf(w, "Usage: %s [flags]\n", strings.TrimSuffix(cmd.UseLine(), " [flags]"))
	if cmd.HasSubCommands() {
		fmt.Fprintln(w)
		writeSubcommands(w, cmd)
	}
	cmd.InitDefaultHelpFlag()
	if flags := cmd.LocalNonPersistentFlags(); flags.HasAvailableFlags() {
		fmt.Fprintf(w, "\nFlags:\n%s", flags.FlagUsages())
	}
	fmt.Fprintf(w, "\nGlobal flags: %s\n", usualFlags)
	if preflight.TakesBrokers(cmd) {
		fmt.Fprintf(w, "For kafka://: --%s\n", strings.Join(app.ClientFlags, ", --"))
	}
	fmt.Fprint(w, "See also: logtool help paths, times, kafka or flags\n")
	if text := cmd.Annotations[app.ExitStatusKey]; text != "" {
		fmt.Fprintf(w, "\nExit status: %s\n", text)
	}
}

// writeCommands lists the commands by group.
func writeCommands(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "Usage: %s COMMAND [flags]\n\n", root.Name())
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
			fmt.Fprintf(w, "%s:\n%s\n", group.Title, strings.Join(lines, "\n"))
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
