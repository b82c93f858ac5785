// Package level reads the variables SEGLOG_TESTS, which chooses how much the tests try, and SEGLOG_SEED, which
// chooses their random cases. Importing it has no side effects.
//
// Each call reads the variable again. "go test" records only the variables that a running test reads, so with a
// value from the start of the program it would report a cached result of another level.
package level

import (
	"cmp"
	"fmt"
	"iter"
	"os"
	"slices"
	"strconv"
	"testing"
)

// Level is a value of SEGLOG_TESTS. Each level includes the lower ones.
type Level int

const (
	Quick Level = iota // the default: no slow tests, and a sample of each long list of cases
	Slow               // also the tests that take seconds
	Full               // every case of a long list, at full size
	Long               // the sizes that take many minutes
)

var names = []string{"quick", "slow", "full", "long"}

func (l Level) String() string { return names[l] }

// AtLeast reports whether this run has level l or a higher one.
func AtLeast(l Level) bool {
	name := cmp.Or(os.Getenv("SEGLOG_TESTS"), Quick.String())
	current := slices.Index(names, name)
	if current < 0 {
		exit("SEGLOG_TESTS is %q, but must be one of %q", name, names)
	}
	return Level(current) >= l
}

// Require skips the test below level l.
func Require(tb testing.TB, l Level) {
	tb.Helper()
	if !AtLeast(l) {
		tb.Skipf("set SEGLOG_TESTS=%s to run this test", l)
	}
}

// Seed returns SEGLOG_SEED, which tests add to their seeds. It is 0 by default, so each run tries the same cases.
func Seed() uint64 {
	text := cmp.Or(os.Getenv("SEGLOG_SEED"), "0")
	seed, err := strconv.ParseUint(text, 10, 30)
	if err != nil {
		exit("SEGLOG_SEED is %q, but must be a number from 0 to %d", text, 1<<30-1)
	}
	return seed
}

// Seeds yields n consecutive seeds, starting at Seed.
func Seeds[N int | uint64](n N) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		first := Seed()
		for i := range uint64(n) {
			if !yield(first + i) {
				return
			}
		}
	}
}

func exit(format string, args ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", args...)
	os.Exit(2)
}
