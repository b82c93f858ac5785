package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
)

func newProducersCommand(app *App) *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:   "producers DIR",
		Short: "who has written with a producer id",
		Long: `List the idempotent and transactional producers that a log remembers, or all logs of a
log directory: a batch they send again is known by its sequence numbers. Producers that
have been silent for a day are forgotten. Nothing is written, and a writer may be at work.

LAST SEQUENCE and LAST OFFSET are those of the last record; there is none after a new
epoch has begun. OPEN SINCE is the offset at which a transaction begins that is open.`,
		Example:           "  logtool producers orders-0\n  logtool producers orders-0 -o json",
		GroupID:           groupInspect,
		Args:              oneArg("DIR"),
		ValidArgsFunction: completeDirs,
		Annotations:       exitStatus("0 done, 1 could not read, 2 usage, 3 a log cannot be read for damage."),
		RunE:              func(_ *cobra.Command, args []string) error { return listProducers(app, args[0], limit) },
	}
	addLimit(cmd, &limit, "producers")
	return cmd
}

// addLimit adds the flag that every command has which lists.
func addLimit(cmd *cobra.Command, limit *int, what string) {
	cmd.Flags().IntVarP(limit, "limit", "n", 0, "at most so many "+what+" (default: all)")
}

func listProducers(app *App, dir string, limit int) error {
	if limit < 0 {
		return UsageErrorf("--limit %d: want 0 or more", limit)
	}
	var producers []producerOf
	roof, err := eachLog(app, dir, func(partition string, log *seglog.Log) error {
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
	if perr := printProducers(app, roof, producers); perr != nil {
		return perr
	}
	return err
}

// producerOf is a producer of one partition of a log directory, or of a log by itself,
// which has no name here.
type producerOf struct {
	partition string
	seglog.ProducerInfo
}

func printProducers(app *App, roof bool, producers []producerOf) error {
	out := app.Out
	columns := []Column{Right("PRODUCER"), Right("EPOCH"), Right("LAST SEQUENCE"), Right("LAST OFFSET"), Left("LAST TIME"),
		Right("COORDINATOR EPOCH"), Right("OPEN SINCE")}
	table := out.Table(withPartition(roof, columns)...)
	for _, p := range producers {
		var err error
		if out.JSON() {
			obj := out.Object("producer")
			if roof {
				obj.String("partition", p.partition)
			}
			obj.Int("producer_id", p.ID).Int("epoch", int64(p.Epoch))
			optionalInt(obj, "last_sequence", int64(p.LastSequence))
			optionalInt(obj, "last_offset", p.LastOffset)
			obj.Time("last_time", p.LastTimestamp)
			optionalInt(obj, "coordinator_epoch", int64(p.CoordinatorEpoch))
			optionalInt(obj, "transaction_start", p.TransactionStart)
			err = out.Emit(obj)
		} else {
			cells := []any{p.ID, p.Epoch, orDash(int64(p.LastSequence)), orDash(p.LastOffset), timeTextSeconds(p.LastTimestamp),
				orDash(int64(p.CoordinatorEpoch)), orDash(p.TransactionStart)}
			err = table.Row(inPartition(roof, p.partition, cells)...)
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

// optionalInt adds a number of which -1 means that there is none.
func optionalInt(obj *Object, name string, n int64) {
	if n < 0 {
		obj.Null(name)
	} else {
		obj.Int(name, n)
	}
}

func orDash(n int64) string {
	if n < 0 {
		return "-"
	}
	return fmt.Sprint(n)
}
