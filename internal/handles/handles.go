// Package handles keeps track of the segments that have files open. The search for files to
// close visits only those, however many segments and logs there are.
package handles

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/segment"
)

// Dir tracks the logs that share one limit. The zero value is ready.
type Dir struct {
	Closing sync.Mutex // held by the one who closes idle segments

	count atomic.Int64
	logs  clock[*Log] // those with an open segment
}

// Count is the number of open segments in all logs.
func (d *Dir) Count() int64 { return d.count.Load() }

// Reclaim parks logs until target segments are open. The first round closes those unused
// since the last call, and the second all that are idle. With flush, a third syncs and closes
// the rest. The caller holds Closing.
func (d *Dir) Reclaim(target int64, flush bool) {
	rounds := 2
	if flush {
		rounds = 3
	}
	for round := range rounds {
		for left := d.logs.len(); left > 0 && d.Count() > target; left-- {
			if l, ok := d.logs.next(); ok {
				l.park(round == 2)
			}
		}
	}
}

// GiveUp has all logs with open segments close what they can, because descriptors are short.
func (d *Dir) GiveUp(flush bool) {
	for _, l := range d.logs.all() {
		l.giveUp(flush)
	}
}

// Log tracks the segments of one log. It is a segment.Tracker. The zero value is ready.
type Log struct {
	Closing sync.Mutex // held by the one who closes idle segments

	counting      sync.Mutex // keeps count and dir.logs in step
	count         atomic.Int64
	open, resting clock[*segment.Segment]

	dir          *Dir // nil for a log on its own
	park, giveUp func(flush bool)
}

// Join makes the log count in d, which calls park to close its idle files, and giveUp to close
// all that are not in use. Call it before the log opens a segment.
func (l *Log) Join(d *Dir, park, giveUp func(flush bool)) { l.dir, l.park, l.giveUp = d, park, giveUp }

// Count is the number of open segments.
func (l *Log) Count() int64 { return l.count.Load() }

// Add implements segment.Counter.
func (l *Log) Add(delta int64) int64 {
	l.counting.Lock()
	defer l.counting.Unlock()
	n := l.count.Add(delta)
	if l.dir != nil {
		l.dir.count.Add(delta)
		l.dir.logs.set(l, n > 0)
	}
	return n
}

// Track implements segment.Tracker.
func (l *Log) Track(s *segment.Segment, open, resting bool) {
	l.open.set(s, open)
	l.resting.set(s, resting)
}

// Candidates yields each open segment once. After each it yields one that rests, since that
// may have to give up its mappings for the other.
func (l *Log) Candidates() iter.Seq[*segment.Segment] {
	return func(yield func(*segment.Segment) bool) {
		resting := l.resting.len()
		for i, s := range l.open.all() {
			if !yield(s) {
				return
			}
			if i >= resting {
				continue
			}
			if s, ok := l.resting.next(); ok && !yield(s) {
				return
			}
		}
	}
}
