// Package jobs has the commands for the jobs of a program: those that wait for their time, and the dead letters of a queue.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/schedule"
	"github.com/seglog/seglog/txn"
)

// Commands returns the commands of this package.
func Commands(a *app.App) []*cobra.Command {
	cmd := &cobra.Command{
		Use:   "jobs COMMAND",
		Short: "list the jobs for later, and send dead letters back",
		Long: `List the jobs that a Go program has scheduled for later, or send the dead letters of one of
its queues back.`,
		Example:     "  logtool jobs list data\n  logtool jobs retry data --topic mails --group sender",
		GroupID:     app.GroupOffsets,
		Args:        app.NoCommand,
		RunE:        func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Annotations: app.ExitStatus("0 done; see each subcommand for the others."),
	}
	cmd.AddCommand(newListCommand(a), newRetryCommand(a))
	return []*cobra.Command{cmd}
}

func newListCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list DIR",
		Short: "list the jobs that wait for their time",
		Long: `List the jobs that wait for their time, earliest first. With -o json, each also has its key
and value. The command takes no lock, so the program may be running.`,
		Example:           "  logtool jobs list data",
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a job is malformed or damaged."),
		RunE:              func(cmd *cobra.Command, args []string) error { return list(cmd.Context(), a, args[0]) },
	}
}

func directoryAt(a *app.App, path string) (*logdir.Dir, error) {
	if home := logdir.At(a, path); home != nil {
		return home, nil
	} else if _, err := a.FS.ReadDir(path); err != nil {
		return nil, err
	}
	return nil, app.Hint(fmt.Errorf("%s is not a log directory", path), "the directory that the program passes to embedded.Open")
}

func has(home *logdir.Dir, topic string) bool {
	isIt := func(p layout.Dir) bool { return p.Topic == topic }
	return slices.ContainsFunc(home.Partitions, isIt) || slices.ContainsFunc(home.Missing(), isIt)
}

func list(ctx context.Context, a *app.App, path string) error {
	home, err := directoryAt(a, path)
	if err != nil {
		return err
	}
	table, listed := a.Out.Table(app.Left("TIME"), app.Left("ID"), app.Left("TARGET"), app.Right("SIZE")), false
	visit := func(j schedule.Job, err error) error {
		switch {
		case err != nil:
			a.Incomplete("job %.100q: %v", j.ID, err)
			return nil
		case a.Out.JSON():
			return a.Out.Emit(a.Out.Object("job").Bytes("id", []byte(j.ID)).Time("time", j.At.UnixMilli()).
				String("topic", j.Topic).Int("partition", int64(j.Partition)).Bytes("key", j.Key).Bytes("value", j.Value))
		}
		listed = true
		return table.Row(app.TimeText(j.At.UnixMilli()), j.ID, fmt.Sprintf("%s-%d", j.Topic, j.Partition), a.Out.Size(int64(len(j.Value))))
	}
	if has(home, schedule.Topic) {
		var log *seglog.Log
		if err = home.Open(); err == nil {
			log, err = home.Logs.Partition(schedule.Topic, 0)
		}
		if err == nil {
			err = schedule.Visit(ctx, log, visit)
		}
	}
	if listed {
		return errors.Join(err, table.Flush())
	} else if err == nil && !a.Out.JSON() {
		return a.Out.Linef("no jobs are waiting")
	}
	return err
}

func newRetryCommand(a *app.App) *cobra.Command {
	var q consumer.Queue
	var guard safety.Guard
	cmd := &cobra.Command{
		Use:   "retry DIR --topic TOPIC --group GROUP",
		Short: "send the dead letters of a queue back to it",
		Long: `Make the dead letters of a queue jobs again, with all their attempts. Other groups of the
topic do not get them.

Each dead letter is sent back once, also if the command is interrupted. It stays in the topic
TOPIC.GROUP.dead, and the group of that name commits it. To leave dead letters out, set that
group's offset first.

` + preflight.HeldHelp,
		Example:           "  logtool jobs retry data --topic mails --group sender",
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not write, 2 usage, 3 damage, 4 no such queue, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			sent, err := retry(cmd.Context(), a, args[0], q, &guard)
			if err != nil && sent == 0 {
				return err
			} else if a.Out.JSON() {
				return errors.Join(err, a.Out.Emit(a.Out.Object("retried").String("topic", q.Topic).String("group", q.Group).Int("jobs", sent)))
			}
			return errors.Join(err, a.Out.Linef("sent %s back", app.Plural(sent, "dead letter", "dead letters")))
		},
	}
	cmd.Flags().StringVar(&q.Topic, "topic", "", "the queue's `TOPIC`")
	cmd.Flags().StringVar(&q.Group, "group", "", "the queue's `GROUP`")
	for _, name := range []string{"topic", "group"} {
		_ = cmd.MarkFlagRequired(name) // it exists
		app.CompleteFlag(cmd, name)
	}
	return cmd
}

func retry(ctx context.Context, a *app.App, path string, q consumer.Queue, guard *safety.Guard) (sent int64, err error) {
	home, err := directoryAt(a, path)
	if err != nil {
		return 0, err
	} else if !has(home, q.DeadLetterTopic()) {
		return 0, app.NotFoundf("no queue of that topic and group has run: there is no topic %.249q", q.DeadLetterTopic())
	}
	if program, err := control.Find(home.Path); err != nil {
		return 0, err
	} else if program != nil {
		return program.SendBack(ctx, q)
	}
	var all []logdir.Target
	for _, p := range home.Partitions { // the coordinator may end transactions in each
		all = append(all, home.Target(p))
	}
	if err := guard.Allow(all, guard.CheckEnd); err != nil {
		return 0, err
	}
	opts := logdir.WriteDirOptions(a, path)
	home.Close() // Windows cannot change the files while they are open for reading
	dir, err := seglog.OpenDir(path, offsetslog.Configure(opts))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	groups, err := offsetslog.Open(dir, offsetslog.Options{Retention: -1, RetentionCheckInterval: -1})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, groups.Close()) }()
	transactions, err := txn.Open(dir, groups, txn.Options{NoProducers: true})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, transactions.Close()) }()
	return q.SendBack(ctx, transactions)
}
