package offsets

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/kafkadump"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

type offsetsDumpOptions struct {
	app    *app.App
	format *app.EnumFlag
	groups bool
	limit  int64
}

func newOffsetsDumpCommand(a *app.App) *cobra.Command {
	opts := offsetsDumpOptions{app: a, format: app.NewEnum("text", "text", "old", "json")}
	cmd := &cobra.Command{
		Use:   "dump DIR",
		Short: "print the raw records of __consumer_offsets",
		Long: `Print the records of __consumer_offsets exactly as Kafka's console consumer does with its
OffsetsMessageFormatter. DIR is a log directory or one partition of __consumer_offsets.
The output includes records of aborted and open transactions, and records that compaction
has not removed yet. On a terminal, control characters are escaped.

--format text matches Kafka 2.1 to 3.8, old matches earlier versions, and json matches
Kafka 4, which prints objects without a separator. --groups prints group metadata instead,
as GroupMetadataMessageFormatter does. -o json prints all record types, including those
that Kafka's formatters skip.`,
		Example:           "  logtool offsets dump /var/lib/kafka | grep ^.billing\n  logtool offsets dump /var/lib/kafka/__consumer_offsets-9 -o json",
		Args:              args("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 damage found, or a record that cannot be\ndecoded."),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("format") && (a.Out.JSON() || opts.groups && opts.format.Value != "json") {
				return app.UsageErrorf("--format cannot be combined with -o json, and --groups supports only --format json")
			}
			return opts.run(cmd.Context(), args[0])
		},
	}
	app.AddEnumFlag(cmd, cmd.Flags(), opts.format, "format", "", "which of Kafka's formats to print")
	cmd.Flags().BoolVar(&opts.groups, "groups", false, "print group metadata instead of offsets, as Kafka 4 does")
	app.AddLimitFlag(cmd, &opts.limit, "records")
	return cmd
}

func (o *offsetsDumpOptions) run(ctx context.Context, path string) error {
	dirs, err := o.dirs(ctx, path)
	if err != nil {
		return err
	}
	d := offsetsDumper{offsetsDumpOptions: o}
	for _, dir := range dirs {
		if err := d.partition(ctx, dir); err != nil {
			return err
		}
	}
	if d.bad > 0 {
		return app.Hint(app.Damagef("%s: %s", path, app.Plural(d.bad, "record or range could not be read", "records or ranges could not be read")), "logtool verify "+typed.ShellWord(path))
	}
	return nil
}

// dumpedDir is the directory of a partition.
type dumpedDir struct {
	path      string
	partition int32
}

func (o *offsetsDumpOptions) dirs(ctx context.Context, path string) (dirs []dumpedDir, err error) {
	d, isDir, err := logdir.Find(o.app, path)
	if err != nil {
		return nil, err
	}
	if !isDir {
		abs, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		name, err := layout.ParseDir(filepath.Base(abs))
		if err != nil {
			name.Partition = -1 // a copy may have any name
		}
		return []dumpedDir{{path, name.Partition}}, nil
	}
	for _, p := range d.Partitions {
		if p.Topic == offsetslog.Topic {
			dirs = append(dirs, dumpedDir{d.PartitionPath(p), p.Partition})
		}
	}
	if dirs == nil {
		return nil, fmt.Errorf("%s has no partition of %s", path, offsetslog.Topic)
	}
	flags := offsetsFlags{app: o.app}
	place, err := flags.place(path)
	if err == nil {
		err = flags.inferCount(ctx, path, &place)
	}
	if err != nil {
		return nil, err
	}
	(&Dir{app: o.app, path: path, offsetsPlace: place}).warnOfMissing()
	return dirs, nil
}

type offsetsDumper struct {
	*offsetsDumpOptions
	dir dumpedDir
	it  record.Iterator
	buf []byte
	n   int64 // printed
	bad int64
}

func (d *offsetsDumper) partition(ctx context.Context, dir dumpedDir) error {
	log, err := d.app.OpenLog(dir.path)
	if err != nil {
		return err
	}
	defer log.Close()
	d.dir = dir
	opts := &seglog.IterOptions{Isolation: seglog.ReadLogEnd, SkipDamaged: true}
	for b, err := range log.Batches(ctx, seglog.FromStart, opts) {
		switch {
		case errors.Is(err, seglog.ErrCorrupt):
			d.complain(err)
		case err != nil:
			return err
		case b.IsControl():
		default:
			if err := d.batch(b); err != nil {
				return err
			}
		}
		if d.n >= d.limit {
			break
		}
	}
	return app.Interrupted(ctx)
}

func (d *offsetsDumper) complain(err error) {
	d.bad++
	d.app.Notef("%s: %v", d.dir.path, err)
}

func (d *offsetsDumper) batch(b record.Batch) error {
	for r, err := range b.Records(&d.it) {
		if err != nil {
			d.complain(fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err))
			continue
		}
		if d.n >= d.limit {
			return nil
		}
		if d.app.Out.JSON() {
			err = d.object(b, r)
		} else {
			err = d.text(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *offsetsDumper) text(r *record.Record) (err error) {
	d.buf = d.buf[:0]
	if d.groups {
		d.buf, err = kafkadump.AppendGroup(d.buf, r.Key, r.Value)
	} else {
		form := map[string]kafkadump.OffsetsForm{"text": kafkadump.OffsetsText, "old": kafkadump.OffsetsOld, "json": kafkadump.OffsetsJSON}[d.format.Value]
		d.buf, err = kafkadump.AppendOffset(d.buf, form, r.Key, r.Value)
	}
	if err != nil {
		d.complain(fmt.Errorf("offset %d: %w", r.Offset, err))
		return nil
	}
	if len(d.buf) > 0 {
		d.n++
	}
	if d.app.StdoutTerminal {
		d.buf = []byte(app.VisibleLines(string(d.buf)))
	}
	d.app.Out.Write(d.buf)
	return d.app.Out.LineDone()
}

// object prints a record of any type as JSON, decoded as far as possible.
func (d *offsetsDumper) object(b record.Batch, r *record.Record) error {
	k, err := offsetslog.ParseKey(r.Key)
	kind := k.Type
	if d.groups && kind != offsetslog.GroupKey {
		return nil
	}
	d.n++
	obj := d.app.Out.Object("offsets_record").Int("log_partition", int64(d.dir.partition)).Int("log_offset", r.Offset).Time("time", r.Timestamp)
	app.OptionalInt(obj, "producer_id", b.ProducerID())
	if err == nil && kind.Known() {
		decoding.AddOffsetsKey(obj, k)
		obj.Bool("tombstone", r.Value == nil)
		if r.Value != nil {
			err = decoding.AddOffsetsValue(obj, k, r.Value)
		}
	} else {
		if len(r.Key) >= 2 {
			obj.Int("key_type", int64(kind))
		}
		obj.Base64("key", r.Key).Base64("value", r.Value)
	}
	if err != nil {
		obj.Text("error", err.Error())
		d.bad++
	}
	return d.app.Out.Emit(obj)
}
