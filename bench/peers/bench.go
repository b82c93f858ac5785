//go:build unix

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/seglog/seglog/bench/peers/adapters"
	"github.com/seglog/seglog/bench/peers/kafka"
	"github.com/seglog/seglog/bench/peers/report"
	"github.com/seglog/seglog/bench/peers/work"
)

type flags struct {
	reps     int
	box      time.Duration
	scale    float64
	maxBytes int64
	warm     int64
	limit    time.Duration
	stores   string
	works    string
	growth   bool
	dir, out string
	from     string
	resume   string
	profile  string
	before   string
	near     float64
	within   time.Duration
	list     bool
	command  string // that asks for the same

	// Of one job:
	program string // "" is this one
	cold    bool
}

func parse(args []string) (flags, error) {
	var f flags
	set := flag.NewFlagSet("bench", flag.ContinueOnError)
	set.IntVar(&f.reps, "reps", 5, "repetitions; they are the outer loop, and the order of stores is another for each workload")
	set.DurationVar(&f.box, "box", 500*time.Millisecond, "how long a rate is measured")
	set.Float64Var(&f.scale, "scale", 1, "part of the full number of records in logs that are read; 1 is 2,000,000")
	set.Int64Var(&f.maxBytes, "max-bytes", kafka.WarmBytes, "keys and values that an append workload ends at before its time; with more, it times how fast a virtual machine gets new pages")
	set.Int64Var(&f.warm, "warm", 1<<30, "bytes of memory that are touched before each process, so that none has to wait for a host to give pages")
	set.DurationVar(&f.limit, "limit", 20*time.Minute, "a process that takes longer has failed")
	set.StringVar(&f.stores, "stores", "", "stores, separated by commas without spaces; all if empty")
	set.StringVar(&f.works, "works", "", "regular expression of the IDs of workloads; all if empty")
	set.BoolVar(&f.growth, "growth", false, "all workloads on logs of 1, 4 and 16 GiB and of 10, 100 and 5,000 segments: takes 40 GB of disk and hours")
	set.StringVar(&f.dir, "dir", "", "where to make a directory for the stores, on the disk that is to be measured; among temporary files if empty")
	set.StringVar(&f.out, "out", "", "directory for results.md, results.json, rows.md and the pictures; none are written if empty")
	set.StringVar(&f.from, "from", "", "a results.json of an earlier run to report, in place of a run")
	set.StringVar(&f.resume, "resume", "", "a results.json of a run on this machine that has ended early: add repetitions to it, up to -reps")
	set.StringVar(&f.profile, "profile", "", "directory for a CPU profile of each process; the rates suffer a little")
	set.StringVar(&f.before, "before", "", "an earlier build of this program: its seglog takes turns with ours, and the rows that differ are listed")
	set.Float64Var(&f.near, "near", 0, "repeat a peer only where it is within this factor of the best peer; 0 repeats all")
	set.DurationVar(&f.within, "within", 0, "stop repeating after this time, and report what there is; the first repetition always ends")
	set.BoolVar(&f.list, "list", false, "list stores and workloads")
	if err := set.Parse(args); err != nil {
		return f, err
	}
	f.command = "go run . bench"
	set.Visit(func(g *flag.Flag) {
		if g.Name == "dir" || filepath.IsAbs(g.Value.String()) { // of one machine only
			return
		}
		f.command += fmt.Sprintf(" -%s=%s", g.Name, quoted(g.Value.String()))
	})
	if set.NArg() > 0 || f.reps < 1 || f.box <= 0 || !(f.scale > 0 && f.scale <= mostScale) {
		return f, fmt.Errorf("bench takes flags only; repetitions, box and scale are above 0, and scale no more than %d", mostScale)
	}
	if f.near != 0 && !(f.near >= 1) {
		return f, errors.New("-near is 0, or 1 and above")
	}
	if _, err := exec.LookPath(f.before); err != nil && f.before != "" {
		return f, fmt.Errorf("-before: %w", err)
	}
	if f.from != "" && f.stores+f.works != "" {
		return f, errors.New("-from shows a run as it was, all its stores and workloads")
	}
	if f.out != "" { // not only when all is measured
		return f, os.MkdirAll(f.out, 0o755)
	}
	return f, nil
}

// mostScale is 2,000 million records.
const mostScale = 1000

