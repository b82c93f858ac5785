package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/bench"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/preflight"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
)

const defaultCopyBytes = 256 << 20

func newBenchCommand(a *app.App) *cobra.Command {
	opts := benchOptions{app: a, time: time.Second, goroutines: 1, sample: 16384, seed: 1,
		records: 1_000_000, batch: 100, keyBytes: 16, valueBytes: 128, segmentBytes: 64 << 20, copyBytes: defaultCopyBytes}
	cmd := &cobra.Command{
		Use:   "bench DIR | bench --synthetic",
		Short: "measure lookups, reads and appends with your own records",
		Long: `Measure the latency of lookups by offset, time and key in a log, its read throughput, and
the throughput of appending its records, with and without fsync.

The log in DIR is only read, so a writer may be running. Appends go to a temporary log in
--scratch: pass a directory on the disk that you want to measure. With --synthetic, the
log to read is also created there. Appends use the codec that most sampled records have, at
its default level. MB/s counts keys and values, uncompressed.

--sample records are chosen at random for the lookups. Each is read once before the
measurement, so the results are for a warm page cache. get-next and get-anywhere use the
whole log instead. They show what its compression and its size cost. Each opens the log
again and starts with an empty lookup cache, so its rate may rise with --time. Every result
is checked. A log in which few offsets have a record is read whole for the sample.

key-latest copies 256 MiB of the newest local segments to --scratch, and indexes their keys.

The sparse workloads turn the position cache off, as on Windows or in a log that is too large
for it. The no-index workloads are their baseline. get-disk needs Linux. It reads with
O_DIRECT, so it evicts nothing from the page cache; the index stays in memory.

--index-interval compares values of index.interval.bytes instead. It copies the newest local
segments to --scratch, up to --copy-bytes, and indexes the copy with each interval. It prints
the size of the indexes, and the probes, bytes scanned and latency of a lookup. --html draws
space against time. A synthetic log then has one record per batch, unless --batch is given.
The output ends with an interval and the commands that apply it, or says why there is none.

The remote workloads run if the log has offloaded segments, and need --remote. They make one
lookup at a time, and also count its requests and bytes. The other workloads use the local
segments. DIR may be the URL of a partition in a store; then only the remote workloads run.

` + benchWork(),
		Example: "  logtool bench orders-0\n" +
			"  logtool bench orders-0 --index-interval 256,4KiB,64KiB\n" +
			"  logtool bench --synthetic --scratch /var/tmp --html bench.html\n" +
			"  logtool bench orders-0 --only 'get-*,scan' --goroutines 2",
		GroupID:     app.GroupBench,
		Args:        cobra.MaximumNArgs(1),
		Annotations: app.ExitStatus("0 done, 1 could not read or write, 2 usage, 3 damage found or a wrong result, 4 the log\nis empty."),

		ValidArgsFunction: app.CompleteDirs,
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), cmd.Flags(), args) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&opts.synthetic, "synthetic", false, "generate a log and measure that")
	flags.Var(&opts.intervals, "index-interval", "compare these index intervals, such as 256,4KiB,64KiB")
	flags.Var((*app.SizeFlag)(&opts.copyBytes), "copy-bytes", "how much of DIR to copy for --index-interval")
	flags.StringVar(&opts.only, "only", "", "run only these workloads: comma-separated `NAMES`, which may contain *")
	flags.DurationVar(&opts.time, "time", opts.time, "duration of each workload")
	app.AddCountFlag(cmd, &opts.goroutines, "goroutines", "", "number of concurrent lookups or appends")
	app.AddCountFlag(cmd, &opts.sample, "sample", "", "number of records to sample for lookups")
	flags.Uint64Var(&opts.seed, "seed", opts.seed, "random seed for the sample")
	flags.StringVar(&opts.scratch, "scratch", "", "`DIR` for temporary logs (default: the system's temporary directory)")
	flags.StringVar(&opts.html, "html", "", "write an HTML report with charts to `FILE`, which must not exist")
	app.AddCountFlag(cmd, &opts.records, "records", "", "number of records in the synthetic log")
	app.AddCountFlag(cmd, &opts.batch, "batch", "", "records per batch in the synthetic log")
	app.AddBytesFlag(cmd, &opts.keyBytes, "key-bytes", "key size in the synthetic log")
	app.AddBytesFlag(cmd, &opts.valueBytes, "value-bytes", "value size in the synthetic log")
	flags.Var((*app.SizeFlag)(&opts.segmentBytes), "segment-bytes", "segment size of the synthetic log")
	app.CompleteFlag(cmd, "only", bench.Names()...)
	for _, name := range []string{"time", "seed", "segment-bytes", "index-interval", "copy-bytes"} {
		app.CompleteFlag(cmd, name)
	}
	return preflight.ReadsStores(cmd)
}

