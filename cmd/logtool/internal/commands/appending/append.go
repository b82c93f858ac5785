package appending

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

func newAppendCommand(a *app.App) *cobra.Command {
	opts := appendOptions{
		app:     a,
		maxLine: defaultMaxLine,
		input:   app.NewEnum("lines", "lines", "verbatim", "json"),
		codec:   app.NewEnum("none", "none", "gzip", "snappy", "lz4", "zstd"),
	}
	cmd := &cobra.Command{
		Use:   "append DIR",
		Short: "append records from stdin",
		Long: `Append records read from standard input.

With --input lines, each line is a value, or with --key-delim a key and a value. A line
without the delimiter has no key. Records get the current time. Every byte except the
newline is stored, including a carriage return. A line is refused if it is what cat prints
in place of a stored value, such as <null>, [hex] ff00 or a record as JSON. --input verbatim
stores those lines too.

With --input json, each line is an object as printed by cat -o json or by kcat -J: keys,
values, headers and times are preserved, and blank lines are skipped. It needs a "value",
which is null for a tombstone. A key or value that is an object, a list or a number is stored
as its JSON text. Without "time", a record gets the current time; "time": null stores none.
Markers and records of aborted or open transactions are refused. JSON may be in UTF-8, or in
UTF-16 with a byte order mark. A bad line ends the command; the records before it are appended.

With --subject, each value is JSON, and is encoded with that subject's newest Avro, Protobuf
or JSON schema, from --registry or from the topic _schemas. --key-subject does so for keys.
With --input json, "decoded" and "decoded_key" then take the place of the stored bytes.

In a log directory the topic's settings apply, as they do on a server. For example, a
compacted topic refuses a batch that has a record without a key.

An incomplete batch that a crash left at the end of the log is truncated first, with a
warning. If valid batches follow the damage, append refuses: see repair, or --set-aside.

DIR may be kafka://HOST:PORT/TOPIC, or one partition: kafka://HOST:PORT/TOPIC/0. A record
with a key goes to the partition that Kafka's Java producer would choose. Other records go
to the partitions in turn, a batch to each. Up to five batches of each partition are in
flight, and a record counts as appended when the broker has acknowledged it with acks=all.
Without --batch, batches grow to at most 256 KiB once the input has to wait for the broker.`,
		Example: `  printf 'k1\tv1\nk2\tv2\n' | logtool append orders-0 --key-delim '\t'` + "\n" +
			"  echo hello | logtool append kafka://localhost:9092/greetings --create\n" +
			"  kcat -C -b localhost:9092 -t orders -e -J | logtool append orders-0 --input json --create\n" +
			"  logtool cat orders-0 -o json | logtool append copy-0 --input json --codec zstd --create",
		GroupID:           app.GroupChange,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write or refused, 2 usage or bad input, 3 the log must be repaired\n" +
			"first, 4 no such topic, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	app.AddEnumFlag(cmd, flags, opts.input, "input", "", "input format")
	flags.StringVar(&opts.keyDelim, "key-delim", "", "`STRING` that separates key and value; \\t is a tab")
	flags.IntVar(&opts.batch, "batch", 100, "at most `N` records in a batch")
	app.AllowShortCount(cmd, "batch")
	app.AddEnumFlag(cmd, flags, opts.codec, "codec", "", "compression codec")
	flags.BoolVar(&opts.create, "create", false, "create the log or the topic if it does not exist")
	flags.BoolVar(&opts.setAside, "set-aside", false, "truncate the log at damage left by a crash; later valid batches are saved in .cut files")
	flags.BoolVar(&opts.sync, "sync", false, "fsync after each batch, not only at the end")
	flags.Var((*app.SizeFlag)(&opts.maxLine), "max-line", "maximum length of an input line")
	opts.subjects.addFlags(cmd)
	opts.AddConfirmFlags(cmd, safety.YesAnyway)
	opts.AddForceFlag(cmd)
	opts.AddReplicasFlag(cmd)
	return cmd
}

type appendOptions struct {
	app          *app.App
	input, codec *app.EnumFlag
	keyDelim     string
	batch        int
	fixedBatch   bool // --batch is given
	create, sync bool
	setAside     bool
	maxLine      int64
	subjects     subjects
	safety.Guard
}

func (o *appendOptions) run(cmd *cobra.Command, dir string) error {
	switch {
	case o.batch < 1:
		return app.UsageErrorf("--batch %d: want 1 or more", o.batch)
	case cmd.Flags().Changed("key-delim") && o.input.Value == "json":
		return app.UsageErrorf("--key-delim cannot be combined with --input json")
	}
	o.fixedBatch = cmd.Flags().Changed("batch")
	delim, err := app.Unescape(o.keyDelim)
	if err != nil {
		return app.UsageErrorf("--key-delim: %v", err)
	}
	codec, err := record.ParseCodec(o.codec.Value)
	if err != nil {
		return err
	}
	a := &appender{max: o.batch, maxBytes: appendMaxBytes, codec: codec, clock: o.app.Now}
	in := &lineParser{delim: delim, verbatim: o.input.Value == "verbatim", now: a.now, warn: o.app.Warnf}
	in.encoders, err = o.subjects.encoders(cmd, o.app, dir, a.wait)
	if err != nil {
		return err
	}
	if kafka.IsURL(dir) {
		sending, cancel := kafka.Lingering(cmd.Context())
		defer cancel()
		err = o.connect(sending, a, dir)
	} else {
		a.lanes = []*lane{{}}
		a.lanes[0].log, err = o.open(a, dir)
	}
	if err != nil {
		return err
	}
	var lines, withKey int
	parse := lineByLine(func(text []byte) (record.Record, error) {
		lines++
		if withKey == 0 && bytes.Contains(text, []byte(delim)) {
			withKey++
		}
		return in.line(text)
	})
	if o.input.Value == "json" {
		parse = in.jsonLines
	}
	stdin := o.app.Stdin
	if o.input.Value == "json" || in.hasJSON() { // the parser checks the JSON; kcat's strings and a part without a schema are bytes
		stdin = newTextReader(stdin)
	}
	err = a.all(cmd.Context(), app.ReadBlocks(cmd.Context(), stdin, o.maxLine), parse)
	if errors.Is(err, app.ErrUsage) && a.lines > 0 && a.failed == nil && !o.DryRun {
		err = afterStoredLines(o.app, err, a.lines)
	}
	if lines > 0 && withKey == 0 {
		o.app.Warnf("no line has the --key-delim %q, so no record has a key", delim)
	}
	for _, l := range a.lanes {
		if l.log != nil {
			err = errors.Join(err, l.log.Close())
		}
	}
	used := slices.DeleteFunc(slices.Clone(a.lanes), func(l *lane) bool { return l.records == 0 })
	if len(used) == 0 {
		used = []*lane{{}}
	}
	for _, l := range used {
		printErr := o.print(l, len(a.lanes) > 1 && l.records > 0)
		err = cmp.Or(err, printErr)
	}
	return err
}

// open opens the log for writing. It creates a missing log only with --create.
func (o *appendOptions) open(a *appender, dir string) (batchSink, error) {
	if !o.create {
		var err error
		if dir, err = o.onePartition(dir); err != nil {
			return nil, err
		}
	}
	if err := o.check(dir); err != nil {
		return nil, err
	}
	opts := logdir.TargetAt(o.app, dir).WriteOptions()
	a.fitBatches(min(opts.MaxMessageBytes, int(cmp.Or(opts.SegmentBytes, math.MaxInt32))))
	// Opening for writing would create a missing log, so check read-only first.
	dry := dryRunSink{needsKeys: opts.CleanupPolicy.Compacts()}
	log, err := o.app.OpenLog(dir)
	switch missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, seglog.ErrNotALog); {
	case err == nil:
		dry.end = log.Offsets().End
		log.Close()
	case missing && !o.create:
		return nil, app.Hint(err, "logtool append "+typed.ShellWord(dir)+" --create, which creates a new log")
	case !missing && (o.DryRun || !errors.Is(err, seglog.ErrCorrupt)):
		return nil, err
	}
	if o.DryRun {
		return &dry, nil
	}
	opts.RefuseCut = !o.setAside
	opts.Sync = seglog.SyncNever // Close syncs
	if o.sync {
		opts.Sync = seglog.SyncAlways
	}
	return o.app.OpenToWrite(dir, opts)
}

