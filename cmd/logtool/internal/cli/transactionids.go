package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/txn"
)

func newTransactionsListCommand(app *App) *cobra.Command {
	var limit int
	var onlyOpen bool
	cmd := &cobra.Command{
		Use:               "list DIR",
		Short:             "the transactional ids of a log directory",
		Long:              "List the transactional ids in __transaction_state with their states. A broker may be\nrunning.",
		Example:           "  logtool transactions list /var/lib/kafka/data --open",
		Args:              oneArg("DIR"),
		ValidArgsFunction: completeDirs,
		Annotations:       exitStatus("0 done, 1 could not read, 2 usage, 3 a log cannot be read for damage."),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 0 {
				return UsageErrorf("--limit %d: want 0 or more", limit)
			}
			_, ids, err := app.transactionalIDs(cmd.Context(), args[0])
			if ids == nil && err != nil {
				return err
			}
			ids = slices.DeleteFunc(ids, func(m txn.Metadata) bool { return onlyOpen && !m.State.Open() })
			return cmp.Or(app.printTransactionalIDs(ids[:min(cmp.Or(limit, len(ids)), len(ids))]), err)
		},
	}
	addLimit(cmd, &limit, "ids")
	cmd.Flags().BoolVar(&onlyOpen, "open", false, "only ids with an open transaction")
	return cmd
}

func newTransactionsDescribeCommand(app *App) *cobra.Command {
	return &cobra.Command{
		Use:               "describe DIR ID",
		Short:             "the state and partitions of a transactional id",
		Long:              "Show the producer, state and timeout of a transactional id, and the partitions of its\nopen transaction. A broker may be running.",
		Example:           "  logtool transactions describe /var/lib/kafka/data billing-1",
		Args:              dirAndID,
		ValidArgsFunction: completeDirs,
		Annotations:       exitStatus("0 done, 1 could not read, 2 usage, 3 a log cannot be read for damage, 4 no such id."),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, m, err := app.transactionalID(cmd.Context(), args[0], args[1])
			if err != nil {
				return err
			}
			return app.describeTransactionalID(m)
		},
	}
}

func newTransactionsAbortCommand(app *App) *cobra.Command {
	var g guard
	cmd := &cobra.Command{
		Use:   "abort DIR ID",
		Short: "abort the transaction of an id in all its partitions",
		Long: `Abort the open transaction of a transactional id, as its timeout would: its records and
offsets are discarded, and its producer cannot commit it. Stop the broker first. For a
hanging transaction, use the command that find-hanging prints.`,
		Example:           "  logtool transactions abort /var/lib/kafka/data billing-1 --yes",
		Args:              dirAndID,
		ValidArgsFunction: completeDirs,
		Annotations: exitStatus("0 done, 1 could not read or write, or refused, 2 usage, 3 a log cannot be read for\n" +
			"damage, 4 no such id or no undecided transaction, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			return app.abortTransactionalID(cmd.Context(), &g, args[0], args[1])
		},
	}
	g.addConfirmFlags(cmd, "really abort")
	g.addReplicasFlag(cmd)
	return cmd
}

func dirAndID(_ *cobra.Command, args []string) error {
	if len(args) != 2 {
		return UsageErrorf("want DIR and a transactional ID, got %s", plural(int64(len(args)), "argument", "arguments"))
	}
	return nil
}

func (app *App) transactionalIDs(ctx context.Context, path string) (*logDir, []txn.Metadata, error) {
	if _, err := app.FS.Stat(path); err != nil {
		return nil, nil, err
	}
	d := cmp.Or(app.logDirAt(path), app.targetAt(path).home)
	if d == nil {
		return nil, nil, UsageErrorf("%s is not a log directory: name the one that holds the partitions of %s", path, txn.Topic)
	}
	if err := d.open(); err != nil {
		return nil, nil, err
	}
	ids, err := txn.Read(ctx, d.logs)
	return d, ids, err
}

func (app *App) transactionalID(ctx context.Context, path, id string) (*logDir, txn.Metadata, error) {
	d, ids, err := app.transactionalIDs(ctx, path)
	if i := slices.IndexFunc(ids, func(m txn.Metadata) bool { return m.ID == id }); i >= 0 {
		return d, ids[i], nil
	}
	missing := Hint(NotFoundf("%s has no transactional id %q", path, id), "logtool transactions list "+typed.ShellWord(path))
	return nil, txn.Metadata{}, cmp.Or(err, missing)
}

