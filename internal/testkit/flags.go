package testkit

import (
	"flag"
	"time"

	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
)

var RaceRounds = flag.Int("race.rounds", 1, "how many times longer the tests of readers and writers at once take")

var (
	CrashStates = flag.Int("crash.states", 8, "disk states to try at each crash point")
	FaultsEvery = flag.Int("faults.every", 67, "of the failures of calls that take long to try, try every nth; 1 tries them all")
	CrashSeeds  = flag.Uint64("crash.seeds", 2, "random histories to try")
)

var (
	HandleLogs     = flag.Int("handles.logs", 15, "logs of which each segment is read")
	HandleSegments = flag.Int("handles.segments", 20, "segments of each of them")
)

var (
	Histories    = flag.Int("histories", 40, "random histories of failures and crashes to try")
	HistorySeeds = flag.Uint64("histories.from", 1+level.Seed(), "seed of the first")
)

var KillRounds = flag.Int("kill.rounds", 4, "how often to kill a writing process")

var SoakTime = flag.Duration("soak", 500*time.Millisecond, "how long appenders, readers and all the rest work on one log")

// The model tests do real I/O, so by default they try fewer histories than tests in other packages.
// The command line is parsed later and overrides this default.
func init() {
	if err := flag.Set("rapid.checks", "5"); err != nil {
		panic(err)
	}
}

// Ahead is the flag -ahead. With 4096, every log is written through mmap almost from the first byte.
// With -1, mmap is disabled for reads and writes.
var Ahead = flag.Int64("ahead", 0, "what Options.AheadBytes is unless a test says: 4096, or -1 for never, and no LookupBytes then")

// InSample reports whether this run tries case i of a long list.
func InSample(i int) bool { return effort.Tries(i) }

// SampleCrashes wraps the function `check` so that it runs only for the crash points that InSample
// selects.
func SampleCrashes(check func(logtest.Crash)) func(logtest.Crash) {
	return func(c logtest.Crash) {
		if InSample(int(c.Before.N)) {
			check(c)
		}
	}
}

func init() {
	flag.Int64Var(&resume.Interval, "resume.bytes", resume.Interval, "bytes between two resume points; with 300 the small logs of tests have some")
}