// quoted is a word for a shell.
func quoted(text string) string {
	if regexp.MustCompile(`^[\w./,-]+$`).MatchString(text) {
		return text
	}
	return "'" + text + "'"
}

// bench does one job if it is a child, and otherwise runs them all.
func bench(args []string) error {
	if len(args) == 2 && args[0] == "job" {
		return work.Child([]string{"bench", args[0], args[1]}, adapters.All(), os.Stdout)
	}
	if len(args) == 2 && args[0] == "duel" {
		return duel(args[1], os.Stdout)
	}
	f, err := parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	var r *report.Run
	switch {
	case f.list:
		list()
		return nil
	case f.from != "":
		r, err = report.Read(f.from)
	default:
		signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
		if !signal.Ignored(syscall.SIGHUP) { // as nohup has it
			signals = append(signals, syscall.SIGHUP)
		}
		ctx, stop := signal.NotifyContext(context.Background(), signals...)
		defer stop()
		if r, err = f.run(ctx); ctx.Err() != nil {
			return errors.New("interrupted: nothing is reported")
		}
	}
	if err != nil {
		return err
	}
	r.Text(os.Stdout)
	r.Changes(os.Stdout)
	if f.out != "" {
		if err := r.Write(f.out); err != nil {
			return err
		}
	}
	if failed := r.Failures(); len(failed) > 0 {
		return fmt.Errorf("%d of %d failed, the first: %s, %s: %s", len(failed), len(r.Results), failed[0].Store, failed[0].Work, failed[0].Error)
	}
	return nil
}

func list() {
	for _, s := range adapters.All() {
		fmt.Printf("store     %-22s %s\n", s.Name, s.How)
	}
	for _, w := range work.Works() {
		fmt.Printf("workload  %-22s %s\n", w.ID, w.Title)
	}
	for _, d := range work.Duels() {
		fmt.Printf("with kafka %-21s %s\n", d.ID, d.Title)
	}
}

// run runs all jobs.
func (f flags) run(ctx context.Context) (*report.Run, error) {
	specs, err := f.selectStores()
	if err != nil {
		return nil, err
	}
	if f.before != "" {
		specs = append(specs, work.Spec{Name: report.Before, Of: report.Ours, How: "as seglog, in an earlier build",
			Version: func() string { return filepath.Base(f.before) }})
	}
	works, err := f.selectWorks()
	if err != nil {
		return nil, err
	}
	if f.dir != "" {
		if err := os.MkdirAll(f.dir, 0o755); err != nil {
			return nil, err
		}
	}
	dir, err := os.MkdirTemp(f.dir, "bench") // one of our own: all in it is removed
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	begin := usage()
	r := &report.Run{
		Machine:  machine(dir),
		Settings: report.Settings{Command: f.command, Reps: f.reps, Box: f.box, Scale: f.scale, Warm: f.warm, Fewer: f.near > 0 || f.within > 0},
	}
	for _, s := range specs {
		r.Stores = append(r.Stores, report.Store{Name: s.Name, Of: s.Of, Module: s.Module, Version: versionOf(s), How: s.How, Notes: s.Notes})
	}
	var earlier report.Run
	if f.resume != "" {
		earlier, err = f.resumed(r)
	} else {
		r.Results, err = f.duels(ctx, specs, dir)
	}
	if err != nil {
		return nil, err
	}
	for rep := nextRepetition(earlier.Results); rep < f.reps && !f.late(r, rep); rep++ {
		results, err := f.repetition(ctx, r, specs, works, dir, rep)
		if err != nil {
			return nil, err
		}
		r.Results = append(r.Results, results...)
	}
	r.Machine.Took = earlier.Machine.Took + time.Since(r.Machine.Date)
	stolen, others := usage().since(begin)
	r.Machine.Stolen, r.Machine.Others = stolen, others
	if stolen >= 0 { // the less quiet part counts
		r.Machine.Stolen, r.Machine.Others = max(stolen, earlier.Machine.Stolen), max(others, earlier.Machine.Others)
	}
	return r, nil
}

