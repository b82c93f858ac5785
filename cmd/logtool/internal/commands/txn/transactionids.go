package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/txn"
)

func newTransactionsListCommand(a *app.App) *cobra.Command {
	var limit int
	var onlyOpen bool
	cmd := &cobra.Command{
		Use:               "list DIR",
		Short:             "list the transactional ids of a log directory",
		Long:              "List the transactional ids in __transaction_state with their states. A broker may be\nrunning.",
		Example:           "  logtool transactions list /var/lib/kafka/data --open",
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log is damaged."),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 0 {
				return app.UsageErrorf("--limit %d: want 0 or more", limit)
			}
			_, ids, err := transactionalIDs(cmd.Context(), a, args[0])
			if ids == nil && err != nil {
				return err
			}
			ids = slices.DeleteFunc(ids, func(m txn.Metadata) bool { return onlyOpen && !m.State.Open() })
			return cmp.Or(printTransactionalIDs(a, ids[:min(cmp.Or(limit, len(ids)), len(ids))]), err)
		},
	}
	addLimit(cmd, &limit, "ids")
	cmd.Flags().BoolVar(&onlyOpen, "open", false, "only ids with an open transaction")
	return cmd
}

func newTransactionsDescribeCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:               "describe DIR ID",
		Short:             "show the state and partitions of a transactional id",
		Long:              "Show the producer, state and timeout of a transactional id, and the partitions of its\nopen transaction. A broker may be running.",
		Example:           "  logtool transactions describe /var/lib/kafka/data billing-1",
		Args:              dirAndID,
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log is damaged, 4 no such id."),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, m, err := transactionalID(cmd.Context(), a, args[0], args[1])
			if err != nil {
				return err
			}
			return describeTransactionalID(a, m)
		},
	}
}

func newTransactionsAbortCommand(a *app.App) *cobra.Command {
	var g safety.Guard
	cmd := &cobra.Command{
		Use:   "abort DIR ID",
		Short: "abort the transaction of an id in all its partitions",
		Long: `Abort the open transaction of a transactional id, as its timeout would: its records and
offsets are discarded, and its producer cannot commit it. For a directory, stop the broker
first. For a hanging transaction, use the command that find-hanging prints.`,
		Example:           "  logtool transactions abort /var/lib/kafka/data billing-1 --yes",
		Args:              dirAndID,
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not read or write, or refused, 2 usage, 3 a log is\n" +
			"damaged, 4 no such id or no undecided transaction, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			return abortTransactionalID(cmd.Context(), a, &g, args[0], args[1])
		},
	}
	g.AddConfirmFlags(cmd, "confirm the abort")
	g.AddReplicasFlag(cmd)
	return cmd
}

func dirAndID(_ *cobra.Command, args []string) error {
	if len(args) != 2 {
		return app.UsageErrorf("want DIR and a transactional ID, got %s", app.Plural(int64(len(args)), "argument", "arguments"))
	}
	return nil
}

// transactionalIDs returns the ids of a directory, or those of a broker with a nil Dir. If an id is
// wanted, it may omit the others.
func transactionalIDs(ctx context.Context, a *app.App, path string, wanted ...string) (*logdir.Dir, []txn.Metadata, error) {
	if kafka.IsURL(path) {
		ids, err := idsOnBroker(ctx, a, path, wanted)
		return nil, ids, err
	}
	if _, err := a.FS.Stat(path); err != nil {
		return nil, nil, err
	}
	d := cmp.Or(logdir.At(a, path), logdir.TargetAt(a, path).Home)
	if d == nil {
		return nil, nil, app.UsageErrorf("%s is not a log directory: pass the one that contains the partitions of %s", path, txn.Topic)
	}
	if err := d.Open(); err != nil {
		return nil, nil, err
	}
	logdir.WarnIfIncomplete(a, d.Path)
	logdir.CoverTopics(a, d.Path, txn.Topic)
	ids, err := txn.Read(ctx, d.Logs)
	return d, ids, err
}

func transactionalID(ctx context.Context, a *app.App, path, id string) (*logdir.Dir, txn.Metadata, error) {
	d, ids, err := transactionalIDs(ctx, a, path, id)
	if i := slices.IndexFunc(ids, func(m txn.Metadata) bool { return m.ID == id }); i >= 0 {
		return d, ids[i], nil
	}
	missing := app.Hint(app.NotFoundf("%s has no transactional id %q", path, id), "logtool transactions list "+typed.ShellWord(path))
	return nil, txn.Metadata{}, cmp.Or(err, missing)
}