func partitionsOfTransaction(m txn.Metadata) []string {
	names := make([]string, len(m.Partitions))
	for i, tp := range m.Partitions {
		names[i] = tp.String()
	}
	return names
}

func (app *App) openFor(m txn.Metadata) string {
	if !m.State.Open() {
		return "-"
	}
	return ageText(app.Now().UnixMilli(), m.Started)
}

func (app *App) emitTransactionalID(m txn.Metadata) error {
	return app.Out.Emit(app.Out.Object("transactional_id").String("transactional_id", m.ID).String("state", m.State.String()).
		Int("producer_id", m.ProducerID).Int("epoch", int64(m.Epoch)).Int("timeout_ms", m.Timeout.Milliseconds()).
		Time("started", m.Started).Time("updated", m.Updated).Value("partitions", partitionsOfTransaction(m)))
}

func (app *App) printTransactionalIDs(ids []txn.Metadata) error {
	if app.Out.JSON() {
		for _, m := range ids {
			if err := app.emitTransactionalID(m); err != nil {
				return err
			}
		}
		return nil
	}
	table := app.Out.Table(Left("TRANSACTIONAL ID"), Left("STATE"), Right("PRODUCER"), Right("EPOCH"), Left("UPDATED"), Right("PARTITIONS"), Right("OPEN FOR"))
	for _, m := range ids {
		if err := table.Row(escaped(m.ID), m.State.String(), m.ProducerID, m.Epoch, timeTextSeconds(m.Updated), len(m.Partitions), app.openFor(m)); err != nil {
			return err
		}
	}
	return table.Flush()
}

func (app *App) describeTransactionalID(m txn.Metadata) error {
	if app.Out.JSON() {
		return app.emitTransactionalID(m)
	}
	table := app.Out.Table(Left(""), Left("")).Plain()
	table.Row("transactional id", escaped(m.ID))
	table.Row("state", m.State.String())
	table.Row("producer", fmt.Sprintf("%d, epoch %d", m.ProducerID, m.Epoch))
	table.Row("timeout", m.Timeout.String())
	table.Row("started", timeTextSeconds(m.Started))
	table.Row("updated", timeTextSeconds(m.Updated))
	table.Row("open for", app.openFor(m))
	table.Row("partitions", escaped(cmp.Or(strings.Join(partitionsOfTransaction(m), ", "), "-")))
	return table.Flush()
}

func (app *App) abortTransactionalID(ctx context.Context, g *guard, path, id string) error {
	d, m, err := app.transactionalID(ctx, path, id)
	if err != nil {
		return err
	}
	if m.State != txn.Ongoing {
		return NotFoundf("%q has no undecided transaction: its state is %s", id, m.State)
	}
	var touched []target
	for _, p := range d.partitions {
		if p.Topic == txn.Topic || slices.Contains(m.Partitions, txn.TopicPartition{Topic: p.Topic, Partition: p.Partition}) {
			touched = append(touched, d.target(p))
		}
	}
	switch err := g.allow(touched, g.checkReplicas, g.checkEnd); {
	case err != nil:
		return err
	case g.dryRun:
		return app.describeTransactionalID(m)
	case !g.yes:
		return UsageErrorf("abort discards what %q has written to %s: say --yes", id, strings.Join(partitionsOfTransaction(m), ", "))
	}
	if err := d.abortStored(ctx, id, touched); err != nil {
		return err
	}
	if out := app.Out; out.JSON() {
		return out.Emit(out.Object("aborted").Int("producer_id", m.ProducerID).String("transactional_id", id).Value("partitions", partitionsOfTransaction(m)))
	}
	return app.Out.Linef("aborted the transaction of %q in %s", id, plural(int64(len(m.Partitions)), "partition", "partitions"))
}

// abortStored opens all logs before it writes to any.
func (d *logDir) abortStored(ctx context.Context, id string, touched []target) (err error) {
	d.logs.Close() // Windows cannot change the files while they are open for reading
	opts := seglog.DirOptions{ManualMaintenance: true, MetadataDir: d.metadataDir(), Log: seglog.Options{RefuseCut: true}}
	dir, err := seglog.OpenDir(d.path, txn.Configure(opts))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	for _, t := range touched {
		log, err := dir.Partition(t.Topic, t.Partition)
		if err == nil {
			err = d.app.tellRecovery(t.path, log)
		}
		if err != nil {
			return err
		}
	}
	return txn.AbortStored(ctx, dir, id)
}
