package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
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

func newAppendCommand(app *App) *cobra.Command {
	opts := appendOptions{
		app:     app,
		maxLine: defaultMaxLine,
		input:   newEnum("lines", "lines", "json"),
		codec:   newEnum("none", "none", "gzip", "snappy", "lz4", "zstd"),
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
		GroupID:           groupChange,
		Args:              oneArg("DIR"),
		ValidArgsFunction: completeDirs,
		Annotations: exitStatus("0 done, 1 could not write or refused, 2 usage or bad input, 3 the log has damage that must be seen to\n" +
			"first, 5 locked by another process."),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.run(cmd, args[0]) },
	}
	flags := cmd.Flags()
	addEnumFlag(cmd, flags, opts.input, "input", "", "what stdin holds")
	flags.StringVar(&opts.keyDelim, "key-delim", "", "what parts key and value, a `STRING`; \\t is a tab")
	flags.IntVar(&opts.batch, "batch", 100, "at most `N` records in a batch")
	addEnumFlag(cmd, flags, opts.codec, "codec", "", "how batches are compressed")
	flags.BoolVar(&opts.create, "create", false, "begin a new log if there is none")
	flags.BoolVar(&opts.setAside, "set-aside", false, "end the log at damage that a crash has left; .cut files keep what is good behind it")
	flags.BoolVar(&opts.sync, "sync", false, "wait for the disk after each batch, not only at the end")
	flags.Var((*sizeFlag)(&opts.maxLine), "max-line", "refuse a longer line of input")
	opts.addConfirmFlags(cmd, yesAnyway)
	opts.addForceFlag(cmd)
	opts.addReplicasFlag(cmd)
	return cmd
}

type appendOptions struct {
	app          *App
	input, codec *enumFlag
	keyDelim     string
	batch        int
	create, sync bool
	setAside     bool
	maxLine      int64
	guard
}

func (o *appendOptions) run(cmd *cobra.Command, dir string) error {
	switch {
	case o.batch < 1:
		return UsageErrorf("--batch %d: want 1 or more", o.batch)
	case cmd.Flags().Changed("key-delim") && o.input.value == "json":
		return UsageErrorf("--key-delim is about lines: it does not go with --input json")
	}
	delim, err := unescape(o.keyDelim)
	if err != nil {
		return UsageErrorf("--key-delim: %v", err)
	}
	codec, err := record.ParseCodec(o.codec.value)
	if err != nil {
		return err
	}
	if !o.create {
		if dir, err = o.app.onePath(dir); err != nil {
			return err
		}
	}
	log, err := o.open(dir)
	if err != nil {
		return err
	}
	in := &lineParser{delim: delim, now: o.app.Now, warn: o.app.Warnf}
	parse := in.line
	if o.input.value == "json" {
		parse = in.json
	}
	a := &appender{
		log: log, max: o.batch,
		builder: record.NewBuilder(record.BuilderOptions{Codec: codec}), codec: codec,
	}
	failed := a.all(cmd.Context(), readLines(cmd.Context(), o.app.Stdin, o.maxLine), parse)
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
		return nil, Hint(err, "logtool append "+dir+" --create, which begins a new log")
	case !missing && (o.dryRun || !errors.Is(err, seglog.ErrCorrupt)):
		return nil, err
	}
	if o.dryRun {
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
		if o.dryRun {
			obj.Bool("dry_run", true)
		}
		if a.records == 0 {
			return out.Emit(obj.Null("first_offset").Null("next_offset"))
		}
		return out.Emit(obj.Int("first_offset", a.first).Int("next_offset", a.next))
	}
	if o.dryRun {
		return out.Linef("would append %s at offsets [%d, %d) (dry run)", plural(a.records, "record", "records"), a.first, a.next)
	}
	if a.records == 0 {
		return out.Linef("appended no records")
	}
	return out.Linef("appended %s at offsets [%d, %d)", plural(a.records, "record", "records"), a.first, a.next)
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
func (a *appender) all(ctx context.Context, lines <-chan inputLine, parse func([]byte) (record.Record, error)) error {
	timer := time.NewTimer(appendLinger)
	defer timer.Stop()
	for number := 1; ; {
		select {
		case line, more := <-lines:
			switch {
			case !more:
				return a.flush()
			case errors.Is(line.err, errLongLine):
				return errors.Join(a.flush(), Hint(UsageErrorf("line %d: %v", number, line.err), "a larger --max-line, if this is one record"))
			case line.err != nil:
				return errors.Join(a.flush(), fmt.Errorf("read stdin: %w", line.err))
			}
			if line.taken != nil {
				close(line.taken)
			}
			r, err := parse(line.text)
			if err == nil {
				err = a.add(r)
			}
			if errors.Is(err, errBlankLine) {
				number++
				continue
			}
			if errors.Is(err, errJSONList) {
				return errors.Join(a.flush(), Hint(UsageErrorf("line %d: %v", number, err), "jq -c '.[]', which prints one object on each line"))
			}
			if err != nil {
				return errors.Join(a.flush(), UsageErrorf("line %d: %v", number, err))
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
			return errors.Join(a.flush(), interrupted(ctx))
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

// inputLine is a line of stdin, without its end, or the error in its place.
type inputLine struct {
	text []byte
	err  error
	// taken is set for a long line. No more is read until it is closed.
	taken chan struct{}
}

// readLines reads lines on its own, so that whoever waits for one can be
// interrupted. The read that is then under way is left to the end of the process.
func readLines(ctx context.Context, r io.Reader, maxLine int64) <-chan inputLine {
	lines := make(chan inputLine, 256)
	go func() {
		defer close(lines)
		in := newLineReader(r, maxLine)
		for {
			text, err := in.next()
			if errors.Is(err, io.EOF) {
				return
			}
			line := inputLine{text: text, err: err}
			if len(text) > lineBuffer {
				line.taken = make(chan struct{})
			}
			select {
			case lines <- line:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
			if line.taken != nil {
				select {
				case <-line.taken:
				case <-ctx.Done():
					return
				}
			}
		}
	}()
	return lines
}

// check refuses an append that would harm the log directory around the log.
func (o *appendOptions) check(dir string) error {
	if d := o.app.logDirAt(dir); d != nil && d.roof {
		return Hint(fmt.Errorf("%s is a log directory", dir), "name the directory of one partition")
	}
	t := o.app.targetAt(dir)
	checks := []func(target) error{o.checkInternal, o.checkReplicas}
	if _, err := o.app.FS.Stat(dir); o.create && errors.Is(err, fs.ErrNotExist) {
		checks = append(checks, o.checkNew)
	}
	if !o.setAside {
		checks = append(checks, o.checkEnd)
	}
	return o.allow([]target{t}, checks...)
}

// checkNew tells what a broker will make of a directory that it has not created.
func (o *appendOptions) checkNew(t target) error {
	home := o.app.logDirAt(filepath.Dir(filepath.Clean(t.path)))
	switch {
	case home == nil:
	case !brokermeta.HadBroker(o.app.FS, home.path):
		if home.roof && t.home == nil {
			o.app.Warnf("%s is not named TOPIC-NUMBER, so it is no partition of %s: nothing lists or serves it there", t.path, home.path)
		}
	case t.home == nil:
		return o.refuse(o.app, "a broker does not start with a directory named "+filepath.Base(t.path), "a name of the form TOPIC-NUMBER")
	default:
		o.app.Warnf("the broker does not know this %s and will rename it to -stray: create the topic through the broker first", t.name())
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
