package txn

import (
	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
)

func newProducersCommand(a *app.App) *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:   "producers DIR",
		Short: "list idempotent and transactional producers",
		Long: `List the idempotent and transactional producers in the producer state of a log, or of all
logs of a log directory. The log uses this state to detect duplicate batches. A producer
expires after a day without writes. Nothing is written, so a writer may be running.

LAST SEQUENCE and LAST OFFSET belong to the producer's last record, and are empty after an
epoch bump. OPEN SINCE is the first offset of its open transaction.`,
		Example:           "  logtool producers orders-0\n  logtool producers orders-0 -o json",
		GroupID:           app.GroupInspect,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 a log is damaged."),
		RunE:              func(_ *cobra.Command, args []string) error { return listProducers(a, args[0], limit) },
	}
	addLimit(cmd, &limit, "producers")
	return cmd
}

// addLimit adds -n/--limit, where 0 means no limit.
func addLimit(cmd *cobra.Command, limit *int, what string) {
	cmd.Flags().IntVarP(limit, "limit", "n", 0, "maximum number of "+what+" (default: all)")
	app.AllowShortCount(cmd, "limit")
}

func listProducers(a *app.App, dir string, limit int) error {
	if limit < 0 {
		return app.UsageErrorf("--limit %d: want 0 or more", limit)
	}
	var producers []producerOf
	several, err := selection.EachLog(a, dir, func(partition string, log *seglog.Log) error {
		all, err := log.Producers()
		for _, p := range all {
			producers = append(producers, producerOf{partition, p})
		}
		return err
	})
	if producers == nil && err != nil {
		return err
	}
	if limit > 0 {
		producers = producers[:min(limit, len(producers))]
	}
	if perr := printProducers(a, several, producers); perr != nil {
		return perr
	}
	return err
}

// producerOf is a producer with the name of its partition, which is "" if only one log is listed.
type producerOf struct {
	partition string
	seglog.ProducerInfo
}

func printProducers(a *app.App, several bool, producers []producerOf) error {
	out := a.Out
	columns := []app.Column{app.Right("PRODUCER"), app.Right("EPOCH"), app.Right("LAST SEQUENCE"), app.Right("LAST OFFSET"), app.Left("LAST TIME"),
		app.Right("COORDINATOR EPOCH"), app.Right("OPEN SINCE")}
	table := out.Table(selection.WithPartition(several, columns)...)
	for _, p := range producers {
		var err error
		if out.JSON() {
			obj := out.Object("producer")
			if several {
				obj.String("partition", p.partition)
			}
			obj.Int("producer_id", p.ID).Int("epoch", int64(p.Epoch))
			app.OptionalInt(obj, "last_sequence", int64(p.LastSequence))
			app.OptionalInt(obj, "last_offset", p.LastOffset)
			obj.Time("last_time", p.LastTimestamp)
			app.OptionalInt(obj, "coordinator_epoch", int64(p.CoordinatorEpoch))
			app.OptionalInt(obj, "transaction_start", p.TransactionStart)
			err = out.Emit(obj)
		} else {
			cells := []any{p.ID, p.Epoch, app.OrDash(int64(p.LastSequence)), app.OrDash(p.LastOffset), app.TimeTextSeconds(p.LastTimestamp),
				app.OrDash(int64(p.CoordinatorEpoch)), app.OrDash(p.TransactionStart)}
			err = table.Row(selection.InPartition(several, p.partition, cells)...)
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
