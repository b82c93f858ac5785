// Command limits runs inputs for docs/reference/limits.md at one size and at ten times that size, and
// prints how time, allocation and counted steps grow. It fails if something grows more than
// 1.5 times as fast as its input, unless the row gives a reason.
//
// Built with -cover -covermode=atomic, it counts the blocks of code that run, and ignores time.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// A row is one kind of input. Its run prepares an input of size n, calls measure once, and panics
// if the outcome is wrong.
type row struct {
	name       string
	small, n   int  // the size in tests, and here
	flat       bool // allocation and steps must not grow with the input
	run        func(t *trial, n int)
	slowReason string // why time may grow faster than the input
}

// cache excuses the time of a row, and not the blocks of code that it runs.
const cache = "the blocks grow with the input; each takes longer in more memory"

// A trial is one run of a row.
type trial struct {
	dir     string
	counter atomic.Int64 // wake-ups, or bytes read
	cost
}

type cost struct {
	time                 time.Duration
	bytes, steps, blocks int64
}

func (t *trial) measure(f func()) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&before)
	t.counter.Store(0)
	counts := counting()
	began := time.Now()
	f()
	t.time, t.steps = time.Since(began), t.counter.Load()
	runtime.ReadMemStats(&after)
	t.bytes = int64(after.TotalAlloc - before.TotalAlloc)
	if counts {
		t.blocks = blocksRun()
	}
}

// try returns the fastest of some trials.
func (r row) try(n, trials int) (best cost) {
	for i := range trials {
		t := &trial{dir: must(os.MkdirTemp("", "limits"))}
		func() {
			defer os.RemoveAll(t.dir)
			r.run(t, n)
		}()
		if i == 0 || t.time < best.time {
			best = t.cost
		}
	}
	return best
}

// judge compares what does not depend on the load of the machine.
func (r row) judge(one, ten cost) error {
	const noise = 2 << 20 // buffers that come and go with the garbage collector
	most := func(n int64) int64 {
		if r.flat {
			return n * 3 / 2
		}
		return n * 15
	}
	if ten.bytes > most(one.bytes)+noise || ten.steps > most(one.steps) {
		return fmt.Errorf("%s: %d bytes and %d steps grow to %d and %d", r.name, one.bytes, one.steps, ten.bytes, ten.steps)
	}
	if ten.blocks > 15*one.blocks && (r.slowReason == "" || r.slowReason == cache) {
		return fmt.Errorf("%s: %d blocks of code grow to %d", r.name, one.blocks, ten.blocks)
	}
	return nil
}

var (
	only       = flag.String("only", "", "run the rows whose name matches this regular expression")
	trials     = flag.Int("trials", 3, "runs of each size; the fastest counts")
	small      = flag.Bool("small", false, "count blocks at the sizes of the test")
	blocksFile = flag.String("blocks", "", "the output of a run that has counted blocks, for the table")
)

func main() {
	flag.Parse()
	all, run := slices.Concat(rows(), slowRows()), row.count
	if counting() {
		provesCounting()
	} else {
		expect(!*small, "-small goes with go run -cover -covermode=atomic")
		all, run = append(all, logtoolRows()...), row.time
		fmt.Println("| input | n | ms at n | at 10 n | growth | of blocks | MB allocated at n | at 10 n | reason |")
		fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: | --- |")
	}
	var errs []error
	wanted := must(regexp.Compile(*only))
	for _, r := range all {
		if *small {
			r.n = r.small
		}
		if wanted.MatchString(r.name) && r.n > 0 {
			errs = append(errs, run(r))
		}
	}
	expect(len(errs) > 0, "a row matches -only")
	if err := errors.Join(errs...); err != nil {
		log.Fatal(err)
	}
}

func (r row) count() error {
	one, ten := r.try(r.n, 1), r.try(10*r.n, 1)
	fmt.Printf("%s\t%.1f\n", r.name, float64(ten.blocks)/float64(one.blocks))
	return r.judge(one, ten)
}

// counted finds what count has printed.
func (r row) counted() string {
	if *blocksFile != "" {
		for line := range strings.Lines(string(must(os.ReadFile(*blocksFile)))) {
			if growth, ok := strings.CutPrefix(line, r.name+"\t"); ok {
				return strings.TrimSpace(growth)
			}
		}
	}
	return ""
}

func (r row) time() error {
	one, ten := r.try(r.n, max(1, *trials)), r.try(10*r.n, max(1, *trials))
	// A slow moment of the machine passes, and a square stays. Both sizes are timed anew, since
	// only the short run can fit into a lucky moment.
	for again := 3; again > 0 && r.slowReason == "" && ten.time > 15*one.time; again-- {
		one.time, ten.time = r.try(r.n, 1).time, r.try(10*r.n, 1).time
	}
	growth := ten.time.Seconds() / one.time.Seconds()
	fmt.Printf("| %s | %d | %.2f | %.2f | %.1f | %s | %.1f | %.1f | %s |\n", r.name, r.n,
		one.time.Seconds()*1e3, ten.time.Seconds()*1e3, growth, r.counted(), float64(one.bytes)/1e6, float64(ten.bytes)/1e6, r.slowReason)
	if growth > 15 && r.slowReason == "" {
		return fmt.Errorf("%s: time grows %.0f times", r.name, growth)
	}
	return r.judge(one, ten)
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

// refused checks that an error is short and names the limit.
func refused(err error, name string) {
	text := fmt.Sprint(err)
	expect(strings.Contains(text, name) && len(text) < 1000, fmt.Sprintf("a short error that names %s, got %.1000s", name, text))
}
