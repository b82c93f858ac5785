package dump

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/kafkadump"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// dumpOptions are the flags of dump.
type dumpOptions struct {
	span     app.Range
	limit    int64
	maxBytes int64
	records  bool
	hex      bool
	noVerify bool
	kafka    bool
	deep     bool
}

func newDumpCommand(a *app.App) *cobra.Command {
	var opts dumpOptions
	cmd := &cobra.Command{
		Use:   "dump DIR|FILE...",
		Short: "show batches, records or index entries as stored",
		Long: `Show the stored contents of files: the batches of a log, the entries of an index, the
lines of a checkpoint. A directory selects its .log files. With several arguments, -n
applies to each. An index stores offsets relative to its segment's base offset. Unless
that is 0, RELATIVE shows them beside the absolute ones.

--from @A --to @B shows the batches that have a record with A <= time < B, even if
timestamps are out of order. Of such a batch, --records shows only those records, and --hex
all bytes. Damage is shown too if its segment may have records of the range.

Damage is shown at its position, and the dump continues after it. An incomplete batch at
the end of the last segment is not damage: a writer is still writing it, or a crash
interrupted the write.

DIR or FILE may be a URL, such as s3://bucket/prefix/orders-0/00000000000000041022.index.
The offloaded segments of a local log need --remote.`,
		Example: `  logtool dump orders-0 --from 41022 -n 2 --records
  logtool dump orders-0/00000000000000041022.index -n 2
  logtool dump --kafka orders-0/*.index`,
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR|FILE"),
		ValidArgsFunction: app.CompletePaths,
		Annotations: app.ExitStatus("0 done, 1 could not read, 2 usage, 3 damage found,\n" +
			"4 no such offset."),
		RunE: func(cmd *cobra.Command, args []string) error {
			args, err := selection.ExpandAll(a, args)
			if err != nil {
				return err
			}
			if err := opts.check(a, cmd); err != nil {
				return err
			}
			return opts.run(cmd.Context(), a, args)
		},
	}
	flags := cmd.Flags()
	opts.span.AddFlags(cmd, a.Now)
	app.AddLimitFlag(cmd, &opts.limit, "batches or entries")
	app.AddBytesFlag(cmd, &opts.maxBytes, "max-bytes", "read no more than the first N bytes of a log")
	flags.BoolVar(&opts.records, "records", false, "also show the records of each batch")
	flags.BoolVar(&opts.hex, "hex", false, "show each batch header as annotated bytes; with --records, the whole batch")
	flags.BoolVar(&opts.noVerify, "no-verify", false, "do not verify checksums")
	flags.BoolVar(&opts.kafka, "kafka", false, "print the output of kafka-dump-log.sh; --records is its --print-data-log")
	flags.BoolVar(&opts.deep, "deep", false, "with --kafka: like its --deep-iteration, records without keys and values")
	return cmd
}

// check refuses flags that contradict each other.
func (o *dumpOptions) check(a *app.App, cmd *cobra.Command) error {
	switch {
	case o.kafka && (o.span.IsSet() || cmd.Flags().Changed("limit") || o.hex || o.noVerify || a.Out.JSON()):
		return app.UsageErrorf("--kafka dumps whole files, and can be combined only with --records, --deep and --max-bytes")
	case o.deep && !o.kafka:
		return app.UsageErrorf("--deep requires --kafka; use --records to show the records of each batch")
	case o.hex && a.Out.JSON():
		return app.UsageErrorf("--hex cannot be combined with -o json")
	}
	return nil
}

func (o *dumpOptions) run(ctx context.Context, a *app.App, paths []string) error {
	var things []dumped
	for _, path := range paths {
		thing, err := o.find(a, path)
		if err != nil {
			return err
		}
		things = append(things, thing)
		if thing.isDir {
			a.LookForLosses(thing.path)
		}
	}
	if o.kafka {
		return o.asKafka(a, things)
	}
	d := &dumper{ctx: ctx, app: a, out: a.Out, opts: o}
	var err error
	d.offsets, d.times, err = o.span.Split()
	if err != nil {
		return err
	}
	damaged, ranges := "", int64(0)
	for _, thing := range things {
		d.left = o.limit
		if err := d.title(thing, len(things)); err != nil {
			return err
		}
		if err := d.all(thing); err != nil {
			return err
		}
		if d.damage > ranges {
			damaged, ranges = cmp.Or(damaged, thing.path), d.damage
		}
	}
	if d.damage > 0 {
		return app.Hint(app.Damagef("%s: %s damaged", damaged, app.Plural(d.damage, "range is", "ranges are")), "logtool verify "+typed.ShellWord(damaged))
	}
	return nil
}

