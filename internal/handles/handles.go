// Package handles keeps track of the segments that have files open. The search for files to
// close visits only those, however many segments and logs there are.
package handles

import (
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/segment"
)

// Dir tracks the logs that share one limit. The zero value is ready.
type Dir struct {
	Closing sync.Mutex // held while closing idle segments

	count   atomic.Int64
	logs    clock[*Log] // those with an open segment
	ceiling atomic.Pointer[ceiling]
	random  rand.PCG // guarded by Closing
}

// Count is the number of open segments in all logs.
func (d *Dir) Count() int64 { return d.count.Load() }

// Limit returns configured, or less for a minute after the process ran short of descriptors.
// Otherwise the logs would open files until the next shortage, and then close all of them again.
func (d *Dir) Limit(configured int64) int64 {
	c := d.ceiling.Load()
	if c == nil {
		return configured
	}
	if time.Since(c.since) > time.Minute {
		d.ceiling.CompareAndSwap(c, nil)
	}
	return min(configured, c.limit)
}

type ceiling struct {
	limit int64
	since time.Time
}

// sampleSize is how many logs Reclaim compares at a time.
const sampleSize = 64

// Reclaim closes the files of logs until at most target segments are open. The caller holds
// Closing.
//
// It takes random samples of the logs. LRU would be the worst choice for a writer that cycles
// through all partitions: each append would find its files closed.
//
// In a sample, the first round closes segments that were not used since the last visit, and the
// second all that are idle. With flush, a third syncs and closes the rest.
func (d *Dir) Reclaim(target int64, flush bool) {
	for logs := d.logs.all(); len(logs) > 0 && d.Count() > target; {
		n := min(sampleSize, len(logs))
		for i := range n {
			j := i + int(d.random.Uint64()%uint64(len(logs)-i))
			logs[i], logs[j] = logs[j], logs[i]
		}
		d.reclaimFrom(logs[:n], target, flush)
		logs = logs[n:]
	}
}

func (d *Dir) reclaimFrom(sample []*Log, target int64, flush bool) {
	for range 2 {
		for _, l := range sample {
			if d.Count() <= target {
				return
			}
			if l.Count() > 0 {
				l.park(false)
			}
		}
	}
	sample = slices.DeleteFunc(sample, func(l *Log) bool { return l.Count() == 0 })
	for flush && len(sample) > 0 && d.Count() > target {
		n := min(len(sample), int(max(0, d.Count()-target)))
		var syncs sync.WaitGroup // the file system commits concurrent syncs together
		for _, l := range sample[:n] {
			syncs.Go(func() { l.park(true) })
		}
		syncs.Wait()
		sample = sample[n:]
	}
}

// GiveUp makes all logs with open segments close what they can, because descriptors are short.
func (d *Dir) GiveUp(flush bool) {
	if open := d.Count(); open > sampleSize && d.ceiling.Load() == nil {
		d.ceiling.Store(&ceiling{open - open/4, time.Now()})
	}
	for _, l := range d.logs.all() {
		l.giveUp(flush)
	}
}

// Log tracks the segments of one log. It is a segment.Tracker. The zero value is ready.
type Log struct {
	Closing sync.Mutex // held while closing idle segments

	counting      sync.Mutex // keeps count and dir.logs in step
	count         atomic.Int64
	open, resting clock[*segment.Segment]

	dir          *Dir // nil for a standalone log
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

// Candidates yields each open segment once. After each it yields a resting segment (mapped, with
// its descriptors closed), which may have to release its mappings for the former.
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