// benchWork lists the workloads for the help.
func benchWork() string {
	var b strings.Builder
	b.WriteString("The workloads:\n")
	for _, w := range bench.Workloads() {
		fmt.Fprintf(&b, "  %-17s %s\n", w.Name, w.What)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

type benchOptions struct {
	app                                  *app.App
	synthetic                            bool
	only, scratch, html                  string
	time                                 time.Duration
	goroutines, sample                   int64
	seed                                 uint64
	records, batch, keyBytes, valueBytes int64
	segmentBytes, copyBytes              int64
	intervals                            intervalsFlag

	inStore, offloaded bool // the log is in a store; it has offloaded segments
}

func (o *benchOptions) run(ctx context.Context, flags *pflag.FlagSet, args []string) (err error) {
	if err := o.prepareComparison(flags); err != nil {
		return err
	}
	if err := o.check(args); err != nil {
		return err
	}
	for _, name := range []string{"records", "batch", "key-bytes", "value-bytes", "segment-bytes"} {
		if flags.Changed(name) && !o.synthetic {
			o.app.Warnf("--%s has no effect without --synthetic", name)
		}
	}
	var page *os.File
	shown := false    // keep a page that has results, even if the run fails later
	if o.html != "" { // fail before the measurement, not after it
		if page, err = os.OpenFile(o.html, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666); err != nil {
			return err
		}
		defer func() {
			closed := page.Close()
			if err = errors.Join(err, closed); !shown || closed != nil {
				err = errors.Join(err, os.Remove(o.html))
			}
		}()
	}
	dir, what := "", "a synthetic log"
	if o.synthetic {
		if dir, err = o.make(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	} else {
		dir, what = args[0], args[0]
	}
	log, err := o.app.OpenLogWithCache(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	size, err := log.Size()
	if err != nil {
		return err
	}
	if stored := o.app.InStore(dir); stored != nil {
		o.inStore, size = true, ondisk.TotalSize(stored.Segments)
	} else {
		size += log.Tiers().OffloadedBytes
	}
	if o.inStore && o.intervals != nil {
		return app.UsageErrorf("--index-interval needs a log on a local disk")
	}
	o.offloaded = log.Tiers().OffloadedSegments > 0
	bounds := log.Offsets()
	p := bench.Page{
		Log:     fmt.Sprintf("%s: offsets [%d, %d), %s", what, bounds.Start, bounds.End, app.SizeText(size)),
		Machine: fmt.Sprintf("%s/%s, %d CPUs, %s", runtime.GOOS, runtime.GOARCH, runtime.GOMAXPROCS(0), runtime.Version()),
		Date:    o.app.Now(), Command: o.command(what), Clock: bench.Clock(),
	}
	if o.makesLogs() {
		p.Scratch = bench.ScratchIn(cmp.Or(o.scratch, os.TempDir()))
	}
	if err := o.noteRealSizes(dir, log, &p); err != nil {
		return err
	}
	failed := o.measure(ctx, log, &p)
	if len(p.Results) == 0 {
		return failed
	}
	if failed != nil { // the earlier results are still valid
		p.Failed = failed.Error()
	}
	p.Apply = []string{} // a list in JSON
	if interval := p.Suggested(); interval > 0 && interval != p.Interval {
		p.Apply = o.commandsToApply(dir, log, interval)
	}
	if err := o.show(&p, page); err != nil {
		return errors.Join(failed, err)
	}
	shown = true
	return failed
}

// makesLogs reports whether anything is written to the scratch directory.
func (o *benchOptions) makesLogs() bool {
	return o.synthetic || o.intervals != nil || o.chosen(bench.ByKey) ||
		slices.ContainsFunc(bench.Names(), func(name string) bool { return bench.Appends(name) && o.chosen(name) })
}

func (o *benchOptions) check(args []string) error {
	if o.synthetic == (len(args) == 1) {
		return app.UsageErrorf("want either DIR or --synthetic")
	}
	const most = 1 << 30
	for _, f := range []struct {
		name     string
		n, limit int64
	}{{"goroutines", o.goroutines, 4096}, {"sample", o.sample, 1 << 24}, {"batch", o.batch, 1 << 20},
		{"key-bytes", o.keyBytes, 1 << 20}, {"value-bytes", o.valueBytes, 1 << 20}, {"batch size in bytes", o.batch * (o.keyBytes + o.valueBytes), most}} {
		if f.n > f.limit {
			return app.UsageErrorf("%s: %d, want %d or less", f.name, f.n, f.limit)
		}
	}
	if o.time < time.Millisecond {
		return app.UsageErrorf("--time %v: want a millisecond or more", o.time)
	}
	names := bench.Names()
	if o.intervals != nil {
		names = bench.Compared
	}
	for _, pattern := range o.patterns() {
		if _, err := path.Match(pattern, ""); err != nil || !matchesAny(pattern, names) {
			return app.UsageErrorf("--only %s: no such workload; the workloads are %s", pattern, strings.Join(names, ", "))
		}
	}
	return nil
}

func (o *benchOptions) patterns() []string {
	if o.only == "" {
		return nil
	}
	return strings.Split(o.only, ",")
}

func matchesAny(pattern string, names []string) bool {
	for _, name := range names {
		if ok, _ := path.Match(pattern, name); ok {
			return true
		}
	}
	return false
}

// chosen reports whether the workload runs. Without --only, those run that suit the log.
func (o *benchOptions) chosen(name string) bool {
	if o.inStore && !bench.IsRemote(name) {
		return false
	}
	for _, pattern := range o.patterns() {
		if ok, _ := path.Match(pattern, name); ok {
			return true
		}
	}
	return o.only == "" && (!bench.IsRemote(name) || o.offloaded || o.inStore)
}

// make creates the synthetic log.
func (o *benchOptions) make(ctx context.Context) (string, error) {
	dir, err := os.MkdirTemp(o.scratch, "logtool-bench-")
	if err != nil {
		return "", err
	}
	each := o.keyBytes + o.valueBytes
	progress := o.app.Progress("generating a log")
	err = bench.Make(ctx, dir, bench.Shape{Records: o.records, Batch: int(o.batch), KeyBytes: int(o.keyBytes),
		ValueBytes: int(o.valueBytes), SegmentBytes: o.segmentBytes}, o.seed,
		func(done, total int64) { progress.Update(done*each, total*each) })
	progress.Clear()
	if err != nil {
		err = errors.Join(err, os.RemoveAll(dir))
		var option *seglog.OptionError
		if errors.As(err, &option) && option.Field == "SegmentBytes" {
			return "", app.UsageErrorf("--segment-bytes is %s, want %s", option.Value, option.Want)
		}
		if errors.Is(err, seglog.ErrSetTooLarge) {
			return "", app.UsageErrorf("--segment-bytes %d is smaller than a batch of %d records; raise it or lower --batch", o.segmentBytes, o.batch)
		}
		return "", err
	}
	return dir, nil
}

func (o *benchOptions) measure(ctx context.Context, log *seglog.Log, p *bench.Page) error {
	note := ""
	say := func(s string) {
		if o.app.StderrTerminal && !o.app.Quiet {
			fmt.Fprintf(o.app.Stderr, "\r\x1b[K%s", s)
			note = s
		}
	}
	var reopen *seglog.Options
	if opts := o.app.ReadOptions(log.Dir()); o.app.HasStore(log.Dir()) {
		reopen = &opts
	}
	opts := bench.Options{
		Time: o.time, Goroutines: int(o.goroutines), Sample: int(o.sample), Seed: o.seed, Scratch: o.scratch,
		Open: o.app.ReadOptions(log.Dir()), Reopen: reopen, Only: o.chosen, Started: func(name string) { say("measuring " + name) },
	}
	var err error
	if o.intervals == nil {
		p.Results, err = bench.Run(ctx, log, opts)
	} else {
		say("copying the log")
		p.Copy = new(bench.Copy)
		*p.Copy, p.Results, err = bench.CompareIntervals(ctx, log, o.intervals, o.copyBytes, opts)
	}
	if note != "" {
		say("")
	}
	switch {
	case err == nil && len(p.Results) == 0:
		return app.UsageErrorf("--only %s: only the remote workloads run on a store", o.only)
	case errors.Is(err, bench.ErrEmpty):
		return app.NotFoundf("%s: %v", log.Dir(), err)
	case errors.Is(err, bench.ErrWrong):
		return app.Hint(app.Damagef("%v", err), "logtool verify "+typed.ShellWord(log.Dir()))
	}
	return err
}

// command returns the command line that repeats this run.
func (o *benchOptions) command(what string) string {
	c := "logtool bench"
	if o.synthetic {
		c += fmt.Sprintf(" --synthetic --records %d --batch %d --key-bytes %d --value-bytes %d --segment-bytes %d",
			o.records, o.batch, o.keyBytes, o.valueBytes, o.segmentBytes)
	} else {
		c += " " + shellWord(filepath.ToSlash(what))
	}
	c += fmt.Sprintf(" --time %v --goroutines %d --sample %d --seed %d", o.time, o.goroutines, o.sample, o.seed)
	if o.intervals != nil {
		c += " --index-interval " + o.intervals.String()
	}
	if o.copyBytes != defaultCopyBytes && o.copyBytes != math.MaxInt64 {
		c += fmt.Sprintf(" --copy-bytes %d", o.copyBytes)
	}
	if o.only != "" {
		c += " --only '" + o.only + "'"
	}
	if o.app.Remote != nil {
		c += " --remote " + shellWord(o.app.Remote.String())
	}
	if o.scratch != "" {
		c += " --scratch " + shellWord(filepath.ToSlash(o.scratch))
	}
	return c
}