// onePartition is selection.OnePath, but does not take the name of a topic for the only partition that is not lost.
func (o *appendOptions) onePartition(arg string) (string, error) {
	path, err := selection.OnePath(o.app, arg)
	if _, absent := o.app.FS.Stat(arg); err != nil || path == arg || absent == nil {
		return path, err
	}
	t := logdir.TargetAt(o.app, path)
	if t.Home != nil && slices.ContainsFunc(t.Home.Missing(), func(p layout.Dir) bool { return p.Topic == t.Topic }) {
		return "", app.UsageErrorf("%s also matches a lost partition: pass one, such as %s", arg, path)
	}
	return path, nil
}

// print reports the records that were appended, even if a later line failed. named adds the partition.
func (o *appendOptions) print(a *lane, named bool) error {
	out, what := o.app.Out, app.Plural(a.records, "record", "records")
	if named {
		what += " to " + a.partition.String()
	}
	if out.JSON() {
		obj := out.Object("appended")
		if named {
			obj.String("topic", a.partition.Topic).Int("partition", int64(a.partition.Number))
		}
		obj.Int("records", a.records)
		if o.DryRun {
			obj.Bool("dry_run", true)
		}
		if a.records == 0 {
			return out.Emit(obj.Null("first_offset").Null("next_offset"))
		}
		return out.Emit(obj.Int("first_offset", a.first).Int("next_offset", a.next))
	}
	if o.DryRun {
		return out.Linef("would append %s at offsets [%d, %d) (dry run)", what, a.first, a.next)
	}
	if a.records == 0 {
		return out.Linef("appended no records")
	}
	return out.Linef("appended %s at offsets [%d, %d)", what, a.first, a.next)
}

