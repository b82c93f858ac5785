// Package preflight checks a command's arguments before it runs. It mounts the stores that they name, and sends a
// change to the server that holds its directory.
package preflight

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/lonesegment"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/vfs"
)

// The names that usage lines give to files and directories, and to directories that hold logs.
var (
	pathName = regexp.MustCompile(`DIR|PATH|FILE`)
	logsName = regexp.MustCompile(`DIR|PATH`)
)

// ReadsStores marks a command that reads a store in place of a log. CheckPaths then replaces each URL
// argument with a path in App.FS.
func ReadsStores(cmd *cobra.Command) *cobra.Command {
	cmd.Annotations[readsStoresKey] = "true"
	return cmd
}

// ReadsStoresItself marks a command that takes the URL of a store, and opens it when it needs to.
func ReadsStoresItself(cmd *cobra.Command) *cobra.Command {
	cmd.Annotations[readsStoresKey] = itself
	return cmd
}

const itself = "itself"

const readsStoresKey = "reads-stores"

// openRemote opens the store of the global flag --remote. serve has a flag of that name of its own.
func openRemote(a *app.App, cmd *cobra.Command) error {
	switch {
	case !cmd.Root().PersistentFlags().Changed("remote"):
		return nil
	case !logsName.MatchString(cmd.Use) || cmd.GroupID == app.GroupBackup:
		return app.UsageErrorf("--remote does not apply to %s", cmd.Name())
	}
	return a.OpenRemote()
}

// CheckPaths refuses a URL, the directory of a backup and an unfinished restore where a command needs
// logs or files. It finds those arguments and flags by their names in the help. A command whose usage
// line has a URL checks its arguments itself.
func CheckPaths(a *app.App, cmd *cobra.Command, args []string) (err error) {
	if err := checkBrokers(a, cmd, args); err != nil {
		return err
	}
	err = openRemote(a, cmd)
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if name, _ := pflag.UnquoteUsage(f); pathName.MatchString(name) && IsURL(a, f.Value.String()) {
			err = app.UsageErrorf("--%s needs a local path, not a URL", f.Name)
		}
	})
	names := strings.Fields(cmd.Use)[1:]
	if err != nil || len(names) == 0 || strings.Contains(cmd.Use, "URL") {
		return err
	}
	disk := a.FS
	for i, arg := range args {
		name := names[min(i, len(names)-1)]
		if logsName.MatchString(name) && kafka.IsURL(arg) {
			continue
		}
		if cmd.Annotations[readsStoresKey] == itself && isURLOn(disk, arg) {
			continue
		}
		if cmd.Annotations[readsStoresKey] != "" && isURLOn(disk, arg) {
			view, err := a.OpenURL(arg)
			if err == nil {
				args[i], err = view.Path, a.Mount(view)
			}
			if err != nil {
				return err
			}
			continue
		}
		if pathName.MatchString(name) && IsURL(a, arg) { // the message omits it: it may contain credentials
			return app.Hint(app.UsageErrorf("this command needs a local path, not a URL"),
				"logtool ls URL lists what a store holds, and logtool restore URL DIR makes a directory of it")
		}
		if !logsName.MatchString(name) {
			continue
		}
		if err := safety.RefuseBackup(a, arg); err != nil {
			return err
		}
		if err := checkRole(a, cmd, arg); err != nil {
			return err
		}
	}
	if takesLoneSegments(cmd) {
		if err := lonesegment.ShowAsLogs(a, args, cmd.Name() != "recover" && cmd.Name() != "report"); err != nil {
			return err
		}
	}
	return throughServer(a, cmd, args)
}

// takesLoneSegments reports whether a command only reads logs. dump and verify read single files themselves.
func takesLoneSegments(cmd *cobra.Command) bool {
	switch cmd.Name() {
	case "dump":
		return false
	case "recover", "bench", "find-hanging":
		return true
	}
	return cmd.GroupID == app.GroupInspect && !cmd.Flags().Changed("abort")
}

// IsURL reports whether an argument is a URL, and not the path of an existing file.
func IsURL(a *app.App, arg string) bool { return isURLOn(a.FS, arg) }

func isURLOn(fsys vfs.FS, arg string) bool {
	if !stores.IsURL(arg) {
		return false
	}
	_, err := fsys.Stat(arg)
	return err != nil
}

// checkRole checks a path that names logs.
func checkRole(a *app.App, cmd *cobra.Command, path string) error {
	switch {
	case cmd.Flag("restore") != nil, cmd.Name() == "promote": // they finish a restore or a copy
		return nil
	case !changes(cmd) && (TakesBrokers(cmd) || takesLoneSegments(cmd) || cmd.Name() == "dump" || cmd.Parent().Name() == "offsets"):
		return safety.CheckReadable(a, path)
	}
	matches, _ := selection.Expand(a, path) // the command reports an error
	for _, path := range append(matches, path) {
		if err := safety.RefuseUnfinished(a, path); err != nil {
			return err
		}
	}
	if changes(cmd) {
		safety.WarnIfReplaceable(a, path)
	}
	return nil
}
