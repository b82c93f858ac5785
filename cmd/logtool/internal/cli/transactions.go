package cli

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

type transactionsOptions struct {
	app     *App
	limit   int
	abort   int64
	hanging bool // list only these
	guard
}

func newTransactionsCommand(app *App) *cobra.Command {
	opts := transactionsOptions{app: app}
	cmd := &cobra.Command{
		Use:   "transactions DIR",
		Short: "list, describe and abort transactions, find hanging ones",
		Long: `List the transactions of a log that have not ended, the oldest first, or of all logs of
a log directory. Readers of committed records wait for the oldest: they get nothing at
or beyond its first offset.

Where the directory has __transaction_state, STATUS says what will happen:

  running     its producer or its timeout will end it
  committing  it is decided, and the coordinator will write the marker
  aborting    likewise
  hanging     nobody will end it
  unknown     its coordinator may be on another broker

--abort PRODUCER ends a hanging transaction in one partition. Readers of committed
records then skip its records. Stop the broker first.`,
		Example:           "  logtool transactions /var/lib/kafka/data\n  logtool transactions orders-0 --abort 4711 --yes",
		GroupID:           groupInspect,
		Args:              oneArg("DIR"),
		ValidArgsFunction: completeDirs,
		Annotations: exitStatus("0 done, 1 could not read or write, or not confirmed, 2 usage, 3 a log cannot be read for\n" +
			"damage, 4 the producer has no open transaction, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch abort := cmd.Flags().Changed("abort"); {
			case opts.yes && !abort:
				return UsageErrorf("--yes confirms --abort")
			case abort && opts.abort < 0:
				return UsageErrorf("--abort %d: want a producer id, 0 or above", opts.abort)
			case abort:
				if _, ok, err := findLogDir(app, args[0]); err == nil && ok {
					return UsageErrorf("--abort wants the directory of one partition, and %s holds many", args[0])
				}
				return opts.end(cmd.Context(), args[0])
			}
			return opts.list(cmd.Context(), args[0])
		},
	}
	addLimit(cmd, &opts.limit, "transactions")
	cmd.Flags().Int64Var(&opts.abort, "abort", -1, "abort the open transaction of this producer id")
	opts.addConfirmFlags(cmd, "really abort")
	opts.addReplicasFlag(cmd)
	cmd.AddCommand(newTransactionsListCommand(app), newTransactionsDescribeCommand(app), newFindHangingCommand(app), newTransactionsAbortCommand(app))
	return cmd
}

func newFindHangingCommand(app *App) *cobra.Command {
	opts := transactionsOptions{app: app, hanging: true}
	cmd := &cobra.Command{
		Use:   "find-hanging DIR",
		Short: "open transactions that nobody will end",
		Long: `List the open transactions that __transaction_state does not account for, each with the
command that aborts it. A broker may be running. In a cluster, the coordinator of a
transaction with the status "unknown" may be another broker: ask it before you abort.`,
		Example:           "  logtool transactions find-hanging /var/lib/kafka/data",
		Args:              oneArg("DIR"),
		ValidArgsFunction: completeDirs,
		Annotations:       exitStatus("0 done, 1 could not read, 2 usage, 3 a log cannot be read for damage."),
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.list(cmd.Context(), args[0]) },
	}
	addLimit(cmd, &opts.limit, "transactions")
	return cmd
}

func (o *transactionsOptions) list(ctx context.Context, dir string) error {
	if o.limit < 0 {
		return UsageErrorf("--limit %d: want 0 or more", o.limit)
	}
	open, roof, err := o.find(ctx, dir)
	if open == nil && err != nil {
		return err
	}
	if o.hanging {
		open = slices.DeleteFunc(open, func(t transactionOf) bool { return t.status != txn.Hanging && t.status != txn.Unknown })
	}
	if o.limit > 0 {
		open = open[:min(o.limit, len(open))]
	}
	if perr := o.print(roof, open); perr != nil {
		return perr
	}
	for _, t := range open {
		if t.status == txn.Hanging {
			o.app.Warnf("%s hangs at offset %d; try: logtool transactions %s --abort %d --yes", t.log.name(), t.FirstOffset, typed.ShellWord(t.log.path), t.ProducerID)
		}
	}
	return err
}

// transactionOf is a transaction that is open in a log.
type transactionOf struct {
	log target
	seglog.Transaction
	id     string
	status txn.Status
}

func (o *transactionsOptions) find(ctx context.Context, path string) (open []transactionOf, roof bool, err error) {
	s, err := o.app.selectWhole([]string{path}, nil)
	if err != nil {
		return nil, false, err
	}
	open, err = s.openTransactions(ctx)
	return open, !s.single, err
}

func (s *selection) openTransactions(ctx context.Context) (open []transactionOf, err error) {
	homes := map[*logDir][]txn.TopicPartition{}
	err = s.each(ctx, func(t target, log *seglog.Log) error {
		s.app.warnOfLostSnapshots(t, log)
		all, err := log.Transactions()
		for _, one := range all {
			open = append(open, transactionOf{log: t, Transaction: one, status: txn.Unknown})
		}
		if len(all) > 0 && t.home != nil {
			homes[t.home] = append(homes[t.home], txn.TopicPartition{Topic: t.Topic, Partition: t.Partition})
		}
		return err
	})
	for home, partitions := range homes {
		if err := home.classifyTransactions(ctx, s.dirs, partitions, open); err != nil {
			s.app.Warnf("cannot tell which transactions hang: %v", err)
		}
	}
	return open, cmp.Or(err, s.unread())
}

