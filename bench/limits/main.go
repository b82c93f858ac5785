// Command limits runs inputs for docs/limits.md at one size and at ten times that size, and
// prints how time, allocation and counted steps grow. It fails if something grows more than
// 1.5 times as fast as its input, unless the row gives a reason.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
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

// square begins the reason of a row whose work, and so its allocation, is known to be quadratic.
const square = "quadratic: "

// A trial is one run of a row.
type trial struct {
	dir     string
	counter atomic.Int64 // wake-ups, or bytes read
	cost
}

type cost struct {
	time         time.Duration
	bytes, steps int64
}

func (t *trial) measure(f func()) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&before)
	t.counter.Store(0)
	began := time.Now()
	f()
	t.time, t.steps = time.Since(began), t.counter.Load()
	runtime.ReadMemStats(&after)
	t.bytes = int64(after.TotalAlloc - before.TotalAlloc)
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
		if strings.HasPrefix(r.slowReason, square) {
			return n * 150
		}
		return n * 15
	}
	if ten.bytes > most(one.bytes)+noise || ten.steps > most(one.steps) {
		return fmt.Errorf("%s: %d bytes and %d steps grow to %d and %d", r.name, one.bytes, one.steps, ten.bytes, ten.steps)
	}
	return nil
}

func main() {
	only := flag.String("only", "", "run the rows whose name contains this")
	trials := flag.Int("trials", 3, "runs of each size; the fastest counts")
	flag.Parse()
	status := 0
	fmt.Println("| input | n | ms at n | at 10 n | growth | MB allocated at n | at 10 n | reason |")
	fmt.Println("| --- | ---: | ---: | ---: | ---: | ---: | ---: | --- |")
	for _, r := range append(rows(), logtoolRows()...) {
		if !strings.Contains(r.name, *only) {
			continue
		}
		one, ten := r.try(r.n, max(1, *trials)), r.try(10*r.n, max(1, *trials))
		growth := ten.time.Seconds() / one.time.Seconds()
		fmt.Printf("| %s | %d | %.2f | %.2f | %.1f | %.1f | %.1f | %s |\n", r.name, r.n,
			one.time.Seconds()*1e3, ten.time.Seconds()*1e3, growth, float64(one.bytes)/1e6, float64(ten.bytes)/1e6, r.slowReason)
		err := r.judge(one, ten)
		if growth > 15 && r.slowReason == "" {
			err = fmt.Errorf("%s: time grows %.0f times", r.name, growth)
		}
		if err != nil {
			log.Print(err)
			status = 1
		}
	}
	os.Exit(status)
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