// dumped is what one argument names.
type dumped struct {
	path  string
	isDir bool
}

// read calls dump with the file, or with the directory's .log files, which are pinned against
// concurrent deletion.
func (t dumped) read(a *app.App, dump func(files []string) error) error {
	flatten := a.FlattenFor
	if t.isDir {
		flatten = a.Flatten
		defer a.Pin(t.path)()
	} else {
		a.WarnOfJournal(filepath.Dir(t.path))
	}
	release, err := flatten(t.path)
	defer release()
	if err != nil {
		return err
	} else if !t.isDir {
		return dump([]string{t.path})
	}
	files, err := logsOf(a, t.path)
	if err != nil {
		return err
	}
	return dump(files)
}

func (o *dumpOptions) find(a *app.App, path string) (dumped, error) {
	release, err := a.FlattenFor(path)
	defer release()
	if err != nil {
		return dumped{}, err
	}
	info, err := a.FS.Stat(path)
	if err != nil {
		return dumped{}, err
	}
	if !info.IsDir() {
		return dumped{path: path}, nil
	}
	_, err = logsOf(a, path)
	return dumped{path, true}, err
}

// title prints the name of a file if there are several. A .log file prints its own title.
func (d *dumper) title(thing dumped, of int) error {
	f, _ := layout.ParseFile(filepath.Base(thing.path))
	if of < 2 || thing.isDir || f.Kind == layout.Log || d.out.JSON() {
		return nil
	}
	return d.out.Linef("%s", d.out.Paint(app.Head, app.Escaped(thing.path)))
}

// logsOf lists the .log files in a directory. It ignores files whose names are not exactly segment
// names.
func logsOf(a *app.App, dir string) ([]string, error) {
	found, err := findSegments(a.FS, dir)
	if err != nil {
		return nil, err
	}
	if len(found.Bases) == 0 && logfiles.IsEmptied(a.FS, dir) {
		a.Incomplete("%s: %v", dir, logfiles.ErrEmptied)
	} else if len(found.Bases) == 0 {
		return nil, app.Hint(fmt.Errorf("%s: %w", dir, seglog.ErrNotALog), "pass the directory of one partition, which contains the .log files")
	}
	var files []string
	for _, base := range found.Bases {
		files = append(files, filepath.Join(dir, layout.LogName(base)+found.Suffix[base]))
	}
	return files, nil
}

// findSegments lists the segments in a directory.
func findSegments(fsys vfs.FS, dir string) (found logfiles.Found, err error) {
	files := logfiles.New(fsys, dir, true)
	files.Retry(func() bool {
		found, err = files.Find(nil, true)
		return errors.Is(err, fs.ErrNotExist)
	})
	return found, err
}

// asKafka prints the files as Kafka's tool does, followed by that tool's findings on stderr.
func (o *dumpOptions) asKafka(a *app.App, things []dumped) error {
	wd, err := os.Getwd()
	if err != nil {
		return err
	}
	current := &struct{ vfs.FS }{a.FS}
	d := kafkadump.New(current, a.Out, a.StderrAfterOut(), kafkadump.Options{
		Deep: o.deep, Print: o.records, MaxBytes: o.maxBytes, WorkingDir: wd,
	})
	for _, thing := range things {
		err := thing.read(a, func(files []string) error {
			current.FS = a.FS
			return kafkaFiles(a, d, files)
		})
		if err != nil {
			return err
		}
	}
	if err := d.Findings(); err != nil {
		return err
	}
	if d.Damaged() {
		return app.Silent(app.ErrDamage)
	}
	return nil
}

func kafkaFiles(a *app.App, d *kafkadump.Dumper, files []string) error {
	for _, file := range files {
		known, err := d.File(file)
		var exception *kafkadump.Exception
		switch {
		case errors.As(err, &exception):
			fmt.Fprintf(a.StderrAfterOut(), "Exception in thread \"main\" %v\n", exception)
			return app.Silent(app.ErrDamage)
		case err != nil:
			return err
		case !known:
			return app.Silent(fmt.Errorf("unknown kind of file: %s", file))
		}
	}
	return nil
}