// classifyTransactions fills in the id and status of those that are in this directory.
func (d *logDir) classifyTransactions(ctx context.Context, named []*logDir, partitions []txn.TopicPartition, open []transactionOf) error {
	if err := d.open(); err != nil {
		return err
	}
	var others []*seglog.Dir
	for _, other := range named {
		if other != d && other.open() == nil {
			others = append(others, other.logs)
		}
	}
	known, err := txn.FindOpenAmong(ctx, d.logs, others, partitions...)
	for i, t := range open {
		j := slices.IndexFunc(known, func(k txn.OpenTransaction) bool {
			return k.Topic == t.log.Topic && k.Partition == t.log.Partition && k.FirstOffset == t.FirstOffset
		})
		switch {
		case t.log.home != d:
		case j >= 0:
			open[i].id, open[i].status = known[j].ID, known[j].Status
		case err == nil: // a live writer has just ended it
			open[i].status = txn.Running
		}
	}
	return err
}

func (o *transactionsOptions) print(roof bool, open []transactionOf) error {
	out := o.app.Out
	columns := []Column{Right("PRODUCER"), Right("EPOCH"), Right("FIRST OFFSET"), Left("STARTED"), Left("LAST WRITE"), Right("AGE")}
	withStatus := o.hanging || slices.ContainsFunc(open, func(t transactionOf) bool { return t.status != txn.Unknown })
	if withStatus {
		columns = append(columns, Left("STATUS"), Left("TRANSACTIONAL ID"))
	}
	table := out.Table(withPartition(roof, columns)...)
	now := o.app.Now().UnixMilli()
	for _, t := range open {
		since := t.LastWrite
		if t.Started != record.NoTimestamp {
			since = t.Started
		}
		var err error
		if out.JSON() {
			obj := out.Object("transaction")
			if roof {
				obj.String("partition", t.log.name())
			}
			obj.Int("producer_id", t.ProducerID).Int("epoch", int64(t.ProducerEpoch)).
				Int("first_offset", t.FirstOffset).Time("started", t.Started).Time("last_write", t.LastWrite)
			if since == record.NoTimestamp {
				obj.Null("age_ms")
			} else {
				obj.Int("age_ms", now-since)
			}
			if obj.String("status", string(t.status)); t.id == "" {
				obj.Null("transactional_id")
			} else {
				obj.String("transactional_id", t.id)
			}
			err = out.Emit(obj)
		} else {
			cells := []any{t.ProducerID, t.ProducerEpoch, t.FirstOffset, timeTextSeconds(t.Started), timeTextSeconds(t.LastWrite), ageText(now, since)}
			if withStatus {
				cells = append(cells, string(t.status), escaped(cmp.Or(t.id, "-")))
			}
			err = table.Row(inPartition(roof, t.log.name(), cells)...)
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

// ageText is how long ago a time was.
func ageText(now, then int64) string {
	if then == record.NoTimestamp {
		return "-"
	}
	d := time.Duration(now-then) * time.Millisecond
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= time.Minute:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
	return d.Round(time.Second).String()
}

func (o *transactionsOptions) end(ctx context.Context, dir string) error {
	dir, err := o.app.onePath(dir)
	if err == nil {
		err = o.allow([]target{o.app.targetAt(dir)}, o.checkReplicas, o.checkEnd)
	}
	if err != nil {
		return err
	}
	if err := o.review(ctx, dir); err != nil || o.dryRun {
		return err
	}
	if !o.yes {
		return UsageErrorf("--abort hides the records of a transaction for ever from readers of committed records: say --yes")
	}
	log, err := o.app.OpenToWrite(dir, seglog.Options{RefuseCut: true})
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

// review keeps --abort from tearing a transaction, and is all of a dry run.
func (o *transactionsOptions) review(ctx context.Context, dir string) error {
	open, _, err := o.find(ctx, dir)
	open = slices.DeleteFunc(open, func(t transactionOf) bool { return t.ProducerID != o.abort })
	switch {
	case len(open) == 0 && o.dryRun:
		return cmp.Or(err, fmt.Errorf("producer %d: %w", o.abort, seglog.ErrNoTransaction))
	case len(open) == 0:
		return nil // the abort names the cause
	}
	switch t := open[0]; t.status {
	case txn.Committing:
		return o.refuse(o.app, fmt.Sprintf("%q has committed, and only its marker is missing", t.id), "start the broker, which writes it")
	case txn.Running:
		o.app.Warnf("%q does not hang, and can still commit in its other partitions; to abort all of it: logtool transactions abort %s %s --yes",
			t.id, typed.ShellWord(t.log.home.path), typed.ShellWord(t.id))
	}
	if o.dryRun {
		o.app.sayf("would abort this transaction (dry run):")
		return o.print(false, open)
	}
	return nil
}

// warnOfLostSnapshots: after a clean stop, Kafka and seglog take a log without producer
// snapshots to have no producers, and do not search it.
func (app *App) warnOfLostSnapshots(t target, log *seglog.Log) {
	if at := log.Offsets(); t.home == nil || at.Start == at.End || !t.home.has(layout.CleanShutdownName) || t.home.has(filepath.Join(t.name(), layout.SeglogStateName)) {
		return
	}
	if snapshots, err := producerstate.List(app.FS, t.path); err == nil && (len(snapshots) == 0 || snapshots[0] > log.Offsets().End) {
		app.warnOnce("%s has no producer snapshot, so neither logtool nor the broker sees its open transactions; to have both search for them: rm %s",
			t.name(), typed.ShellWord(filepath.Join(t.home.path, layout.CleanShutdownName)))
	}
}
