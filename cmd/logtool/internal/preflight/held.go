package preflight

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/operate/control"
)

// HeldHelp is the paragraph of the help that explains changes to a directory that a server holds.
const HeldHelp = `If "logtool serve" holds a log directory, or a Go program that takes commands, a change of
the directory goes through that process. Run the command as its user, or as root.`

// throughServer replaces the first argument with a kafka:// URL, if the command changes a directory that a
// server holds, and can do that through Kafka's protocol. A dry run only reads the files.
func throughServer(a *app.App, cmd *cobra.Command, args []string) error {
	if !TakesBrokers(cmd) || len(args) == 0 || kafka.IsURL(args[0]) || !changes(cmd) {
		return nil
	}
	dir, path := args[0], ""
	family := cmd.Parent().Name()
	if paths, _ := selection.Expand(a, dir); len(paths) == 1 && family != "topics" { // the command reports an error
		dir = paths[0]
	}
	switch t := logdir.TargetAt(a, dir); {
	case logdir.At(a, dir) != nil:
	case t.Home != nil && family == "offsets":
		dir = t.Home.Path
	case t.Home != nil && family != "topics":
		dir, path = t.Home.Path, fmt.Sprintf("/%s/%d", t.Topic, t.Partition)
	default:
		dir, path = filepath.Dir(filepath.Clean(dir)), "/"+filepath.Base(dir)
	}
	server, err := control.Find(dir)
	if server == nil {
		return err
	}
	for flag := range strings.FieldsSeq(cmd.Annotations[reachesBrokersKey]) {
		if cmd.Flags().Changed(flag) && !needlessOnServer[flag] {
			return app.UsageErrorf("--%s does not apply while a server holds %s", flag, dir)
		}
	}
	if err := server.Check(cmd.Context()); err != nil { // a Kafka client would take a refusal for a broker that is down
		return err
	}
	url := brokerclient.Through(a, "server.invalid", server.DialKafka) // no host has that name
	if path == "" {
		a.ShowAs(url, dir)
	} else {
		a.ShowAs(url+path, args[0], url, dir)
	}
	args[0] = url + path
	return nil
}

// needlessOnServer has the flags for checks and stores that a running server has settled at its start.
var needlessOnServer = map[string]bool{"force": true, "metadata-dir": true, "remote": true, "all-replicas-stopped": true}

// changes reports whether this run of a command may change its directory.
func changes(cmd *cobra.Command) bool {
	isSet := func(name string) bool {
		set, _ := cmd.Flags().GetBool(name) // a flag that the command lacks is not set
		return set
	}
	switch {
	case isSet("dry-run"), cmd.Name() == "copy": // it only reads its first argument
		return false
	case cmd.Flag("execute") != nil: // without a confirmation it only shows the change
		return isSet("execute") || isSet("yes")
	case cmd.Flag("abort") != nil:
		return cmd.Flag("abort").Changed
	}
	return cmd.Flag("yes") != nil || cmd.Flag("force") != nil
}