// dumper dumps files one after the other.
type dumper struct {
	ctx  context.Context
	app  *app.App
	out  *app.Output
	opts *dumpOptions
	// These are the two parts of opts.span.
	offsets app.Range
	times   app.Times

	left     int64 // how many batches or entries may still be shown
	from, to int64 // offsets to show, [0, MaxInt64) for all
	damage   int64 // number of damaged ranges
}

// all dumps the files that an argument stands for.
func (d *dumper) all(thing dumped) error {
	d.from, d.to = 0, math.MaxInt64
	if !thing.isDir {
		return thing.read(d.app, func([]string) error { return d.file(thing.path) })
	}
	var log *seglog.Log
	if d.opts.span.IsSet() {
		var err error
		if log, err = d.app.OpenLog(thing.path); err != nil {
			return err
		}
		defer log.Close()
		d.from, d.to, err = d.offsets.Within(log.Offsets())
		if err != nil {
			return err
		}
	}
	return thing.read(d.app, func(files []string) error { return d.logs(files, log) })
}

// skipToTimes raises d.from to the first batch below `to` that has a record of the time range, or to the damage before
// it. It reports false if there is neither.
func (d *dumper) skipToTimes(log *seglog.Log, base, to int64) (bool, error) {
	var it record.Iterator
	defer it.Close()
	d.from = max(d.from, base)
	if d.from >= to {
		return false, nil
	}
	for b, err := range log.Batches(d.ctx, d.from, d.times.Options(to)) {
		if app.IsDamage(err) {
			return true, nil
		} else if err != nil {
			return false, err
		}
		if d.times.Touches(b, &it) {
			if b.Magic() == record.MagicV2 { // a legacy wrapper message stores its last offset
				d.from = max(d.from, b.BaseOffset())
			}
			return true, nil
		}
	}
	return false, nil
}

// logs dumps the .log files that overlap the requested range. A range by time needs their log.
func (d *dumper) logs(files []string, log *seglog.Log) error {
	for i, file := range files {
		end := d.to
		if i+1 < len(files) {
			end = baseOf(files[i+1])
		}
		if i+1 < len(files) && end <= d.from || baseOf(file) >= d.to {
			continue
		}
		if d.times.IsSet() {
			if found, err := d.skipToTimes(log, baseOf(file), min(end, d.to)); err != nil {
				return err
			} else if !found {
				continue
			}
		}
		err := d.log(file, baseOf(file), i == len(files)-1)
		if errors.Is(err, fs.ErrNotExist) {
			d.app.Verbosef("%s was deleted before it could be read", file)
			continue
		}
		if err != nil || d.left == 0 {
			return err
		}
	}
	return nil
}

// baseOf returns the base offset in a segment file's name.
func baseOf(path string) int64 {
	f, _ := layout.ParseFile(filepath.Base(path))
	return f.Base
}

// file dumps a single file, according to its type.
func (d *dumper) file(path string) error {
	if filepath.Base(path) == layout.TiersName {
		return d.tiers(path)
	}
	f, err := d.identify(path)
	if err != nil {
		return err
	}
	switch f.Kind {
	case layout.Log, layout.KRaftCheckpoint, layout.KRaftBootstrap:
		if d.opts.span.IsSet() {
			if err := d.resolveInFile(path, f.Base); err != nil {
				return err
			}
		}
		return d.log(path, f.Base, endsItsLog(d.app.FS, path, f))
	}
	if d.opts.records || d.opts.hex || d.opts.maxBytes > 0 {
		return app.UsageErrorf("%s is not a .log file: --records, --hex and --max-bytes do not apply", path)
	}
	switch f.Kind {
	case layout.OffsetIndex, layout.TimeIndex:
		if err := d.absoluteSpan(path); err != nil {
			return err
		}
		return d.index(path, f)
	}
	if d.opts.span.IsSet() {
		return app.UsageErrorf("%s has no offsets to choose from: --from and --to do not apply", path)
	}
	switch f.Kind {
	case layout.TxnIndex:
		return d.txnIndex(path, f)
	case layout.Snapshot:
		return d.snapshot(path)
	default:
		return d.small(path, f)
	}
}

