// Command features times each command of logtool and each feature of the library, on a directory, through kafka://
// and on a store. Each row stands beside a peer or a floor, and has the ratio of their medians for each input.
//
// The first run of each side is not timed, and checks that its result is complete. No time makes the program fail.
// It needs kcat and grep.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

var (
	only        = flag.String("only", "", "measure only the rows whose `regexp` matches")
	onlyInputs  = flag.String("inputs", "", "use only the inputs whose `regexp` matches")
	scale       = flag.Float64("scale", 1, "multiply the number of records of each input")
	repetitions = flag.Int("reps", 3, "timed runs of each side")
	parent      = flag.String("dir", "", "`directory` for 3 GB of temporary files (default: the system's)")
	logtoolPath = flag.String("logtool", "", "the logtool to measure (default: built from this tree)")
	verbose     = flag.Bool("v", false, "print the times of each cell to stderr")
)

var ctx = context.Background()

// A row compares some work with a peer or a floor.
type row struct {
	name   string
	work   func(*trial)
	beside side
	target float64 // 0 if there is none
}

// A side is a peer or a floor.
type side struct {
	name string
	work func(*trial)
}

// A trial is one run of some work. The work prepares what it needs, and calls measure once. It panics on a failure.
type trial struct {
	*input
	scratch  string // an empty directory
	checking bool   // the run is not timed, and checks what is too dear to check otherwise
	took     time.Duration
	cleanups []func()
}

func (t *trial) measure(f func()) {
	began := time.Now()
	f()
	t.took = time.Since(began)
}

// atEnd runs f after the work, as a defer statement would.
func (t *trial) atEnd(f func()) { t.cleanups = append(t.cleanups, f) }

func (t *trial) path(name string) string { return filepath.Join(t.scratch, name) }

func (in *input) try(work func(*trial), checking bool) time.Duration {
	t := &trial{input: in, scratch: must(os.MkdirTemp(in.root, "trial")), checking: checking}
	defer func() {
		for _, f := range slices.Backward(t.cleanups) {
			f()
		}
		check(os.RemoveAll(t.scratch))
	}()
	runtime.GC()
	work(t)
	expect(t.took > 0 || checking, "the work is measured")
	return t.took
}

// compare returns the median times of both sides, which take turns.
func (r row) compare(in *input, repetitions int) (work, beside time.Duration) {
	in.try(r.work, true)
	in.try(r.beside.work, true)
	var works, besides []time.Duration
	for range max(1, repetitions) {
		works, besides = append(works, in.try(r.work, false)), append(besides, in.try(r.beside.work, false))
	}
	slices.Sort(works)
	slices.Sort(besides)
	return works[len(works)/2], besides[len(besides)/2]
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	chosen, chosenInputs := must(regexp.Compile(*only)), must(regexp.Compile(*onlyInputs))
	rows := slices.DeleteFunc(slices.Concat(directoryRows(), storeRows(), brokerRows(), libraryRows(), consumerRows(), tableRows()),
		func(r row) bool { return !chosen.MatchString(r.name) })
	shapes := slices.DeleteFunc(shapes(*scale), func(s shape) bool { return !chosenInputs.MatchString(s.String()) })
	if len(rows) == 0 || len(shapes) == 0 {
		log.Fatal("-only matches no row, or -inputs no input")
	}
	root := must(os.MkdirTemp(*parent, "features"))
	defer os.RemoveAll(root)
	findTools(root)

	lines := make([]string, len(rows))
	header := "| work | beside | target | time, first input |"
	for i, s := range shapes {
		header += " " + s.String() + " |"
		in := newInput(root, s)
		for j, r := range rows {
			work, beside := r.compare(in, *repetitions)
			ratio := work.Seconds() / beside.Seconds()
			if *verbose {
				log.Printf("%s; %s: %s beside %s, %s", s, r.name, milliseconds(work), milliseconds(beside), rounded(ratio))
			}
			if i == 0 {
				lines[j] = fmt.Sprintf("| %s | %s | %s | %s |", r.name, r.beside.name, rounded(r.target), milliseconds(work))
			}
			lines[j] += " " + rounded(ratio) + " |"
		}
		in.remove()
	}
	fmt.Printf("%s\n| --- | --- |%s\n%s\n", header, strings.Repeat(" ---: |", 2+len(shapes)), strings.Join(lines, "\n"))
}

func milliseconds(d time.Duration) string { return rounded(d.Seconds()*1e3) + " ms" }

func rounded(x float64) string {
	switch {
	case x == 0:
		return ""
	case x < 1:
		return fmt.Sprintf("%.2f", x)
	case x < 10:
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.0f", x)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func expect(holds bool, what string) {
	if !holds {
		panic("expected: " + what)
	}
}

func expectCount(got, want int) { expect(got == want, fmt.Sprintf("a count of %d, got %d", want, got)) }