// check refuses an append that would harm the enclosing log directory.
func (o *appendOptions) check(dir string) error {
	if d := logdir.At(o.app, dir); d != nil && d.Marked {
		return app.Hint(fmt.Errorf("%s is a log directory", dir), "pass the directory of one partition")
	}
	t := logdir.TargetAt(o.app, dir)
	checks := []func(logdir.Target) error{o.CheckSettings, o.CheckInternal, o.CheckReplicas, o.CheckRecovery}
	if _, err := o.app.FS.Stat(dir); o.create && errors.Is(err, fs.ErrNotExist) {
		checks = append(checks, o.checkNew)
	}
	if !o.setAside {
		checks = append(checks, o.CheckEnd)
	}
	return o.Allow([]logdir.Target{t}, checks...)
}

// checkNew warns or refuses if a broker would not accept the new partition directory, or if it has a lost topic's name.
func (o *appendOptions) checkNew(t logdir.Target) error {
	home := logdir.At(o.app, filepath.Dir(filepath.Clean(t.Path)))
	switch {
	case home == nil:
	case t.Home == nil && slices.ContainsFunc(home.Missing(), func(p layout.Dir) bool { return p.Topic == filepath.Base(t.Path) }):
		return app.Hint(app.Damagef("%s names a topic whose partitions are lost", t.Path), "logtool verify "+typed.ShellWord(home.Path))
	case !brokermeta.HadBroker(o.app.FS, home.Path):
		if home.Marked && t.Home == nil {
			o.app.Warnf("%s is not named TOPIC-NUMBER, so it is not a partition of %s and will not be listed or served", t.Path, home.Path)
		}
	case t.Home == nil:
		return o.Refuse(o.app, "a broker does not start with a directory named "+filepath.Base(t.Path), "a name of the form TOPIC-NUMBER")
	default:
		o.app.Warnf("the broker does not know %s and will rename it to -stray: create the topic through the broker first", t.Name())
	}
	return nil
}

// batchSink is what append writes to: a log, or a dryRunSink.
type batchSink interface {
	AppendBatch([]byte, *seglog.AppendOptions) (seglog.AppendResult, error)
	Close() error
}

// dryRunSink assigns offsets and stores nothing.
type dryRunSink struct {
	end       int64
	needsKeys bool
}

func (r *dryRunSink) AppendBatch(data []byte, _ *seglog.AppendOptions) (seglog.AppendResult, error) {
	b, err := record.Parse(data)
	if err != nil {
		return seglog.AppendResult{}, err
	}
	var records record.Iterator
	if err := records.Reset(b); err != nil {
		return seglog.AppendResult{}, err
	}
	for r.needsKeys && records.Next() {
		if records.Record().Key == nil {
			return seglog.AppendResult{}, errors.New("a record of a compacted log needs a key")
		}
	}
	base := r.end
	r.end += int64(b.Count())
	return seglog.AppendResult{BaseOffset: base, LastOffset: r.end - 1}, nil
}

func (*dryRunSink) Close() error { return nil }
