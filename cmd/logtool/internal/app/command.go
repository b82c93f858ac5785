package app

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// ExitStatusKey is the annotation of a command about its exit statuses.
const ExitStatusKey = "exit-status"

// ExitStatus is an annotation that help ends with, about this command's exit
// statuses.
func ExitStatus(text string) map[string]string { return map[string]string{ExitStatusKey: text} }

// outputFormats are what every command prints.
var outputFormats = []string{"table", "json"}

// AllowOutput gives a command another output format, besides those of all.
func AllowOutput(cmd *cobra.Command, format string) {
	f := NewEnum("table", append(slices.Clone(outputFormats), format)...)
	AddEnumFlag(cmd, cmd.Flags(), f, "output", "o", "what results look like")
}

// NoCommand refuses arguments of a command that only has others below it: they can
// only be commands that do not exist.
func NoCommand(root *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	root.SuggestionsMinimumDistance = 2
	if near := root.SuggestionsFor(args[0]); len(near) > 0 {
		return fmt.Errorf("unknown command %q; is it %s?", args[0], strings.Join(near, " or "))
	}
	return fmt.Errorf("unknown command %q", args[0])
}

// OneArg wants one argument, which the usage line calls name.
func OneArg(name string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch len(args) {
		case 0:
			return fmt.Errorf("missing argument %s", name)
		case 1:
			return nil
		default:
			return fmt.Errorf("unexpected argument %q behind %s", args[1], name)
		}
	}
}

// SomeArgs wants one argument or more.
func SomeArgs(name string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return fmt.Errorf("missing argument %s", name)
		}
		return nil
	}
}

// NoArgs wants none.
func NoArgs(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q", args[0])
	}
	return nil
}

// The groups of commands in help.
const (
	GroupInspect = "inspect"
	GroupCheck   = "check"
	GroupChange  = "change"
	GroupOffsets = "offsets"
	GroupOther   = "other"
)

// completer completes the arguments of a command.
type completer = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective)

// CompleteOnce completes the only argument of a command to one of values.
func CompleteOnce(values ...string) completer {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return values, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteDirs completes the argument of a command that takes one directory.
func CompleteDirs(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveFilterDirs
}

// CompletePath completes the argument of a command that takes a directory or a
// file.
func CompletePath(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveDefault
}

// CompletePaths is completePath for a command that takes any number.
func CompletePaths(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}
