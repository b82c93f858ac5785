package edit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/record"
)

const (
	// appendMaxBytes ends a batch however few records it has: Kafka's default of
	// max.message.bytes is a little more.
	appendMaxBytes = 1 << 20
	// appendLinger is how long a batch waits for more records that may be on
	// their way.
	appendLinger = 200 * time.Millisecond
)

func newAppendCommand(a *app.App) *cobra.Command {
	opts := appendOptions{
		app:     a,
		maxLine: defaultMaxLine,
		input:   app.NewEnum("lines", "lines", "json"),
		codec:   app.NewEnum("none", "none", "gzip", "snappy", "lz4", "zstd"),
	}
	cmd := &cobra.Command{
		Use:   "append DIR",
		Short: "records from stdin",
		Long: `Append records read from standard input.

With --input lines each line is a value, or with --key-delim a key and a value; a
line without the delimiter has no key. The time is now. Every byte but the newline is
stored, a carriage return too. With --input json each line is an object as cat -o json
prints it, and keys, values, headers and times are stored as they were; blank lines
are skipped. A bad line ends the command, and the records before it are appended.

What a crash has left incomplete at the end of the log is cut off first, and told of
on stderr. Good batches that lie behind damage are not: see repair, or --set-aside.`,
		Example: `  printf 'k1\tv1\nk2\tv2\n' | logtool append orders-0 --key-delim '\t'` + "\n" +
			"  logtool cat orders-0 -o json | logtool append copy-0 --input json --codec zstd --create",
		GroupID:           app.GroupChange,
		Args:              app.OneArg("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations: app.ExitStatus("0 done, 1 could not write or refused, 2 usage or bad input, 3 the log has damage that must be seen to\n" +
			"first, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	app.AddEnumFlag(cmd, flags, opts.input, "input", "", "what stdin holds")
	flags.StringVar(&opts.keyDelim, "key-delim", "", "what parts key and value, a `STRING`; \\t is a tab")
	flags.IntVar(&opts.batch, "batch", 100, "at most `N` records in a batch")
	app.AddEnumFlag(cmd, flags, opts.codec, "codec", "", "how batches are compressed")
	flags.BoolVar(&opts.create, "create", false, "begin a new log if there is none")
	flags.BoolVar(&opts.setAside, "set-aside", false, "end the log at damage that a crash has left; .cut files keep what is good behind it")
	flags.BoolVar(&opts.sync, "sync", false, "wait for the disk after each batch, not only at the end")
	flags.Var((*app.SizeFlag)(&opts.maxLine), "max-line", "refuse a longer line of input")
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
	logdir.Guard
}

func (o *appendOptions) run(cmd *cobra.Command, dir string) error {
	switch {
	case o.batch < 1:
		return app.UsageErrorf("--batch %d: want 1 or more", o.batch)
	case cmd.Flags().Changed("key-delim") && o.input.Value == "json":
		return app.UsageErrorf("--key-delim is about lines: it does not go with --input json")
	}
	delim, err := app.Unescape(o.keyDelim)
	if err != nil {
		return app.UsageErrorf("--key-delim: %v", err)
	}
	codec, err := record.ParseCodec(o.codec.Value)
	if err != nil {
		return err
	}
	if !o.create {
		if dir, err = logdir.OnePath(o.app, dir); err != nil {
			return err
		}
	}
	log, err := o.open(dir)
	if err != nil {
		return err
	}
	in := &lineParser{delim: delim, now: o.app.Now, warn: o.app.Warnf}
	parse := in.line
	if o.input.Value == "json" {
		parse = in.json
	}
	a := &appender{
		log: log, max: o.batch,
		builder: record.NewBuilder(record.BuilderOptions{Codec: codec}), codec: codec,
	}
	failed := a.all(cmd.Context(), app.ReadLines(cmd.Context(), o.app.Stdin, o.maxLine), parse)
	err = errors.Join(failed, log.Close())
	if told := o.tell(a); err == nil {
		err = told
	}
	return err
}

// open opens the log for writing, if it is there or may be made.
func (o *appendOptions) open(dir string) (batchSink, error) {
	if err := o.check(dir); err != nil {
		return nil, err
	}
	// Opening for writing makes what is missing, so look first.
	var dry rehearsal
	log, err := o.app.OpenLog(dir)
	switch missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, seglog.ErrNotALog); {
	case err == nil:
		dry.end = log.Offsets().End
		log.Close()
	case missing && !o.create:
		return nil, app.Hint(err, "logtool append "+dir+" --create, which begins a new log")
	case !missing && (o.DryRun || !errors.Is(err, seglog.ErrCorrupt)):
		return nil, err
	}
	if o.DryRun {
		return &dry, nil
	}
	policy := seglog.SyncNever // Close syncs
	if o.sync {
		policy = seglog.SyncAlways
	}
	return o.app.OpenToWrite(dir, seglog.Options{
		Sync: policy, MaxMessageBytes: 1 << 30, TimestampAfterMax: -1, RefuseCut: !o.setAside, CleanupPolicy: seglog.CleanupNone,
	})
}

// tell says what was appended, also when the rest was not.
func (o *appendOptions) tell(a *appender) error {
	out := o.app.Out
	if out.JSON() {
		obj := out.Object("appended").Int("records", a.records)
		if o.DryRun {
			obj.Bool("dry_run", true)
		}
		if a.records == 0 {
			return out.Emit(obj.Null("first_offset").Null("next_offset"))
		}
		return out.Emit(obj.Int("first_offset", a.first).Int("next_offset", a.next))
	}
	if o.DryRun {
		return out.Linef("would append %s at offsets [%d, %d) (dry run)", app.Plural(a.records, "record", "records"), a.first, a.next)
	}
	if a.records == 0 {
		return out.Linef("appended no records")
	}
	return out.Linef("appended %s at offsets [%d, %d)", app.Plural(a.records, "record", "records"), a.first, a.next)
}

// appender makes batches of records and appends them.
type appender struct {
	log     batchSink
	max     int // records in a batch
	codec   record.Codec
	builder *record.Builder
	pending int // records in the builder
	size    int // of them, about

	records     int64 // appended
	first, next int64 // their offsets
}

// all appends what lines hold until they end. A bad line ends it; those before it
// are appended.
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
			if errors.Is(err, errBlankLine) {
				number++
				continue
			}
			if errors.Is(err, errJSONList) {
				return errors.Join(a.flush(), app.Hint(app.UsageErrorf("line %d: %v", number, err), "jq -c '.[]', which prints one object on each line"))
			}
			if err != nil {
				return errors.Join(a.flush(), app.UsageErrorf("line %d: %v", number, err))
			}
			number++
			if a.pending >= a.max || a.size >= appendMaxBytes {
				if err := a.flush(); err != nil {
					return err
				}
			}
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

func (a *appender) add(r record.Record) error {
	size := record.RecordSize(r, 0, 0)
	// A large record gets a batch of its own, not one with all before it.
	if a.pending > 0 && a.size+size > appendMaxBytes {
		if err := a.flush(); err != nil {
			return err
		}
	}
	if err := a.builder.Append(r); err != nil {
		return err
	}
	a.pending++
	a.size += size
	return nil
}

func (a *appender) flush() error {
	if a.pending == 0 {
		return nil
	}
	b, err := a.builder.Build()
	if err != nil {
		return err
	}
	// The batch is built here and not by Append, for which a timestamp of 0
	// means the present time.
	at, err := a.log.AppendBatch(b, nil)
	if err != nil {
		return err
	}
	if a.records == 0 {
		a.first = at.BaseOffset
	}
	a.records += int64(a.pending)
	a.next = at.LastOffset + 1
	a.pending, a.size = 0, 0
	a.builder.Reset(record.BuilderOptions{Codec: a.codec})
	return nil
}

// check refuses an append that would harm the log directory around the log.
func (o *appendOptions) check(dir string) error {
	if d := logdir.At(o.app, dir); d != nil && d.Marked {
		return app.Hint(fmt.Errorf("%s is a log directory", dir), "name the directory of one partition")
	}
	t := logdir.TargetAt(o.app, dir)
	checks := []func(logdir.Target) error{o.CheckInternal, o.CheckReplicas}
	if _, err := o.app.FS.Stat(dir); o.create && errors.Is(err, fs.ErrNotExist) {
		checks = append(checks, o.checkNew)
	}
	if !o.setAside {
		checks = append(checks, o.CheckEnd)
	}
	return o.Allow([]logdir.Target{t}, checks...)
}

// checkNew tells what a broker will make of a directory that it has not created.
func (o *appendOptions) checkNew(t logdir.Target) error {
	home := logdir.At(o.app, filepath.Dir(filepath.Clean(t.Path)))
	switch {
	case home == nil:
	case !brokermeta.HadBroker(o.app.FS, home.Path):
		if home.Marked && t.Home == nil {
			o.app.Warnf("%s is not named TOPIC-NUMBER, so it is no partition of %s: nothing lists or serves it there", t.Path, home.Path)
		}
	case t.Home == nil:
		return o.Refuse(o.app, "a broker does not start with a directory named "+filepath.Base(t.Path), "a name of the form TOPIC-NUMBER")
	default:
		o.app.Warnf("the broker does not know this %s and will rename it to -stray: create the topic through the broker first", t.Name())
	}
	return nil
}

// batchSink is what append writes to: a log, or a rehearsal.
type batchSink interface {
	AppendBatch([]byte, *seglog.AppendOptions) (seglog.AppendResult, error)
	Close() error
}

// rehearsal gives out offsets and stores nothing.
type rehearsal struct{ end int64 }

func (r *rehearsal) AppendBatch(data []byte, _ *seglog.AppendOptions) (seglog.AppendResult, error) {
	b, err := record.Parse(data)
	if err != nil {
		return seglog.AppendResult{}, err
	}
	base := r.end
	r.end += int64(b.Count())
	return seglog.AppendResult{BaseOffset: base, LastOffset: r.end - 1}, nil
}

func (*rehearsal) Close() error { return nil }