// identify determines a file's type, and warns if it is not a live file of a log.
func (d *dumper) identify(path string) (layout.File, error) {
	name := filepath.Base(path)
	plain := strings.TrimSuffix(name, cutSuffix)
	f, ok := layout.ParseFile(plain)
	switch {
	case !ok:
		if f = d.byContent(path, plain); f.Kind == layout.Unknown {
			return f, app.Hint(fmt.Errorf("%s: cannot determine the file type from the name, and it has no record batch", path),
				"one of .log .index .timeindex .txnindex .snapshot .checkpoint, or a file that Kafka or seglog has named")
		}
		d.app.Warnf("%s: not a standard file name; assuming file type %s and base offset %d", path, f.Kind, f.Base)
	case plain != name:
		d.app.Warnf("%s was set aside by recovery; file type: %s", path, f.Kind)
	case f.State != layout.Live:
		d.app.Warnf("%s is not a live file of the log (%s); file type: %s", path, f.State, f.Kind)
	}
	if f.Kind == layout.LockFile {
		return f, fmt.Errorf("%s: a lock file holds nothing", path)
	}
	return f, nil
}

// cutSuffix marks what recovery has set aside.
const cutSuffix = ".cut"

// byContent determines the type of a file with a nonstandard name, such as a user's copy. If the file has no record
// batch, a suffix within its name decides.
func (d *dumper) byContent(path, name string) layout.File {
	if file, size, err := d.app.OpenFile(path); err == nil { // the dump reports the error
		defer file.Close()
		if base, found := storefs.SegmentBase(path, file, size); found {
			return layout.File{Kind: layout.Log, Name: name, Base: base}
		}
	}
	base, _ := storefs.BaseInName(name)
	for kind := layout.Snapshot; kind >= layout.Log; kind-- {
		if strings.Contains(name+".", kind.Suffix()+".") {
			return layout.File{Kind: kind, Name: name, Base: base}
		}
	}
	return layout.File{}
}

// endsItsLog reports whether the segment at path is the last in its directory. Only that one may end in
// an incomplete batch.
func endsItsLog(fsys vfs.FS, path string, f layout.File) bool {
	found, err := findSegments(fsys, filepath.Dir(path))
	if err != nil || f.Kind != layout.Log || !ondisk.IsLogFile(strings.TrimSuffix(path, cutSuffix)) {
		return true
	}
	return len(found.Bases) == 0 || slices.Max(found.Bases) <= f.Base
}

// heldByWriter reports whether seglog or a broker has locked the directory of the file at path.
func heldByWriter(fsys vfs.FS, path string) bool {
	return ondisk.HeldByWriter(fsys, filepath.Dir(path))
}

// absoluteSpan resolves --from and --to for an index file, where only plain offsets are possible.
func (d *dumper) absoluteSpan(path string) error {
	for _, end := range []struct {
		flag app.OffsetFlag
		to   *int64
	}{{d.opts.span.From, &d.from}, {d.opts.span.To, &d.to}} {
		switch end.flag.Base {
		case app.OffsetUnset, app.OffsetFromStart:
		case app.OffsetAbsolute:
			*end.to = end.flag.N
		default:
			return app.UsageErrorf("%s: --from and --to must be plain offsets for an index, not %q", path, end.flag.Text)
		}
	}
	return nil
}

// small dumps a checkpoint or another short text file.
func (d *dumper) small(path string, f layout.File) error {
	if f.State == layout.Temp {
		d.app.Verbosef("%s is a temporary file: a write is in progress, or was interrupted by a crash", path)
	}
	switch f.Kind {
	case layout.LeaderEpochCheckpoint:
		return d.leaderEpochs(path)
	case layout.RecoveryPoint, layout.LogStart, layout.HighWatermark, layout.CleanerOffset:
		return d.offsetCheckpoint(path)
	case layout.PartitionMetadata:
		return d.partitionMetadata(path)
	case layout.MetaProperties:
		return d.metaProperties(path)
	case layout.CleanShutdown:
		return d.cleanShutdown(path)
	case layout.SeglogState:
		return d.seglogState(path)
	case layout.QuorumState:
		return d.text(path)
	}
	return fmt.Errorf("%s: dump cannot decode a %s", path, f.Kind)
}

// numberText formats a number, or "-" if it is absent.
func numberText(v int64, present bool) string {
	if !present {
		return "-"
	}
	return strconv.FormatInt(v, 10)
}
