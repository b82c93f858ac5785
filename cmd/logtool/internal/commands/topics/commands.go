// Package topics has the command topics, which lists and changes the topics of a broker or of a log
// directory.
package topics

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	cmd := &cobra.Command{
		Use:   "topics COMMAND",
		Short: "list, describe, create, alter and delete topics",
		Long: `List and change the topics of a running broker, or of a log directory.

DIR is kafka://HOST:PORT or a log directory. The topic may follow it after a slash.
Settings have Kafka's names, such as retention.ms and cleanup.policy.

A change to a directory locks it, and follows the rules of logtool serve. To turn
remote.storage.enable on there, name the store with --remote URL. The files of a deleted
topic stay in the directory until the server runs again.`,
		Example: "  logtool topics create kafka://localhost:9092/orders --partitions 3\n" +
			"  logtool topics alter kafka://localhost:9092/orders --set retention.ms=86400000\n  logtool topics list data",
		GroupID:     app.GroupBroker,
		Args:        app.NoCommand,
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Annotations: app.ExitStatus("0 done; see each subcommand for the others."),
	}
	for _, command := range []func(*app.App) *cobra.Command{newListCommand, newDescribeCommand, newCreateCommand, newAlterCommand, newDeleteCommand} {
		sub := command(a)
		sub.ValidArgsFunction = app.CompleteDirs
		if sub.Name() == "alter" { // its check of a compacted topic needs no files
			cmd.AddCommand(preflight.ReachesBrokers(sub))
		} else {
			cmd.AddCommand(preflight.ReachesBrokers(sub, "force"))
		}
	}
	return []*cobra.Command{cmd}
}

const (
	readStatus  = "0 done, 1 could not read, 2 usage, 4 no such topic."
	writeStatus = "0 done, 1 could not write, or refused, 2 usage, 3 a log is damaged, 4 no such topic,\n5 locked by another process."
)

func dirAndTopic(_ *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return fmt.Errorf("missing argument DIR")
	case len(args) > 2:
		return fmt.Errorf("unexpected argument %q after TOPIC", args[2])
	}
	return nil
}

// locate returns the URL of the cluster or the path of the directory, and the topic.
func locate(a *app.App, args []string) (where, topic string, err error) {
	if where = args[0]; kafka.IsURL(where) {
		u, err := kafka.ParseURL(where)
		switch {
		case err != nil:
			return "", "", app.UsageErrorf("%w", err)
		case u.Partition >= 0:
			return "", "", app.UsageErrorf("this command works on a whole topic: pass %s/%s", u.Cluster(), u.Topic)
		case u.Topic != "" && len(args) == 2:
			return "", "", app.UsageErrorf("unexpected argument %q: the URL names the topic", args[1])
		}
		where, topic = u.Cluster(), u.Topic
	} else if parent := logdir.At(a, filepath.Dir(filepath.Clean(where))); len(args) == 1 && parent != nil && parent.Marked {
		where, topic = parent.Path, filepath.Base(where)
	}
	if len(args) == 2 {
		topic = args[1]
	}
	if topic == "" {
		return "", "", app.UsageErrorf("missing argument TOPIC")
	}
	return where, topic, nil
}