func (f flags) selectStores() ([]work.Spec, error) {
	all := adapters.All()
	if f.stores == "" {
		return all, nil
	}
	var specs []work.Spec
	for _, name := range storeNames(f.stores) {
		i := slices.IndexFunc(all, func(s work.Spec) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("no store %q; -list has all", name)
		}
		if !slices.ContainsFunc(specs, func(s work.Spec) bool { return s.Name == name }) {
			specs = append(specs, all[i])
		}
	}
	return specs, nil
}

// storeNames splits a list at its commas, but for those with a space behind, which are in the names
// of second settings.
func storeNames(list string) (names []string) {
	for _, part := range strings.Split(list, ",") {
		if n := len(names); n > 0 && strings.HasPrefix(part, " ") {
			names[n-1] += "," + part
		} else {
			names = append(names, part)
		}
	}
	return names
}

// selectWorks returns the workloads that are asked for, and those that make the logs
// they read.
func (f flags) selectWorks() ([]work.Work, error) {
	pattern, err := regexp.Compile(f.works)
	if err != nil {
		return nil, err
	}
	wanted := func(w work.Work) bool { return pattern.MatchString(w.ID) && (f.growth || !w.Growth) }
	works := withTheirLogs(work.Works(), wanted)
	if len(works) == 0 && !slices.ContainsFunc(work.Duels(), func(d work.Duel) bool { return pattern.MatchString(d.ID) }) {
		return nil, fmt.Errorf("no workload matches %q; -list has all", f.works)
	}
	return works, nil
}

// late reports whether the time of -within is over.
func (f flags) late(r *report.Run, rep int) bool {
	return rep > 0 && f.within > 0 && time.Since(r.Machine.Date) > f.within
}

// repetition has each store do all once, and goes from store to store with each group of workloads,
// in another order each time.
func (f flags) repetition(ctx context.Context, r *report.Run, specs []work.Spec, works []work.Work, dir string, rep int) ([]work.Result, error) {
	all, err := f.store(ctx, filepath.Join(dir, work.Floors), work.Floors, []work.Work{{ID: work.Floors}}, rep)
	if err != nil {
		return nil, err
	}
	again := f.again(r)
	for i, group := range grouped(works) {
		for _, at := range rand.New(rand.NewPCG(uint64(rep), uint64(i))).Perm(len(specs)) {
			if f.late(r, rep) {
				return all, nil
			}
			name, due := specs[at].Name, withTheirLogs(group, func(w work.Work) bool { return again(specs[at], w) })
			results, err := f.store(ctx, filepath.Join(dir, strings.ReplaceAll(name, "/", "-")), name, due, rep)
			if err != nil {
				return nil, err
			}
			all = append(all, results...)
		}
	}
	return all, nil
}

// grouped are the workloads that follow each other in one store: those with a log in common.
// Then it is the next one's turn, so that all have done the same within minutes.
func grouped(works []work.Work) [][]work.Work {
	var groups [][]work.Work
	for i, w := range works {
		if i > 0 && w.Log != "" && w.Log == works[i-1].Log {
			groups[len(groups)-1] = append(groups[len(groups)-1], w)
		} else {
			groups = append(groups, []work.Work{w})
		}
	}
	return groups
}

// store runs workloads of one store once. Only logs that are kept stay in its directory.
func (f flags) store(ctx context.Context, dir, store string, works []work.Work, rep int) ([]work.Result, error) {
	var results []work.Result
	without := map[string]work.Result{} // logs that could not be made
	for i, w := range works {
		root := filepath.Join(dir, "own")
		if w.Log != "" {
			root = filepath.Join(dir, w.Log)
		}
		// seglog makes its log again each time, since the way of writing affects its reads. Large logs,
		// and those of the look-ups, take too long for that.
		kept := works[0].Kept && (works[0].Lookup || !strings.HasPrefix(store, report.Ours))
		if works[0].Large {
			kept = works[0].Kept || !f.growth
		}
		if _, err := os.Stat(root); err == nil && kept && w.Makes {
			continue
		}
		job := work.Job{
			Store: store, Work: w.ID, Dir: filepath.Join(root, "log-0"), Seed: uint64(rep) + 1, BoxNs: f.box.Nanoseconds(),
			MaxBytes: f.maxBytes, Params: w.Params.Scaled(f.scale),
		}
		res, bad := without[w.Log]
		if bad && w.Log != "" {
			res.Work = w.ID
		} else {
			began := time.Now()
			res = f.child(ctx, job)
			res.Store, res.Took = store, time.Since(began).Round(time.Millisecond)
		}
		if err := ctx.Err(); err != nil {
			return nil, errors.Join(err, os.RemoveAll(dir))
		}
		res.Rep = rep
		results = append(results, res)
		progress(res)
		if w.Makes && res.Figures == nil {
			without[w.Log] = res
		}
		last := w.Log == "" || !slices.ContainsFunc(works[i+1:], func(later work.Work) bool { return later.Log == w.Log })
		if last && (!kept || len(without) > 0) {
			if err := os.RemoveAll(root); err != nil {
				return nil, err
			}
		}
	}
	return results, nil
}

