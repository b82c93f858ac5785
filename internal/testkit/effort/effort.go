// Package effort sizes tests by their [level.Level], which keeps a plain "go test ./..." short. A test package
// that imports it also does not wait for the drive: on Linux its temporary files are in memory, and on macOS a sync
// does not flush the drive's cache. Of the product it imports only package vfs, so the tests of every other package can
// use it.
package effort

import (
	"flag"
	"io/fs"
	"iter"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"

	_ "pgregory.net/rapid" // so that every package of tests accepts its flags

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/vfs"
)

func init() {
	// These are only defaults. The command line is parsed later and overrides them.
	seed := strconv.FormatUint(1+level.Seed(), 10) // for 0, rapid would draw a seed
	for name, value := range map[string]string{"rapid.checks": "15", "rapid.seed": seed} {
		if err := flag.Set(name, value); err != nil {
			panic(err)
		}
	}
	debug.SetGCPercent(400) // test heaps are tiny, so the default would collect constantly
	tempInMemory()
	vfs.SkipDriveFlush = true
}

// stride is the distance between the cases that this run tries from a long list.
func stride() int { return Size(11, 1) }

// Tries reports whether this run tries case i of a long list.
func Tries(i int) bool { return i%stride() == 0 }

// Share returns the approximate number of cases that this run tries from a list of n.
func Share(n int) int { return n / stride() }

// Size returns the argument `full` from the level full on, and `small` below it.
func Size[T any](small, full T) T {
	if level.AtLeast(level.Full) {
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

// Long returns the argument `long` at the level long, and `short` below it.
func Long[T any](short, long T) T {
	if level.AtLeast(level.Long) {
		return long
	}
	return short
}

// Quick returns the argument `quick` at the default level, and `other` above it.
func Quick[T any](quick, other T) T {
	if level.AtLeast(level.Slow) {
		return other
	}
	return quick
}

// Slow skips a test that takes seconds at the default level.
func Slow(tb testing.TB) {
	tb.Helper()
	level.Require(tb, level.Slow)
}

// DependOn makes "go test" discard the cached result when a file below dir changes. A test calls it if it runs
// the go command on source that the test itself does not import.
func DependOn(tb testing.TB, dir string) {
	tb.Helper()
	// For each directory that a test opens, Go records the sizes and times of its files.
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && slices.Contains([]string{".git", "interop"}, entry.Name()) {
			return fs.SkipDir
		}
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}
}

// Overlap makes n the default of -parallel, unless there are more cores. A package whose parallel tests mostly
// wait for timers calls it in TestMain.
func Overlap(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
