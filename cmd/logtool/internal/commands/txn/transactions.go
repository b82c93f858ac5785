package txn

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

type transactionsOptions struct {
	app     *app.App
	limit   int
	abort   int64
	hanging bool // list only hanging transactions
	safety.Guard
}

func newTransactionsCommand(a *app.App) *cobra.Command {
	opts := transactionsOptions{app: a}
	cmd := &cobra.Command{
		Use:   "transactions DIR",
		Short: "list, describe and abort transactions, find hanging ones",
		Long: `List the open transactions of a log, or of all logs of a log directory, oldest first.
The oldest one blocks read_committed consumers at its first offset.

If the directory has __transaction_state, STATUS shows what will happen:

  running     its producer or its timeout will end it
  committing  it is decided, and the coordinator will write the marker
  aborting    likewise
  hanging     no coordinator will end it
  unknown     its coordinator may be on another broker

--abort PRODUCER ends a hanging transaction in one partition. read_committed
consumers then skip its records. Stop the broker first.

DIR may also be kafka://HOST:PORT[/TOPIC[/PARTITION]], here and in the subcommands. The
broker then keeps running. STATUS is unknown if the user may not see all transactional ids.`,
		Example:           "  logtool transactions /var/lib/kafka/data\n  logtool transactions orders-0 --abort 4711 --yes",
		GroupID:           app.GroupInspect,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not read or write, or not confirmed, 2 usage, 3 a log is\n" +
			"damaged, 4 the producer has no open transaction, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch abort := cmd.Flags().Changed("abort"); {
			case opts.Yes && !abort:
				return app.UsageErrorf("--yes requires --abort")
			case abort && opts.abort < 0:
				return app.UsageErrorf("--abort %d: want a producer id, 0 or above", opts.abort)
			case abort && kafka.IsURL(args[0]):
				return opts.endOnBroker(cmd.Context(), args[0])
			case abort:
				if _, ok, err := logdir.Find(a, args[0]); err == nil && ok {
					return app.UsageErrorf("--abort needs the directory of one partition, but %s is a log directory", args[0])
				}
				return opts.end(cmd.Context(), args[0])
			}
			return opts.list(cmd.Context(), args[0])
		},
	}
	addLimit(cmd, &opts.limit, "transactions")
	cmd.Flags().Int64Var(&opts.abort, "abort", -1, "abort the open transaction of this producer id")
	opts.AddConfirmFlags(cmd, "confirm the abort")
	opts.AddReplicasFlag(cmd)
	for _, sub := range []*cobra.Command{newTransactionsListCommand(a), newTransactionsDescribeCommand(a), newFindHangingCommand(a), newTransactionsAbortCommand(a)} {
		cmd.AddCommand(preflight.ReachesBrokers(sub))
	}
	return preflight.ReachesBrokers(cmd)
}

func newFindHangingCommand(a *app.App) *cobra.Command {
	opts := transactionsOptions{app: a, hanging: true}
	cmd := &cobra.Command{
		Use:   "find-hanging DIR",
		Short: "list open transactions that no coordinator will end",
		Long: `List the open transactions that __transaction_state does not account for, each with the
command that aborts it. A broker may be running. In a cluster, the coordinator of a
transaction with the status "unknown" may be another broker: ask it before you abort.`,
		Example:           "  logtool transactions find-hanging /var/lib/kafka/data",
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log is damaged."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.list(cmd.Context(), args[0]) },
	}
	addLimit(cmd, &opts.limit, "transactions")
	return cmd
}

func (o *transactionsOptions) list(ctx context.Context, dir string) error {
	if o.limit < 0 {
		return app.UsageErrorf("--limit %d: want 0 or more", o.limit)
	}
	open, several, err := o.find(ctx, dir)
	if open == nil && err != nil {
		return err
	}
	if o.hanging {
		open = slices.DeleteFunc(open, func(t Transaction) bool { return t.Status != txn.Hanging && t.Status != txn.Unknown })
	}
	if o.limit > 0 {
		open = open[:min(o.limit, len(open))]
	}
	if perr := o.print(several, open); perr != nil {
		return perr
	}
	for _, t := range open {
		if t.Status == txn.Hanging {
			o.app.Warnf("%s hangs at offset %d; try: logtool transactions %s --abort %d --yes", t.Log.Name(), t.FirstOffset, typed.ShellWord(t.Log.Path), t.ProducerID)
		}
	}
	return err
}

