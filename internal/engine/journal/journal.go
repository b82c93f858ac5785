package journal

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

const (
	// maxGroupBytes bounds the entries that wait in memory.
	maxGroupBytes = 4 << 20
	// enoughCallers is how many callers make a group worth its fsync. Its writer then does not wait for the
	// callers of the previous group, so they append while the disk is busy.
	enoughCallers = 32
	// syncRetry is the delay before retrying a log whose fsync failed.
	syncRetry = time.Second
)

// Journal is the journal of one open log directory. Its file has two halves. While one half is being
// filled, the logs that have entries in the other half are fsynced, so that the other half can be
// reused.
type Journal struct {
	fsys     vfs.FS
	file     file
	onDemand bool
	logger   *slog.Logger
	report   func(error)
	closing  chan struct{}

	written atomic.Int64 // the number of the last group that was synced or abandoned
	entries atomic.Int64 // number of entries added so far
	stopped atomic.Bool
	waiting atomic.Int64 // on demand: the number of logs that wait for a sync now
	wanted  atomic.Bool  // this period has had enough demand, so further waits are not counted

	checking  atomic.Bool // set while a goroutine owns unchecked
	unchecked []*Stream

	emptying sync.Mutex // held while the phase is retiring; acquired before Stream.files

	mu         sync.Mutex // never held during I/O
	phase      phase
	demand     demand
	expiry     expiry
	gathering  gathering
	followers  map[*Stream]struct{} // the streams that may have tags
	open, last group                // the group that takes entries, and the one before it
	turn       sync.Cond            // the writer of the open group waits here until the last group is written
	position   int64                // file position of the next group
	half       int64                // the half that is being filled: 0 or 1
	users      map[*Stream]struct{} // the streams with entries in the current half
	// earlier lists the streams that have entries in the other half and whose logs may not be synced
	// yet.
	earlier    []*Stream
	syncing    bool
	retryAt    time.Time
	background sync.WaitGroup
}

// A group is a set of entries that share one fsync.
type group struct {
	number  int64
	bytes   []byte
	streams []*Stream
	full    bool // an entry did not fit

	led      bool          // a caller is going to write the group
	sleepers int           // the other callers that wait for it
	done     chan struct{} // closed after the write; nil without sleepers
}

// New returns a journal for the log directory at root. The journal's file is created on first use and
// holds at most `size` bytes. Unless onDemand is set, the journal is used from the first sync until
// Close. If an error stops the journal, the function `report` is called with that error.
func New(fsys vfs.FS, root string, size int64, onDemand bool, logger *slog.Logger, report func(error)) *Journal {
	j := &Journal{
		fsys: fsys, file: file{fsys: fsys, root: root, limit: size}, onDemand: onDemand, logger: logger, report: report, closing: make(chan struct{}),
		open: group{number: 1}, users: map[*Stream]struct{}{}, followers: map[*Stream]struct{}{},
	}
	j.turn.L = &j.mu
	if !onDemand {
		j.phase = engaged
	}
	return j
}

func (j *Journal) halfSize() int64 { return j.file.limit / 2 }

// awaitAndUnlock releases j.mu, and blocks until the group with that number is synced or abandoned. The first
// caller that waits for a group writes it. The others sleep once, and take no lock when they wake.
func (j *Journal) awaitAndUnlock(number int64) {
	g := &j.open
	if number < g.number {
		g = &j.last
	}
	switch {
	case number <= j.written.Load():
		j.mu.Unlock()
	case g.led:
		if g.done == nil {
			g.done = make(chan struct{})
		}
		g.sleepers++
		done := g.done
		j.mu.Unlock()
		<-done
	default:
		g.led = true
		for j.written.Load() < number-1 {
			j.turn.Wait()
		}
		if woken := j.last.sleepers; woken > 0 && g.sleepers < enoughCallers {
			j.gatherLocked(woken)
		}
		j.writeAndUnlock()
	}
}

