package journal

import (
	"errors"
	"maps"
	"math"
	"runtime"
	"slices"
	"time"
)

// This file decides when a journal that is used on demand engages, and when it is retired.

const (
	// period is the time over which shared waits are counted. A wait for a sync is shared if at least
	// `several` logs wait then.
	period  = time.Second
	several = 3
	// Engaging and retiring cost each log about three syncs, so a journal engages only after this many
	// shared waits in one period. The first wait of each log in the period does not count, because a
	// single round over many partitions would not repay the cost.
	engageAt = 32
	// retireBelow is the number of shared waits that a period needs to keep the journal.
	retireBelow = 8
	// onDemandBytes is the largest wait that counts, and the largest write that is copied. At about this
	// size, writing twice costs as much time as the shared sync saves.
	onDemandBytes = 32 << 10
)

// A phase says whether a journal accepts entries.
type phase int

const (
	idle phase = iota
	engaged
	retiring
)

// demand measures how much the logs would gain from a shared sync. Journal.mu guards it.
type demand struct {
	since    time.Time // the start of the period
	shared   int       // the shared waits of the period
	watching bool      // the goroutine that retires the journal is running
}

// streamDemand is the share of one log in demand. Journal.mu guards it.
type streamDemand struct {
	countedIn time.Time // the period of the last shared wait
	countedAt int64     // the durable offset at that wait
}

// BeginWait notes that a caller waits for `bytes` bytes after the offset `durable` to be synced. If it
// returns true, the caller must call EndWait afterwards. s must not be nil.
func (s *Stream) BeginWait(durable, bytes int64) bool {
	j := s.journal
	if !j.onDemand || bytes > onDemandBytes {
		return false
	}
	first := s.waiters.Add(1) == 1
	if first {
		j.waiting.Add(1)
	}
	if j.wanted.Load() {
		return true
	}
	j.mu.Lock()
	waiting := j.waiting.Load()
	// Callers that share one sync of their log count once.
	if waiting >= several && s.demand.countedAt != durable {
		s.demand.countedAt = durable
		j.countLocked(s)
	}
	yield := j.phase == idle && waiting == several-1 && first
	j.mu.Unlock()
	// A goroutine keeps its processor during a short fsync. With two processors, a third log would never
	// begin to wait at the same time, however many are ready to.
	if yield {
		runtime.Gosched()
	}
	return true
}

// EndWait ends what BeginWait began.
func (s *Stream) EndWait() {
	if s.waiters.Add(-1) == 0 {
		s.journal.waiting.Add(-1)
	}
}

// countLocked counts a shared wait, and engages the journal if there have been enough.
func (j *Journal) countLocked(s *Stream) {
	d := &j.demand
	if j.phase != idle {
		d.shared++
		return
	}
	if now := time.Now(); now.Sub(d.since) > period {
		d.since, d.shared = now, 0
	}
	if !s.demand.countedIn.Equal(d.since) {
		s.demand.countedIn = d.since
		return
	}
	d.shared++
	if d.shared < engageAt || j.stopped.Load() {
		return
	}
	j.phase = engaged
	if !d.watching {
		d.watching = true
		j.background.Go(j.watch)
	}
}

// countGroupLocked counts the logs of a synced group as shared waits. BeginWait misses them if one
// goroutine waits for them in turn.
func (j *Journal) countGroupLocked(g group) {
	if n := len(g.streams); n >= several && len(g.bytes) <= n*onDemandBytes {
		j.demand.shared += n
	}
	j.wanted.Store(j.phase == engaged && j.demand.shared >= retireBelow)
}

// watch retires the journal after a period with little demand. If a log cannot leave the journal,
// watch tries again after each period.
func (j *Journal) watch() {
	j.logger.Debug("the journal engaged")
	for {
		select {
		case <-j.closing:
			return
		case <-time.After(period):
		}
		if j.retireIfUnwanted() {
			j.logger.Debug("the journal was retired")
			return
		}
	}
}

// retireIfUnwanted ends a period, and reports whether it has retired the journal.
func (j *Journal) retireIfUnwanted() bool {
	j.emptying.Lock()
	defer j.emptying.Unlock()
	j.mu.Lock()
	wanted := j.phase == engaged && j.demand.shared >= retireBelow && !j.stopped.Load()
	j.demand.shared = 0
	j.wanted.Store(false)
	if !wanted {
		j.phase = retiring
	}
	j.mu.Unlock()
	if wanted {
		return false
	}
	retired := len(j.retire()) == 0
	j.mu.Lock()
	defer j.mu.Unlock()
	j.phase, j.demand.since, j.demand.watching = idle, time.Time{}, !retired
	return retired
}

// retire syncs the logs, and removes their tags and then the file. It returns the streams that still need the
// file. Appends continue meanwhile, and sync their own logs. The phase must be retiring, in which no
// stream gets a tag and no group is written.
func (j *Journal) retire() (needing []*Stream) {
	j.mu.Lock()
	streams := slices.Collect(maps.Keys(j.followers))
	j.mu.Unlock()
	for _, s := range streams {
		s.unfollow()
	}
	j.drain()
	streams = slices.DeleteFunc(streams, (*Stream).leave)

	j.mu.Lock()
	clear(j.followers)
	for _, s := range streams {
		j.followers[s] = struct{}{}
	}
	if len(streams) == 0 {
		clear(j.users)
		j.earlier, j.position, j.half = nil, 0, 0
		j.open.bytes, j.last.bytes = nil, nil // up to maxGroupBytes each
		j.expiry.due, j.expiry.recent = false, false
	}
	j.mu.Unlock()
	if len(streams) > 0 {
		return streams
	}
	if err := j.file.close(false); err != nil { // the file has no valid entry, and the next open removes it
		j.report(errors.Join(errNotRemoved, err))
	}
	return nil
}

var errNotRemoved = errors.New("the unused journal could not be removed")

// unfollow stops the copying of writes. It waits for a Follow that is under way.
func (s *Stream) unfollow() {
	s.files.Lock()
	defer s.files.Unlock()
	s.current.Store(nil)
}

// leave syncs the log and removes its tags. It reports whether the log no longer needs the journal.
func (s *Stream) leave() bool {
	s.files.Lock()
	closed, tagged := s.closed, len(s.tags) > 0
	s.files.Unlock()
	if tagged && !closed && s.syncLog() == nil {
		return s.Release(math.MaxInt64) == nil
	}
	return !s.hasTagOnDisk()
}