// Transaction is a transaction that is open in a log.
type Transaction struct {
	Log logdir.Target
	seglog.Transaction
	ID     string
	Status txn.Status
}

func (o *transactionsOptions) find(ctx context.Context, path string) (open []Transaction, several bool, err error) {
	s, err := selection.SelectWhole(o.app, []string{path}, nil)
	if err != nil {
		return nil, false, err
	}
	if kafka.IsURL(path) {
		open, err = openOnBroker(ctx, s)
	} else {
		open, err = OpenTransactions(ctx, s)
	}
	return open, !s.Single, err
}

// OpenTransactions returns the open transactions of all selected logs.
func OpenTransactions(ctx context.Context, s *selection.Selection) (open []Transaction, err error) {
	homes := map[*logdir.Dir][]txn.TopicPartition{}
	err = s.Each(ctx, func(t logdir.Target, log *seglog.Log) error {
		warnOfLostSnapshots(s.App, t, log)
		all, err := log.Transactions()
		for _, one := range all {
			open = append(open, Transaction{Log: t, Transaction: one, Status: txn.Unknown})
		}
		if len(all) > 0 && t.Home != nil {
			homes[t.Home] = append(homes[t.Home], txn.TopicPartition{Topic: t.Topic, Partition: t.Partition})
		}
		return err
	})
	for home, partitions := range homes {
		if err := classifyTransactions(ctx, home, s.Dirs, partitions, open); err != nil {
			s.App.Warnf("cannot determine which transactions hang: %v", err)
		}
	}
	return open, cmp.Or(err, s.Unread())
}

// classifyTransactions sets ID and Status of the transactions in open that belong to d.
func classifyTransactions(ctx context.Context, d *logdir.Dir, named []*logdir.Dir, partitions []txn.TopicPartition, open []Transaction) error {
	if err := d.Open(); err != nil {
		return err
	}
	var others []*seglog.Dir
	for _, other := range named {
		if other != d && other.Open() == nil {
			others = append(others, other.Logs)
		}
	}
	known, err := txn.FindOpenAmong(ctx, d.Logs, others, partitions...)
	for i, t := range open {
		j := slices.IndexFunc(known, func(k txn.OpenTransaction) bool {
			return k.Topic == t.Log.Topic && k.Partition == t.Log.Partition && k.FirstOffset == t.FirstOffset
		})
		switch {
		case t.Log.Home != d:
		case j >= 0:
			open[i].ID, open[i].Status = known[j].ID, known[j].Status
		case err == nil: // a live writer has just ended it
			open[i].Status = txn.Running
		}
	}
	return err
}

func (o *transactionsOptions) print(several bool, open []Transaction) error {
	out := o.app.Out
	columns := []app.Column{app.Right("PRODUCER"), app.Right("EPOCH"), app.Right("FIRST OFFSET"), app.Left("STARTED"), app.Left("LAST WRITE"), app.Right("AGE")}
	withStatus := o.hanging || slices.ContainsFunc(open, func(t Transaction) bool { return t.Status != txn.Unknown })
	if withStatus {
		columns = append(columns, app.Left("STATUS"), app.Left("TRANSACTIONAL ID"))
	}
	table := out.Table(selection.WithPartition(several, columns)...)
	now := o.app.Now().UnixMilli()
	for _, t := range open {
		since := t.LastWrite
		if t.Started != record.NoTimestamp {
			since = t.Started
		}
		var err error
		if out.JSON() {
			obj := out.Object("transaction")
			if several {
				obj.String("partition", t.Log.Name())
			}
			obj.Int("producer_id", t.ProducerID).Int("epoch", int64(t.ProducerEpoch)).
				Int("first_offset", t.FirstOffset).Time("started", t.Started).Time("last_write", t.LastWrite)
			if since == record.NoTimestamp {
				obj.Null("age_ms")
			} else {
				obj.Int("age_ms", now-since)
			}
			if obj.String("status", string(t.Status)); t.ID == "" {
				obj.Null("transactional_id")
			} else {
				obj.String("transactional_id", t.ID)
			}
			err = out.Emit(obj)
		} else {
			cells := []any{t.ProducerID, t.ProducerEpoch, t.FirstOffset, app.TimeTextSeconds(t.Started), app.TimeTextSeconds(t.LastWrite), app.AgeText(now, since)}
			if withStatus {
				cells = append(cells, string(t.Status), app.Escaped(cmp.Or(t.ID, "-")))
			}
			err = table.Row(selection.InPartition(several, t.Log.Name(), cells)...)
		}
		if err != nil {
			return err
		}
	}
	if out.JSON() {
		return nil
	}
	return table.Flush()
}

