package logdir

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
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
		if err := RefuseBackup(a, arg); err != nil {
			return err
		}
		if err := checkRole(a, cmd, arg); err != nil {
			return err
		}
	}
	if takesLoneSegments(cmd) {
		if err := ShowAsLogs(a, args, cmd.Name() != "recover" && cmd.Name() != "report"); err != nil {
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

// RefuseBackup returns an error if path is the directory of a store.
func RefuseBackup(a *app.App, path string) error {
	has := func(name string) bool { return exists(a, filepath.Join(path, name)) }
	// A copy of a bucket has no lock file. No partition has the name of its directories.
	copied := func() bool {
		return has("snapshots") && (has("entries") || has("packs") || has("segments")) && At(a, path) == nil
	}
	if !has(layout.StoreLockName) && !has(layout.BackupLockName) && !has(layout.BackupManifestName) && !copied() {
		return nil
	}
	store, err := remote.NewDirectory(path, a.FS)
	if err != nil {
		return err
	}
	return app.Hint(fmt.Errorf("%s is a backup, not a log directory; its URL is %s", path, store),
		fmt.Sprintf("logtool restore %s --dry-run, or logtool verify %[1]s", typed.ShellWord(store.String())))
}

func exists(a *app.App, path string) bool {
	_, err := a.FS.Stat(path)
	return err == nil
}
