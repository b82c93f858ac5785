package pack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/operate/control"
	"github.com/seglog/seglog/record"
)

func newPackCommand(a *app.App) *cobra.Command {
	opts := packOptions{app: a, codec: app.NewEnum("topic", "topic", "gzip", "snappy", "lz4", "zstd")}
	cmd := &cobra.Command{
		Use:   "pack PATH...",
		Short: "rewrite small batches as large ones, to save disk space",
		Long: `Merge the small batches of sealed segments into large ones, and compress them with the
topic's codec or with --codec. Every record keeps its offset, time, key and headers.
--dry-run shows the savings, and works while a writer is running.

Batches that an idempotent producer may still retry are not changed, nor are the segments
from the first open transaction on. The active segment is packed only with --active.

In a log directory, select topics with --topic. Kafka's internal topics and partitions
with other replicas are refused. Packing needs free space for a copy of one segment. The
command is safe to interrupt.`,
		Example: "  logtool pack orders-0 --codec zstd --dry-run\n  logtool pack orders-0 --active\n" +
			"  logtool pack /var/lib/kafka/data --topic clicks",
		GroupID:           app.GroupChange,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write or refused, 2 usage, 3 a segment is too damaged to pack, 4 no\n" +
			"such topic, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	app.AddEnumFlag(cmd, flags, opts.codec, "codec", "", "codec of the new batches")
	flags.BoolVar(&opts.active, "active", false, "roll the active segment and pack it too")
	flags.Var((*app.SizeFlag)(&opts.batchBytes), "batch-bytes", "size of a new batch before compression (default 16KiB)")
	flags.Var((*app.SizeFlag)(&opts.rate), "max-rate", "limit on bytes read plus written per second")
	selection.AddTopicFlag(cmd, &opts.topics)
	opts.AddConfirmFlags(cmd, safety.YesAnyway)
	opts.AddForceFlag(cmd)
	opts.AddReplicasFlag(cmd)
	app.CompleteFlag(cmd, "batch-bytes")
	app.CompleteFlag(cmd, "max-rate")
	return cmd
}

type packOptions struct {
	app              *app.App
	codec            *app.EnumFlag
	active           bool
	batchBytes, rate int64
	topics           []string
	safety.Guard
}

func (o *packOptions) run(ctx context.Context, args []string) error {
	s, err := selection.SelectToRewrite(o.app, args, o.topics, "pack")
	if err != nil {
		return err
	}
	if err := o.Allow(s.Logs, o.CheckSettings, o.CheckInternal, o.CheckReplicas, o.CheckRecovery); err != nil {
		return err
	}
	err = s.Visit(ctx, func(t logdir.Target) error { return o.one(ctx, t, s.Label(t)) })
	return cmp.Or(err, s.Failure("could not be packed"))
}

func (o *packOptions) one(ctx context.Context, t logdir.Target, partition string) error {
	if err := o.CheckEnd(t); err != nil {
		return err
	}
	res, err := o.pack(ctx, t)
	if err == nil || len(res.Segments) > 0 {
		o.app.LogHeading(partition)
		if o.app.Out.JSON() {
			err = errors.Join(err, o.emit(res.PackResult, partition))
		} else {
			err = errors.Join(err, o.print(res.PackResult), o.printSkipped(res))
		}
	}
	return err
}

// pack packs one log, through the server if one holds it.
func (o *packOptions) pack(ctx context.Context, t logdir.Target) (res control.Packed, err error) {
	codec, _ := record.ParseCodec(o.codec.Value) // "topic" parses as None, which selects the log's codec
	progress := o.app.Progress("packing " + t.Path)
	defer progress.Clear()
	how := seglog.PackOptions{
		DryRun: o.DryRun, Active: o.active, Compression: codec, BatchBytes: int(min(o.batchBytes, math.MaxInt32)),
		BytesPerSecond: o.rate, Progress: progress.Update,
	}
	if server, err := o.ServerOf(t); err != nil {
		return res, err
	} else if server != nil {
		return server.Pack(ctx, t.Dir, how)
	}
	opts := t.WriteOptions()
	opts.ReadOnly = o.DryRun
	opts.MaxMessageBytes = t.Settings().MaxMessageBytes // if the limit is unknown, joined batches must fit the default
	log, err := logdir.OpenExisting(o.app, t.Path, opts)
	if err != nil {
		return res, err
	}
	res, err = control.Pack(ctx, log, how)
	return res, errors.Join(err, log.Close())
}

func (o *packOptions) emit(r seglog.PackResult, partition string) error {
	for _, s := range r.Segments {
		if err := o.app.Out.Emit(o.app.LogObject("packed_segment", partition).Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
			Int("batches_before", s.Before.Batches).Int("batches_after", s.After.Batches).
			Int("size_before", s.Before.Bytes).Int("size_after", s.After.Bytes)); err != nil {
			return err
		}
	}
	return o.app.Out.Emit(o.app.LogObject("packed", partition).Int("segments", int64(len(r.Segments))).Int("next_offset", r.NextOffset).
		Int("batches_before", r.Before.Batches).Int("batches_after", r.After.Batches).
		Int("size_before", r.Before.Bytes).Int("size_after", r.After.Bytes).Int("size_waiting", r.WaitingBytes).Bool("dry_run", o.DryRun))
}

func (o *packOptions) print(r seglog.PackResult) error {
	out := o.app.Out
	if len(r.Segments) == 0 {
		return out.Linef("nothing to pack")
	}
	table := out.Table(app.Left("SEGMENT"), app.Left("BATCHES"), app.Left("SIZE"))
	for _, s := range r.Segments {
		if err := table.Row(fmt.Sprintf("[%d, %d)", s.BaseOffset, s.NextOffset),
			app.Commas(s.Before.Batches)+" -> "+app.Commas(s.After.Batches), out.Size(s.Before.Bytes)+" -> "+out.Size(s.After.Bytes)); err != nil {
			return err
		}
	}
	format, saved := "rewrote %s, freed %s, %d%% of %s", r.Before.Bytes-r.After.Bytes
	if o.DryRun {
		format = "would rewrite %s, free %s, %d%% of %s (dry run)"
	}
	return errors.Join(table.Flush(),
		out.Linef(format, app.Plural(int64(len(r.Segments)), "segment", "segments"), out.Size(saved), 100*saved/r.Before.Bytes, out.Size(r.Before.Bytes)))
}

// printSkipped prints what was not packed, and why.
func (o *packOptions) printSkipped(r control.Packed) (err error) {
	out, end, stable := o.app.Out, r.End, r.LastStable
	if r.WaitingBytes > 0 {
		err = out.Linef("skipped %s of batches that producers may still retry", out.Size(r.WaitingBytes))
	}
	switch {
	case err != nil || r.NextOffset >= end:
		return err
	case stable < end:
		return out.Linef("skipped offsets from %d on: a transaction is open from offset %d", r.NextOffset, stable)
	}
	return out.Linef("skipped the active segment, from offset %d on; --active packs it too", r.NextOffset)
}
