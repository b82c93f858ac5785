// Package effort keeps a plain "go test ./..." short. In a package of tests that imports it,
// long lists of cases are sampled and temporary files lie in memory. CI runs the rest.
// It imports nothing of seglog, so the tests of every package can use it.
package effort

import (
	"flag"
	"iter"
	"runtime/debug"

	_ "pgregory.net/rapid" // so that every package of tests accepts its flags
)

var sample = flag.Int("sample", 11, "of long lists of cases, try every nth; 1 tries them all, at full size")

func init() {
	// The command line is parsed later, and overrides this.
	if err := flag.Set("rapid.checks", "15"); err != nil {
		panic(err)
	}
	debug.SetGCPercent(400) // the heaps of tests are tiny, and would be collected all the time
	tempInMemory()
}

// Tries reports whether this run tries case i of a long list.
func Tries(i int) bool { return i%*sample == 0 }

// Share returns about how many of n cases this run tries.
func Share(n int) int { return n / *sample }

// Size returns full with -sample 1, and small otherwise.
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
