// Package effort keeps a plain "go test ./..." short. In a test package that imports it, only a sample
// of each long list of cases is run, and temporary files are kept in memory. .ci/long runs all cases.
// Package effort imports no other seglog package, so the tests of every package can use it.
package effort

import (
	"flag"
	"iter"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	_ "pgregory.net/rapid" // so that every package of tests accepts its flags
)

var sample = flag.Int("sample", 11, "of long lists of cases, try every nth; 1 tries them all, at full size")

func init() {
	// These are only defaults. The command line is parsed later and overrides them.
	// With the fixed seed, a commit has the same result in each run. -rapid.seed 0 draws a new one.
	for name, value := range map[string]string{"rapid.checks": "15", "rapid.seed": "1"} {
		if err := flag.Set(name, value); err != nil {
			panic(err)
		}
	}
	debug.SetGCPercent(400) // test heaps are tiny, so the default would collect constantly
	tempInMemory()
	disableResultCache()
}

// disableResultCache stops the log of opened files, without which "go test" caches no result. Go would resolve
// each path in that log, which takes a sixth of these tests' time.
func disableResultCache() {
	os.Args = slices.DeleteFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.testlogfile=") })
}

// Tries reports whether this run tries case i of a long list.
func Tries(i int) bool { return i%*sample == 0 }

// Share returns the approximate number of cases that this run tries from a list of n.
func Share(n int) int { return n / *sample }

// Size returns the argument `full` if the tests run with -sample 1, and `small` otherwise.
func Size[T any](small, full T) T {
	if *sample == 1 {
		return full
	}
	return small
}

// Some yields the cases that this run tries.
func Some[T any](cases iter.Seq[T]) iter.Seq[T] {
	return func(yield func(T) bool) {
		i := 0
		for c := range cases {
			if Tries(i) && !yield(c) {
				return
			}
			i++
		}
	}
}

// Long returns the argument `full` if the tests run with -sample 1 and SEGLOG_LONG, as in .ci/long, and
// `short` otherwise.
func Long[T any](short, full T) T {
	if *sample == 1 && os.Getenv("SEGLOG_LONG") != "" {
		return full
	}
	return short
}

// Extended skips a test that takes seconds in a plain "go test". The test runs with any of SEGLOG_EXTENDED,
// -sample 1, -run and -race. CI runs every such test.
func Extended(tb testing.TB) {
	if os.Getenv("SEGLOG_EXTENDED") == "" && *sample != 1 && flag.Lookup("test.run").Value.String() == "" && !Race {
		tb.Skip("slow; set SEGLOG_EXTENDED to run it")
	}
}

// Slow is like Extended, and also skips the test under the race detector, unless SEGLOG_RACE_SLOW is set. It is
// for tests that do nearly all their work in one goroutine.
func Slow(tb testing.TB) {
	Extended(tb)
	if Race && os.Getenv("SEGLOG_RACE_SLOW") == "" {
		tb.Skip("slow under the race detector; set SEGLOG_RACE_SLOW to run it")
	}
}

// Overlap makes n the default of -parallel, unless there are more cores. A package whose parallel tests mostly
// wait for timers calls it in TestMain.
func Overlap(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