func (o *transactionsOptions) end(ctx context.Context, dir string) error {
	dir, err := selection.OnePath(o.app, dir)
	if err == nil {
		err = o.Allow([]logdir.Target{logdir.TargetAt(o.app, dir)}, o.CheckReplicas, o.CheckEnd)
	}
	if err != nil {
		return err
	}
	if err := o.confirm(ctx, dir); err != nil || o.DryRun {
		return err
	}
	log, err := o.app.OpenToWrite(dir, logdir.TargetAt(o.app, dir).WriteOptions())
	if err != nil {
		return err
	}
	at, err := log.AbortTransaction(o.abort, nil)
	if cerr := log.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	out := o.app.Out
	if out.JSON() {
		return out.Emit(out.Object("aborted").Int("producer_id", o.abort).Int("marker_offset", at.LastOffset))
	}
	return out.Linef("aborted the transaction of producer %d: the marker is at offset %d", o.abort, at.LastOffset)
}

// confirm reviews an abort, and requires --yes unless this is a dry run.
func (o *transactionsOptions) confirm(ctx context.Context, dir string) error {
	if err := o.review(ctx, dir); err != nil || o.DryRun || o.Yes {
		return err
	}
	return app.UsageErrorf("--abort permanently hides the transaction's records from read_committed consumers: pass --yes to confirm")
}

// review refuses to abort a committed transaction, and warns if it is still running. In a dry run it
// also prints the transaction.
func (o *transactionsOptions) review(ctx context.Context, dir string) error {
	open, _, err := o.find(ctx, dir)
	open = slices.DeleteFunc(open, func(t Transaction) bool { return t.ProducerID != o.abort })
	switch {
	case len(open) == 0 && (o.DryRun || kafka.IsURL(dir)):
		return cmp.Or(err, fmt.Errorf("producer %d: %w", o.abort, seglog.ErrNoTransaction))
	case len(open) == 0:
		return nil // AbortTransaction reports the error
	}
	switch t := open[0]; t.Status {
	case txn.Committing:
		if t.Log.Broker != nil {
			return o.Refuse(o.app, fmt.Sprintf("%q has committed, and only its marker is missing", t.ID), "wait until the broker has written it")
		}
		return o.Refuse(o.app, fmt.Sprintf("%q has committed, and only its marker is missing", t.ID), "start the broker, which writes it")
	case txn.Running:
		var whole string
		if t.Log.Broker != nil {
			whole = t.Log.Broker.Client.URL
		} else {
			whole = t.Log.Home.Path
		}
		o.app.Warnf("%q is not hanging, and can still commit in its other partitions; to abort it in all of them: logtool transactions abort %s %s --yes",
			t.ID, typed.ShellWord(whole), typed.ShellWord(t.ID))
	}
	if o.DryRun {
		o.app.Notef("would abort this transaction (dry run):")
		return o.print(false, open)
	}
	return nil
}

// warnOfLostSnapshots warns of a log without producer snapshots. After a clean shutdown, Kafka and
// seglog assume that such a log has no producers, and do not scan it.
func warnOfLostSnapshots(a *app.App, t logdir.Target, log *seglog.Log) {
	if at := log.Offsets(); t.Home == nil || at.Start == at.End || !t.Home.Has(layout.CleanShutdownName) || t.Home.Has(filepath.Join(t.Name(), layout.SeglogStateName)) {
		return
	}
	if snapshots, err := producerstate.List(a.FS, t.Path); err == nil && (len(snapshots) == 0 || snapshots[0] > log.Offsets().End) {
		a.WarnOnce("%s has no producer snapshot, so neither logtool nor the broker sees its open transactions; to make both scan the log: rm %s",
			t.Name(), typed.ShellWord(filepath.Join(t.Home.Path, layout.CleanShutdownName)))
	}
}
