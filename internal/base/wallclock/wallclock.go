// Package wallclock keeps a forward step of the system clock from making data expire early. Whatever deletes by
// comparing a stored time with the clock passes its limit through Extend.
//
// A step is a change of the wall clock that the monotonic clock does not follow. A clock that is set wrong, one that is
// corrected, and the end of a suspend all look the same. So a step is ignored only until the process has run for the
// limit since. By then all that was stored before the step has expired anyway.
package wallclock

import (
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// leastStep is the smallest change that counts as a step. It is far larger than the drift between two readings.
	leastStep = time.Minute
	// maxLevels limits the memory for steps. Beyond it, the oldest step counts as long as the second does.
	maxLevels = 1024
)

// Source reads the wall clock, and the time for which the process has run.
type Source func() (wall time.Time, running time.Duration)

// steps is what a Source has shown so far. Levels are sums of steps, in milliseconds.
type steps struct {
	origin  int64 // the wall clock minus the running time, at the last reading
	level   int64
	earlier []level // those below the current one; ascending in both fields
}

type level struct {
	millis int64
	ended  time.Duration // the running time at which it was seen to have ended
}

var began = time.Now()

var process = struct {
	sync.Mutex
	steps
	simulated Source
}{steps: steps{origin: began.UnixMilli()}}

// Extend returns a limit of age, plus the forward steps that the clock has made within that time and has not taken
// back. A limit of 0 or less stays the same.
func Extend(limit time.Duration) time.Duration {
	step, _ := Step(limit)
	return limit + step
}

// Step returns what Extend adds to a limit, and for how much longer it adds anything.
func Step(limit time.Duration) (step, left time.Duration) {
	if limit <= 0 {
		return 0, 0
	}
	process.Lock()
	defer process.Unlock()
	wall, running := time.Now(), time.Since(began)
	if process.simulated != nil {
		wall, running = process.simulated()
	} else if wall == wall.Round(0) && wall.Year() < 2157 { // before that year, only testing/synctest has no monotonic reading
		return 0, 0
	}
	process.observe(wall, running)
	return process.within(limit, running)
}

func (s *steps) observe(wall time.Time, running time.Duration) {
	origin := wall.UnixMilli() - running.Milliseconds()
	change, least := origin-s.origin, leastStep.Milliseconds()
	s.origin = origin
	if -least < change && change < least {
		return
	}
	s.earlier = append(s.earlier, level{s.level, running})
	s.level += change
	s.earlier = slices.DeleteFunc(s.earlier, func(l level) bool { return s.level-l.millis < least })
	if len(s.earlier) > maxLevels {
		s.earlier[1].millis = s.earlier[0].millis
		s.earlier = slices.Delete(s.earlier, 0, 1)
	}
}

func (s *steps) within(limit, running time.Duration) (step, left time.Duration) {
	i := slices.IndexFunc(s.earlier, func(l level) bool { return running-l.ended < limit })
	if i < 0 {
		return 0, 0
	}
	millis := min(s.level-s.earlier[i].millis, (math.MaxInt64 - limit).Milliseconds())
	return time.Duration(millis) * time.Millisecond, limit - (running - s.earlier[len(s.earlier)-1].ended)
}

// Simulate makes this package read another clock until restore is called. It affects the whole process, so it is for
// tests that do not run in parallel.
func Simulate(read Source) (restore func()) {
	process.Lock()
	defer process.Unlock()
	before := process.steps
	wall, running := read()
	process.steps, process.simulated = steps{origin: wall.UnixMilli() - running.Milliseconds()}, read
	return func() {
		process.Lock()
		defer process.Unlock()
		process.steps, process.simulated = before, nil
	}
}
