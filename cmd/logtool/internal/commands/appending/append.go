package appending

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/textfile"
	"github.com/seglog/seglog/record"
)

const (
	// appendMaxBytes closes a batch regardless of its record count. It is just below Kafka's default
	// max.message.bytes.
	appendMaxBytes = 1 << 20
	// appendLinger is how long a batch waits for more input, like a producer's linger.ms.
	appendLinger = 200 * time.Millisecond
	// appendMaxWaiting bounds the memory of the unfinished batches for many partitions.
	appendMaxWaiting = 16 << 20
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
to the partitions in turn, a batch to each. Every batch waits for acks=all, as with --sync.`,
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
	opts.AddConfirmFlags(cmd, logdir.YesAnyway)
	opts.AddForceFlag(cmd)
	opts.AddReplicasFlag(cmd)
	return cmd
}

type appendOptions struct {
	app          *app.App
	input, codec *app.EnumFlag
	keyDelim     string
	batch        int
	create, sync bool
	setAside     bool
	maxLine      int64
	subjects     subjects
	logdir.Guard
}

func (o *appendOptions) run(cmd *cobra.Command, dir string) error {
	switch {
	case o.batch < 1:
		return app.UsageErrorf("--batch %d: want 1 or more", o.batch)
	case cmd.Flags().Changed("key-delim") && o.input.Value == "json":
		return app.UsageErrorf("--key-delim cannot be combined with --input json")
	}
	delim, err := app.Unescape(o.keyDelim)
	if err != nil {
		return app.UsageErrorf("--key-delim: %v", err)
	}
	codec, err := record.ParseCodec(o.codec.Value)
	if err != nil {
		return err
	}
	in := &lineParser{delim: delim, verbatim: o.input.Value == "verbatim", now: o.app.Now, warn: o.app.Warnf}
	in.encoders, err = o.subjects.encoders(cmd, o.app, dir)
	if err != nil {
		return err
	}
	a := &appender{max: o.batch, maxBytes: appendMaxBytes, codec: codec}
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
	parse := func(text []byte) (record.Record, error) {
		lines++
		if bytes.Contains(text, []byte(delim)) {
			withKey++
		}
		return in.line(text)
	}
	if o.input.Value == "json" {
		parse = in.json
	}
	stdin := o.app.Stdin
	if o.input.Value == "json" || in.hasJSON() { // the parser checks the JSON; kcat's strings and a part without a schema are bytes
		stdin = textfile.NewReader(bufio.NewReaderSize(stdin, app.LineBuffer), textfile.Keep)
	}
	err = a.all(cmd.Context(), app.ReadLines(cmd.Context(), stdin, o.maxLine), parse)
	if lines > 0 && withKey == 0 {
		o.app.Warnf("no line has the --key-delim %q, so no record has a key", delim)
	}
	for _, l := range a.lanes {
		err = errors.Join(err, l.log.Close())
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
		if dir, err = logdir.OnePath(o.app, dir); err != nil {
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
		return nil, app.Hint(err, "logtool append "+dir+" --create, which creates a new log")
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

// appender groups records into batches and appends them.
type appender struct {
	lanes    []*lane // one for a log, or one for each partition of a topic
	turn     int     // the lane for records without a key
	max      int     // records in a batch
	maxBytes int     // their approximate size
	overhead int     // added to the size of each record
	codec    record.Codec

	added, addedBytes int   // since all lanes were flushed
	failed            error // of an append; nothing is appended after it
}

// fitBatches keeps each batch within a topic's limit, with its header, the deltas of its records and a
// codec's framing.
func (a *appender) fitBatches(limit int) {
	a.maxBytes = min(appendMaxBytes, limit/16*15-128)
	a.overhead = 16
}

// lane is the batch that is being built for one log.
type lane struct {
	log       batchSink
	partition *kafka.Partition // set for a broker
	builder   *record.Builder  // may be nil
	pending   int              // records in the builder
	size      int              // their approximate size in bytes

	records     int64 // appended
	first, next int64 // their offsets
}

// all appends the lines until the input ends. A bad line stops it, after the earlier records are
// appended.
func (a *appender) all(ctx context.Context, lines <-chan app.InputLine, parse func([]byte) (record.Record, error)) error {
	timer := time.NewTimer(appendLinger)
	defer timer.Stop()
	for number := 1; ; {
		select {
		case line, more := <-lines:
			switch {
			case !more:
				return a.flush()
			case errors.Is(line.Err, app.ErrLongLine):
				return errors.Join(a.flush(), app.Hint(app.UsageErrorf("line %d: %v", number, line.Err), "a larger --max-line, if this is one record"))
			case errors.As(line.Err, new(*textfile.Error)):
				return errors.Join(a.flush(), app.UsageErrorf("%v", line.Err))
			case line.Err != nil:
				return errors.Join(a.flush(), fmt.Errorf("read stdin: %w", line.Err))
			}
			if line.Taken != nil {
				close(line.Taken)
			}
			r, err := parse(line.Text)
			if err == nil {
				err = a.add(r)
			}
			if a.failed != nil {
				return a.failed
			}
			if errors.Is(err, errBlankLine) {
				number++
				continue
			}
			if err != nil {
				return errors.Join(a.flush(), rejectedLine(number, err))
			}
			number++
			timer.Reset(appendLinger)
		case <-timer.C:
			if err := a.flush(); err != nil {
				return err
			}
		case <-ctx.Done():
			return errors.Join(a.flush(), app.Interrupted(ctx))
		}
	}
}

// add adds a record to its lane, and appends the batches that are full. An error that is not a.failed is
// about the record.
func (a *appender) add(r record.Record) error {
	size := record.RecordSize(r, 0, 0) + a.overhead
	l := a.laneFor(r)
	// Flush first, so that a large record does not push the pending batch over the limit.
	for l.pending > 0 && l.size+size > a.maxBytes {
		if a.flushLane(l); a.failed != nil {
			return a.failed
		}
		l = a.laneFor(r)
	}
	if l.builder == nil {
		l.builder = record.NewBuilder(record.BuilderOptions{Codec: a.codec})
	}
	if err := l.builder.Append(r); err != nil {
		return err
	}
	l.pending, l.size = l.pending+1, l.size+size
	if l.pending >= a.max || l.size >= a.maxBytes {
		a.flushLane(l)
	}
	// A steady input must not hold back the records of a partition that gets few.
	a.added, a.addedBytes = a.added+1, a.addedBytes+size
	if len(a.lanes) > 1 && (a.added/len(a.lanes) >= a.max || a.addedBytes >= appendMaxWaiting) {
		return a.flush()
	}
	return a.failed
}

func (a *appender) laneFor(r record.Record) *lane {
	if r.Key == nil || len(a.lanes) == 1 {
		return a.lanes[a.turn]
	}
	return a.lanes[seglog.PartitionFor(r.Key, int32(len(a.lanes)))]
}

// flush appends the pending records of all lanes.
func (a *appender) flush() error {
	for _, l := range a.lanes {
		a.flushLane(l)
	}
	a.added, a.addedBytes = 0, 0
	return a.failed
}

// flushLane appends the pending records of a lane, or sets a.failed.
func (a *appender) flushLane(l *lane) {
	if l.pending == 0 || a.failed != nil {
		return
	}
	// Build the batch here, because Append would replace a timestamp of 0 with the current time.
	b, err := l.builder.Build()
	var at seglog.AppendResult
	if err == nil {
		at, err = l.log.AppendBatch(b, &seglog.AppendOptions{Recompress: true})
	}
	if errors.As(err, new(*seglog.RecordsError)) {
		err = fmt.Errorf("refused: %v", err) // not wrapped, because the exit status would call the log damaged
	}
	a.failed = err
	if err != nil {
		return
	}
	if l.records == 0 {
		l.first = at.BaseOffset
	}
	l.records += int64(l.pending)
	l.next = at.LastOffset + 1
	l.pending, l.size = 0, 0
	if len(a.lanes) == 1 {
		l.builder.Reset(record.BuilderOptions{Codec: a.codec})
	} else {
		l.builder = nil // the buffers of thousands of partitions would add up
	}
	if l == a.lanes[a.turn] {
		a.turn = (a.turn + 1) % len(a.lanes)
	}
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

// checkNew warns or refuses if a broker would not accept the new partition directory.
func (o *appendOptions) checkNew(t logdir.Target) error {
	home := logdir.At(o.app, filepath.Dir(filepath.Clean(t.Path)))
	switch {
	case home == nil:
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