// child has another process do a job.
func (f flags) child(ctx context.Context, job work.Job) work.Result {
	failed := func(err error) work.Result {
		return work.Result{Store: job.Store, Work: job.Work, Error: err.Error()}
	}
	if f.profile != "" {
		if err := os.MkdirAll(f.profile, 0o755); err != nil {
			return failed(err)
		}
		job.Profile = filepath.Join(f.profile, fmt.Sprintf("%s-%s-%d.pprof", strings.ReplaceAll(job.Store, "/", "-"), job.Work, job.Seed))
	}
	f.cold = job.Cold
	if job.Store == report.Before {
		f.program, job.Store = f.before, report.Ours
	}
	if reason := work.Lacks(job, adapters.All()); reason != "" {
		return work.Result{Store: job.Store, Work: job.Work, Skipped: reason}
	}
	text, err := json.Marshal(job)
	if err != nil {
		return failed(err)
	}
	line, err := f.process(ctx, filepath.Dir(job.Dir), work.ChildArgs(string(text))...)
	if err != nil {
		return failed(err)
	}
	var res work.Result
	if err := json.Unmarshal(line, &res); err != nil {
		return failed(fmt.Errorf("%q is no result: %w", tail(string(line)), err))
	}
	if f.program != "" && strings.HasPrefix(res.Error, "no workload") {
		res.Error, res.Skipped = "", "the workload is newer than this build"
	}
	return res
}

// process runs this program again, for something in a directory, and returns the last
// line that it prints.
func (f flags) process(ctx context.Context, dir string, args ...string) ([]byte, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if !f.cold {
		if err := read(dir); err != nil {
			return nil, err
		}
	}
	if err := settle(dir, f.warm); err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, f.limit)
	defer cancel()
	var out, stderr bytes.Buffer
	child := exec.CommandContext(ctx, cmp.Or(f.program, self), args...)
	child.Env = append(os.Environ(), work.ChildEnv+"=1")
	child.Stdout, child.Stderr = &out, &stderr
	// Processes that it has started hold on to its output.
	child.WaitDelay = 5 * time.Second
	if err := child.Run(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, tail(stderr.String()))
	}
	lines := bytes.Split(bytes.TrimSpace(out.Bytes()), []byte("\n"))
	return lines[len(lines)-1], nil
}

// read has the system read all files below a directory, since the host of a virtual machine may have
// taken from its page cache what one store's turn was too long ago for, and not another's.
func read(dir string) error {
	buffer := make([]byte, 1<<20)
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		file, err := os.Open(path)
		for err == nil {
			_, err = file.Read(buffer)
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return errors.Join(err, file.Close())
	})
}

// tail is the end of what a process has said.
func tail(text string) string {
	text = strings.TrimSpace(text)
	const most = 1000
	if len(text) > most {
		text = "..." + text[len(text)-most:]
	}
	return text
}

func progress(res work.Result) {
	var words []string
	for name, v := range res.Figures {
		words = append(words, fmt.Sprintf("%s=%.6g", name, v))
	}
	slices.Sort(words)
	text := strings.Join(words, " ")
	switch {
	case res.Error != "":
		text = "FAILED: " + res.Error
	case res.Skipped != "":
		text = "-: " + res.Skipped
	}
	fmt.Fprintf(os.Stderr, "%d %-20s %-20s %5.1fs %s\n", res.Rep+1, res.Store, res.Work, res.Took.Seconds(), text)
}

func versionOf(s work.Spec) string {
	switch {
	case s.Version != nil:
		return s.Version()
	case s.Module != "":
		return moduleVersion(s.Module)
	}
	return "this commit"
}
