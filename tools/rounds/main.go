//go:build unix

// Command rounds is the program behind .ci/long. It runs the jobs of .ci/jobs on a fixed commit, and saves the
// result of each, so that the next call continues the round.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"syscall"
	"text/tabwriter"
	"time"
)

const usage = `usage: .ci/long [flags] [NAME...]

Continues the round, which needs one pass of every job. After a complete round
it starts the next one, on HEAD and with a new seed. Failed jobs run first, and
then those whose last pass is the oldest.

A NAME selects the job NAME and the jobs NAME-*. These run again if they have
passed only on an earlier commit of the round.

Calls that run at the same time share the jobs.

`

var (
	budget   = flag.Duration("for", 0, "start only jobs that are expected to end within this `time`, such as 100m")
	status   = flag.Bool("status", false, "show what is left, and run nothing")
	revision = flag.String("commit", "", "move the round to this `revision`, and keep its passes and its seed")
	newRound = flag.Bool("new", false, "start a new round now")
	stateDir = flag.String("dir", "", "keep results, logs and the checkout in this `directory` (default: in the user's cache)")
)

func main() {
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	var names []string
	flag.Parse()
	for flag.NArg() > 0 { // flags may follow names
		names = append(names, flag.Arg(0))
		_ = flag.CommandLine.Parse(flag.Args()[1:]) // exits on an error
	}
	if err := run(names); err != nil {
		fmt.Fprintln(os.Stderr, ".ci/long:", err)
		os.Exit(1)
	}
}

func run(names []string) error {
	if *budget < 0 {
		return errors.New("--for must not be negative")
	}
	w, err := openWorkspace(*stateDir)
	if err != nil {
		return err
	}
	if *status {
		return showStatus(w, names)
	}
	lock, err := w.claimCheckout()
	if err != nil {
		return err
	}
	defer lock.Close()

	var jobs []job
	r, err := w.update(func(r *round) (err error) {
		if err = prepareRound(w, r, names); err == nil {
			jobs, err = r.selectJobs(names)
		}
		return err
	})
	if err != nil {
		return err
	}
	printHeading(w, r)
	if err := runJobs(w, r, r.pending(jobs, len(names) > 0)); err != nil {
		return err
	}
	r, err = w.load()
	if err != nil {
		return err
	}
	printLeft(w, r)
	for _, j := range jobs {
		if outcome := r.outcome(j); outcome == failed || outcome == flaky {
			return errors.New("a job has failed")
		}
	}
	return nil
}

// prepareRound makes r the round to continue, with the jobs of its commit.
func prepareRound(w workspace, r *round, names []string) (err error) {
	commit := r.Commit
	complete := len(r.left()) == 0
	if *newRound || r.Number == 0 || complete && len(names) == 0 {
		r.startNext()
		commit = "HEAD"
	}
	r.Commit, err = resolve(cmp.Or(*revision, commit))
	if err != nil {
		return fmt.Errorf("%w; --commit chooses another commit", err)
	}
	if err := w.checkOut(r.Commit); err != nil {
		return err
	}
	r.Jobs, err = listJobs(w.checkout)
	return err
}

func runJobs(w workspace, r *round, jobs []job) error {
	start := time.Now()
	var tooLong []string
	for _, j := range jobs {
		if *budget > 0 && time.Since(start)+r.estimate(j) > *budget {
			tooLong = append(tooLong, j.Name)
			continue
		}
		if err := runUnlessTaken(w, j, r.Results[j.Name]); err != nil {
			return err
		}
	}
	if len(tooLong) > 0 {
		fmt.Printf("not started, because they would not end within %v: %v\n", *budget, tooLong)
	}
	return nil
}

// runUnlessTaken runs a job on the round's current commit, unless another call is running it, or has run it since
// it had the result `before`.
func runUnlessTaken(w workspace, j job, before result) error {
	lock, err := w.lock(j.Name, syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		fmt.Printf("%s: running in another call\n", j.Name)
		return nil
	} else if err != nil {
		return err
	}
	defer lock.Close()
	r, err := w.load()
	if err != nil {
		return err
	}
	now := r.Results[j.Name]
	if !now.Pass.End.Equal(before.Pass.End) || !now.Failure.End.Equal(before.Failure.End) {
		return nil
	}

	fmt.Printf("%s: started, about %s; output in %s\n", j.Name, minutes(r.estimate(j)), w.log(j))
	start := time.Now()
	ok, err := w.runJob(r, j)
	if err != nil {
		return err
	}
	took := time.Since(start)
	a := attempt{Round: r.Number, Commit: r.Commit, Seed: r.Seed, End: time.Now(), Seconds: took.Seconds()}
	r, err = w.update(func(r *round) error {
		r.record(j, ok, a)
		return nil
	})
	if err != nil {
		return err
	}
	fmt.Printf("%s: %s after %v\n", j.Name, r.outcome(j), took.Round(time.Second))
	if !ok {
		printFailure(w, r, j)
	}
	return nil
}

func showStatus(w workspace, names []string) error {
	r, err := w.load()
	if err != nil {
		return err
	}
	if r.Number == 0 {
		fmt.Println("no round has started; .ci/long --for 100m starts one")
		r.Jobs, err = listJobs(".")
		if err != nil {
			return err
		}
	} else {
		printHeading(w, r)
	}
	jobs, err := r.selectJobs(names)
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "JOB\tRESULT\tESTIMATE\tLAST PASS")
	for _, j := range jobs {
		last := "never"
		if pass := r.Results[j.Name].Pass; pass.Round > 0 {
			last = fmt.Sprintf("%s on %.8s", pass.End.Format(time.DateTime), pass.Commit)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", j.Name, r.outcome(j), minutes(r.estimate(j)), last)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	printLeft(w, r)
	return nil
}

func printHeading(w workspace, r *round) {
	fmt.Printf("round %d, commit %.8s, seed %d, in %s\n", r.Number, r.Commit, r.Seed, w.dir)
	if head, err := resolve("HEAD"); err == nil && head != r.Commit {
		fmt.Printf("HEAD is %.8s, which is not tested; --commit HEAD moves the round there\n", head)
	}
}

func printLeft(w workspace, r *round) {
	left := r.left()
	if len(left) == 0 {
		fmt.Printf("round %d is complete\n", r.Number)
		return
	}
	var total time.Duration
	for _, j := range left {
		total += r.estimate(j)
		if r.outcome(j) != notRun {
			fmt.Printf("%s: %s\n", j.Name, r.outcome(j))
			printFailure(w, r, j)
		}
	}
	fmt.Printf("%d of %d jobs left, about %s\n", len(left), len(r.Jobs), minutes(total))
}

func printFailure(w workspace, r *round, j job) {
	failure := r.Results[j.Name].Failure
	fmt.Printf("  output: %s\n", w.failureLog(j))
	fmt.Printf("  repeat: git checkout %.8s && SEGLOG_SEED=%d .ci/run %s\n", failure.Commit, failure.Seed, j.Name)
}

func minutes(d time.Duration) string { return fmt.Sprintf("%.0f min", max(1, d.Minutes())) }