func partitionsOfTransaction(m txn.Metadata) []string {
	names := make([]string, len(m.Partitions))
	for i, tp := range m.Partitions {
		names[i] = tp.String()
	}
	return names
}

func openFor(a *app.App, m txn.Metadata) string {
	if !m.State.Open() {
		return "-"
	}
	return app.AgeText(a.Now().UnixMilli(), m.Started)
}

func emitTransactionalID(a *app.App, m txn.Metadata) error {
	return a.Out.Emit(decoding.AddTransaction(a.Out.Object("transactional_id").String("transactional_id", m.ID), m))
}

func printTransactionalIDs(a *app.App, ids []txn.Metadata) error {
	if a.Out.JSON() {
		for _, m := range ids {
			if err := emitTransactionalID(a, m); err != nil {
				return err
			}
		}
		return nil
	}
	table := a.Out.Table(app.Left("TRANSACTIONAL ID"), app.Left("STATE"), app.Right("PRODUCER"), app.Right("EPOCH"), app.Left("UPDATED"), app.Right("PARTITIONS"), app.Right("OPEN FOR"))
	for _, m := range ids {
		if err := table.Row(app.Escaped(m.ID), m.State.String(), m.ProducerID, m.Epoch, app.TimeTextSeconds(m.Updated), len(m.Partitions), openFor(a, m)); err != nil {
			return err
		}
	}
	return table.Flush()
}

func describeTransactionalID(a *app.App, m txn.Metadata) error {
	if a.Out.JSON() {
		return emitTransactionalID(a, m)
	}
	table := a.Out.Table(app.Left(""), app.Left("")).Plain()
	table.Row("transactional id", app.Escaped(m.ID))
	table.Row("state", m.State.String())
	table.Row("producer", fmt.Sprintf("%d, epoch %d", m.ProducerID, m.Epoch))
	table.Row("timeout", m.Timeout.String())
	table.Row("started", app.TimeTextSeconds(m.Started))
	table.Row("updated", app.TimeTextSeconds(m.Updated))
	table.Row("open for", openFor(a, m))
	table.Row("partitions", app.Escaped(cmp.Or(strings.Join(partitionsOfTransaction(m), ", "), "-")))
	return table.Flush()
}

func abortTransactionalID(ctx context.Context, a *app.App, g *safety.Guard, path, id string) error {
	d, m, err := transactionalID(ctx, a, path, id)
	if err != nil {
		return err
	}
	if m.State != txn.Ongoing {
		return app.NotFoundf("%q has no undecided transaction: its state is %s", id, m.State)
	}
	touched := touchedBy(d, m)
	switch err := g.Allow(touched, g.CheckReplicas, g.CheckEnd); {
	case err != nil:
		return err
	case g.DryRun:
		return describeTransactionalID(a, m)
	case !g.Yes:
		return app.UsageErrorf("abort discards what %q has written to %s: pass --yes to confirm", id, strings.Join(partitionsOfTransaction(m), ", "))
	}
	if d == nil {
		err = fence(ctx, a, path, m)
	} else {
		err = abortStored(ctx, d, id, touched)
	}
	if err != nil {
		return err
	}
	if out := a.Out; out.JSON() {
		return out.Emit(out.Object("aborted").Int("producer_id", m.ProducerID).String("transactional_id", id).Value("partitions", partitionsOfTransaction(m)))
	}
	return a.Out.Linef("aborted the transaction of %q in %s", id, app.Plural(int64(len(m.Partitions)), "partition", "partitions"))
}

// abortStored opens all logs before it writes to any.
func abortStored(ctx context.Context, d *logdir.Dir, id string, touched []logdir.Target) (err error) {
	d.Logs.Close() // Windows cannot change the files while they are open for reading
	opts := logdir.WriteDirOptions(d.App, d.Path)
	dir, err := seglog.OpenDir(d.Path, txn.Configure(opts))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	for _, t := range touched {
		log, err := dir.Partition(t.Topic, t.Partition)
		if err == nil {
			err = d.App.ReportRecovery(t.Path, log)
		}
		if err != nil {
			return err
		}
	}
	return txn.AbortStored(ctx, dir, id)
}