// writeAndUnlock writes the open group, and wakes its callers and the writer of the next group.
func (j *Journal) writeAndUnlock() {
	j.open, j.last = group{number: j.open.number + 1, bytes: j.last.bytes[:0], streams: j.last.streams[:0]}, j.open
	g := &j.last
	half, end := j.half, j.position
	at, ok := j.placeLocked(*g)
	b, switched := g.bytes, j.half != half
	if ok && len(g.streams) > 1 {
		j.checkMeanwhileLocked(g)
	}
	j.mu.Unlock()

	// The unused rest of a half is shorter than this group, and would keep its old entries for any time.
	cleared := switched && j.file.zero(end, (half+1)*j.halfSize()) == nil
	began := time.Now()
	ok = ok && j.store(b, at)
	took := time.Since(began)

	j.mu.Lock()
	j.gathering.expected, j.gathering.lastSync = j.entries.Load()+int64(g.sleepers)+1, took
	if cleared && ok {
		j.expiry.switches++
	} else if switched {
		j.expiry.switches = 0
	}
	if ok {
		j.position = at + int64(len(g.bytes))
		j.countGroupLocked(*g)
	} else {
		for _, s := range g.streams {
			s.voidLocked()
		}
	}
	clear(g.streams)
	j.written.Store(g.number)
	done := g.done
	j.mu.Unlock()
	if done != nil {
		close(done)
	}
	j.turn.Signal() // the scheduler runs the goroutine first that was woken last
}

// checkMeanwhileLocked starts to check that the segments of a group exist. That takes a system call for each log, and the
// processors have time for those while the group is synced. Commit checks a log that has not passed by then.
func (j *Journal) checkMeanwhileLocked(g *group) {
	if j.checking.Swap(true) {
		return
	}
	j.unchecked = append(j.unchecked[:0], g.streams...)
	number := g.number
	j.background.Go(func() {
		for _, s := range j.unchecked {
			if s.exists() == nil {
				s.checked.Store(number)
			}
		}
		clear(j.unchecked)
		j.checking.Store(false)
	})
}

// store writes and fsyncs b, and reports whether that succeeded. ENOSPC on the write may be
// temporary. Any other failure stops the journal, because the file can no longer be trusted.
func (j *Journal) store(b []byte, at int64) bool {
	err := j.file.write(b, at)
	if vfs.IsNoSpace(err) {
		return false
	}
	if err == nil {
		err = j.file.sync()
	}
	if err != nil {
		j.stopped.Store(true)
		j.background.Go(func() { j.report(fmt.Errorf("each log syncs its own files from now on: %w", err)) })
	}
	return err == nil
}

// placeLocked picks the file position for a group, and switches halves if needed. It never waits, so
// a stuck log does not block the other logs.
func (j *Journal) placeLocked(g group) (at int64, ok bool) {
	if j.stopped.Load() || j.phase != engaged {
		return 0, false
	}
	if j.position+int64(len(g.bytes)) > (j.half+1)*j.halfSize() {
		defer j.syncEarlierLocked()
		if len(j.earlier) > 0 {
			return 0, false
		}
		j.earlier = slices.Collect(maps.Keys(j.users))
		clear(j.users)
		j.half = 1 - j.half
		j.position = j.half * j.halfSize()
	}
	for _, s := range g.streams {
		j.users[s] = struct{}{}
	}
	return j.position, true
}

// syncEarlierLocked starts a goroutine that fsyncs the logs with entries in the other half, so that the
// half can be reused.
func (j *Journal) syncEarlierLocked() {
	if j.syncing || len(j.earlier) == 0 || time.Now().Before(j.retryAt) {
		return
	}
	j.syncing = true
	streams := slices.Clone(j.earlier)
	j.background.Go(func() {
		streams = slices.DeleteFunc(streams, func(s *Stream) bool { return s.syncLog() == nil || !s.hasTagOnDisk() })
		j.mu.Lock()
		defer j.mu.Unlock()
		j.earlier, j.syncing = streams, false
		if len(streams) > 0 {
			j.retryAt = time.Now().Add(syncRetry)
		}
	})
}

// drain waits for the group that is being written, and abandons the open group. The journal must be
// stopped or retiring, so that nothing is written afterwards.
func (j *Journal) drain() {
	j.mu.Lock()
	j.awaitAndUnlock(j.open.number)
}

// Close must be called after all logs are closed. It removes the journal file, unless a failed log
// still needs the file. Closing a nil Journal does nothing.
func (j *Journal) Close() error {
	if j == nil {
		return nil
	}
	j.stopped.Store(true)
	close(j.closing)
	j.drain()
	j.background.Wait()
	j.emptying.Lock()
	defer j.emptying.Unlock()
	j.mu.Lock()
	if timer := j.expiry.timer; timer != nil {
		timer.Stop()
	}
	j.mu.Unlock()
	needed := slices.ContainsFunc(slices.AppendSeq(j.earlier, maps.Keys(j.users)), (*Stream).hasTagOnDisk)
	return j.file.close(needed)
}
