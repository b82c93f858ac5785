package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/bench"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
)

func newBenchCommand(a *app.App) *cobra.Command {
	opts := benchOptions{app: a, time: time.Second, goroutines: 1, sample: 16384, seed: 1,
		records: 1_000_000, batch: 100, keyBytes: 16, valueBytes: 128, segmentBytes: 64 << 20}
	cmd := &cobra.Command{
		Use:   "bench DIR | bench --synthetic",
		Short: "measure lookups, reads and appends with your own records",
		Long: `Measure the latency of lookups by offset and by time in a log, its read throughput, and
the throughput of appending its records, with and without fsync.

The log in DIR is only read, so a writer may be running. Appends go to a temporary log in
--scratch: pass a directory on the disk that you want to measure. With --synthetic, the
log to read is also created there. Appends use the codec that most sampled records have, at
its default level. MB/s counts keys and values, uncompressed.

--sample records are chosen at random for the lookups. Each is read once before the
measurement, so the results are for a warm page cache. get-next and get-anywhere use the
whole log instead. They show what its compression and its size cost. Each opens the log
again and starts with an empty lookup cache, so its rate may rise with --time. Every result
is checked.

The remote workloads run if the log has offloaded segments, and need --remote. They make one
lookup at a time, and also count its requests and bytes. The other workloads use the local
segments. DIR may be the URL of a partition in a store; then only the remote workloads run.

` + benchWork(),
		Example:     "  logtool bench orders-0\n  logtool bench --synthetic --scratch /var/tmp --html bench.html\n  logtool bench orders-0 --only 'get-*,scan' --goroutines 2",
		GroupID:     app.GroupOther,
		Args:        cobra.MaximumNArgs(1),
		Annotations: app.ExitStatus("0 done, 1 could not read or write, 2 usage, 3 damage found or a wrong result, 4 the log\nis empty."),

		ValidArgsFunction: app.CompleteDirs,
		RunE:              func(cmd *cobra.Command, args []string) error { return opts.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&opts.synthetic, "synthetic", false, "generate a log and measure that")
	flags.StringVar(&opts.only, "only", "", "run only these workloads: comma-separated `NAMES`, which may contain *")
	flags.DurationVar(&opts.time, "time", opts.time, "duration of each workload")
	app.AddCountFlag(cmd, &opts.goroutines, "goroutines", "", "number of concurrent lookups or appends")
	app.AddCountFlag(cmd, &opts.sample, "sample", "", "number of records to sample for lookups")
	flags.Uint64Var(&opts.seed, "seed", opts.seed, "random seed for the sample")
	flags.StringVar(&opts.scratch, "scratch", "", "`DIR` for temporary logs (default: the system's temporary directory)")
	flags.StringVar(&opts.html, "html", "", "write an HTML report with charts to `FILE`, which must not exist")
	app.AddCountFlag(cmd, &opts.records, "records", "", "number of records in the synthetic log")
	app.AddCountFlag(cmd, &opts.batch, "batch", "", "records per batch in the synthetic log")
	app.AddCountFlag(cmd, &opts.keyBytes, "key-bytes", "", "key size in the synthetic log")
	app.AddCountFlag(cmd, &opts.valueBytes, "value-bytes", "", "value size in the synthetic log")
	flags.Var((*app.SizeFlag)(&opts.segmentBytes), "segment-bytes", "segment size of the synthetic log")
	app.CompleteFlag(cmd, "only", bench.Names()...)
	for _, name := range []string{"time", "seed", "segment-bytes"} {
		app.CompleteFlag(cmd, name)
	}
	return logdir.ReadsStores(cmd)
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
	segmentBytes                         int64

	inStore, offloaded bool // the log is in a store; it has offloaded segments
}

func (o *benchOptions) run(ctx context.Context, args []string) (err error) {
	if err := o.check(args); err != nil {
		return err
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
		o.inStore, size = true, logdir.TotalSize(stored.Segments)
	} else {
		size += log.Tiers().OffloadedBytes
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
	failed := o.measure(ctx, log, &p)
	if len(p.Results) == 0 {
		return failed
	}
	if failed != nil { // the earlier results are still valid
		p.Failed = failed.Error()
	}
	if err := o.show(&p, page); err != nil {
		return errors.Join(failed, err)
	}
	shown = true
	return failed
}

// makesLogs reports whether anything is written to the scratch directory.
func (o *benchOptions) makesLogs() bool {
	return o.synthetic || slices.ContainsFunc(bench.Names(), func(name string) bool { return bench.Appends(name) && o.chosen(name) })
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
	for _, pattern := range o.patterns() {
		if _, err := path.Match(pattern, ""); err != nil || !matchesAny(pattern) {
			return app.UsageErrorf("--only %s: no such workload; the workloads are %s", pattern, strings.Join(bench.Names(), ", "))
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

func matchesAny(pattern string) bool {
	for _, name := range bench.Names() {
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
	var err error
	p.Results, err = bench.Run(ctx, log, bench.Options{
		Time: o.time, Goroutines: int(o.goroutines), Sample: int(o.sample), Seed: o.seed, Scratch: o.scratch,
		Open: o.app.ReadOptions(log.Dir()), Reopen: reopen, Only: o.chosen, Started: func(name string) { say("measuring " + name) },
	})
	if note != "" {
		say("")
	}
	switch {
	case err == nil && len(p.Results) == 0:
		return app.UsageErrorf("--only %s: only the remote workloads run on a store", o.only)
	case errors.Is(err, bench.ErrEmpty):
		return app.NotFoundf("%s: %v", log.Dir(), err)
	case errors.Is(err, bench.ErrWrong):
		return app.Hint(app.Damagef("%v", err), "logtool verify "+log.Dir())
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
		c += " " + filepath.ToSlash(what)
	}
	c += fmt.Sprintf(" --time %v --goroutines %d --sample %d --seed %d", o.time, o.goroutines, o.sample, o.seed)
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

// show prints the results, and writes the HTML page if one was requested.
func (o *benchOptions) show(p *bench.Page, page *os.File) error {
	show := o.showText
	if o.app.Out.JSON() {
		show = o.showJSON
	}
	if err := show(p); err != nil || page == nil {
		return err
	}
	return p.WriteHTML(page)
}

func (o *benchOptions) showText(p *bench.Page) error {
	out := o.app.Out
	out.Linef("%s", p.Log)
	out.Linef("%s", p.Machine)
	if p.Scratch.Dir != "" {
		out.Linef("%s", p.Scratch)
	}
	if codec := p.Compression(); codec != "" {
		out.Linef("compression of appends: %s, as in the log", codec)
	}
	if err := out.Linef(""); err != nil { // also returns the errors of earlier writes
		return err
	}
	t := out.Table(app.Left("work"), app.Right("per second"), app.Right("records/s"), app.Right("MB/s"), app.Right("mean"), app.Right("p50"), app.Right("p90"),
		app.Right("p99"), app.Right("p99.9"), app.Right("max"))
	for i := range p.Results {
		r := &p.Results[i]
		if r.NotPossible != "" {
			continue
		}
		row := []any{r.Name, bench.Short(r.PerSecond(r.Ops)), bench.Short(r.PerSecond(r.Records)), r.Megabytes()}
		if h := r.Latency; h != nil {
			row = append(row, bench.Duration(h.Mean()))
			for _, q := range []float64{50, 90, 99, 99.9} {
				row = append(row, bench.Duration(float64(h.ValueAtQuantile(q))))
			}
			row = append(row, bench.Duration(float64(h.Max())))
		}
		if err := t.Row(row...); err != nil {
			return err
		}
	}
	if err := errors.Join(t.Flush(), out.Linef("")); err != nil {
		return err
	}
	for _, r := range p.Results {
		if r.NotPossible != "" {
			out.Linef("%s was skipped: %s", r.Name, r.NotPossible)
		} else if bench.IsRemote(r.Name) {
			out.Linef("%s: %s", r.Name, r.Traffic())
		}
	}
	if p.Failed != "" {
		out.Linef("incomplete: %s", p.Failed)
	}
	return out.Linef("every result was checked; each latency includes %s for reading the clock", bench.Duration(float64(p.Clock)))
}

func (o *benchOptions) showJSON(p *bench.Page) error {
	out := o.app.Out
	obj := out.Object("bench").Text("log", p.Log).String("machine", p.Machine).Time("time", p.Date.UnixMilli()).
		Text("command", p.Command).Int("clock_ns", p.Clock.Nanoseconds())
	if s := p.Scratch; s.Dir != "" {
		obj.Text("scratch", s.Dir)
		if s.FileSystem != "" {
			obj.String("file_system", s.FileSystem).Bool("in_memory", s.InMemory)
		}
	}
	if codec := p.Compression(); codec != "" {
		obj.String("compression", codec)
	}
	obj.Bool("complete", p.Failed == "")
	obj.Array("results", func() {
		for i := range p.Results {
			r := &p.Results[i]
			obj.Element(func() {
				obj.String("work", r.Name)
				if r.NotPossible != "" {
					obj.String("not_possible", r.NotPossible)
					return
				}
				obj.Int("operations", r.Ops).Int("records", r.Records).Int("bytes", r.Bytes).Int("elapsed_ns", r.Elapsed.Nanoseconds())
				if bench.IsRemote(r.Name) {
					obj.Int("requests", r.Requests).Int("request_bytes", r.Downloaded)
				}
				if h := r.Latency; h != nil {
					obj.Int("min_ns", h.Min()).Int("mean_ns", int64(h.Mean())).Int("p50_ns", h.ValueAtQuantile(50)).Int("p90_ns", h.ValueAtQuantile(90)).
						Int("p99_ns", h.ValueAtQuantile(99)).Int("p999_ns", h.ValueAtQuantile(99.9)).Int("max_ns", h.Max())
				}
			})
		}
	})
	return out.Emit(obj)
}
