// Package journal lets all partitions of a log directory share one sync.
//
// A log copies each small write into the journal, and its writer waits for the journal's sync
// only. After a crash, Replay writes the same bytes to the same places again, and the log then
// recovers as it does after a kill.
//
// An entry names its segment by a tag: an empty file beside the segment, with a random id in its
// name. A log syncs the segment and removes the tag before it cuts or replaces the segment. So an
// entry whose tag exists is always true, and entries need no order and no erasing.
//
// The journal never fails an append. Whenever it cannot help, the log syncs its own files.
package journal

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
)

const (
	// maxGroupBytes bounds the entries that wait in memory.
	maxGroupBytes = 4 << 20
	// settleRetry is the pause after a log could not be synced.
	settleRetry = time.Second
)

// Journal is the journal of one open log directory. Its file has two halves. While one fills, the
// logs with entries in the other are synced, which frees it.
type Journal struct {
	fsys   vfs.FS
	file   file
	report func(error)

	turn    waiting.SyncGroup // its leader writes the file
	written atomic.Int64      // the number of the last group that was synced or given up
	entries atomic.Int64      // added so far
	stopped atomic.Bool

	mu          sync.Mutex // held for no I/O
	open, spare group
	position    int64                // of the next group in the file
	half        int64                // the one that fills: 0 or 1
	users       map[*Stream]struct{} // with entries in that half
	earlier     []*Stream            // with entries in the other, and not known to be synced
	settling    bool
	retryAt     time.Time
	background  sync.WaitGroup
}

// group is the entries that share a sync.
type group struct {
	number  int64
	bytes   []byte
	streams []*Stream
	full    bool // it has turned an entry away
}

// New returns a journal of at most size bytes for a log directory. It creates its file on first
// use. report gets the error that makes it stop.
func New(fsys vfs.FS, root string, size int64, report func(error)) *Journal {
	return &Journal{
		fsys: fsys, file: file{fsys: fsys, root: root, limit: size}, report: report,
		open: group{number: 1}, users: map[*Stream]struct{}{},
	}
}

func (j *Journal) halfSize() int64 { return j.file.limit / 2 }

// await returns when a group is synced or given up.
func (j *Journal) await(number int64) {
	if j.written.Load() >= number {
		return
	}
	waiters, lead := j.turn.Lead(&j.written, number)
	if !lead {
		return
	}
	defer j.turn.Done()
	if j.written.Load() < number {
		waiting.YieldTo(waiters, &j.entries)
		j.writeGroup()
	}
}

func (j *Journal) writeGroup() {
	j.mu.Lock()
	g := j.open
	j.open = group{number: g.number + 1, bytes: j.spare.bytes[:0], streams: j.spare.streams[:0]}
	at, ok := j.placeLocked(g)
	j.mu.Unlock()

	ok = ok && j.store(g.bytes, at)

	j.mu.Lock()
	defer j.mu.Unlock()
	if ok {
		j.position = at + int64(len(g.bytes))
	} else {
		for _, s := range g.streams {
			s.voidLocked()
		}
	}
	clear(g.streams)
	j.spare = g
	j.written.Store(g.number)
}

// store reports whether b is on disk. A full disk may have room next time. After any other
// failure the file cannot be trusted with more.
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

// placeLocked finds room for a group. It never waits, so a stuck log holds up no other.
func (j *Journal) placeLocked(g group) (at int64, ok bool) {
	if j.stopped.Load() {
		return 0, false
	}
	if j.position+int64(len(g.bytes)) > (j.half+1)*j.halfSize() {
		defer j.settleLocked()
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

// settleLocked has the logs synced that keep the other half from being used again.
func (j *Journal) settleLocked() {
	if j.settling || len(j.earlier) == 0 || time.Now().Before(j.retryAt) {
		return
	}
	j.settling = true
	streams := slices.Clone(j.earlier)
	j.background.Go(func() {
		streams = slices.DeleteFunc(streams, func(s *Stream) bool { return s.syncLog() == nil || !s.hasTagOnDisk() })
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.earlier, j.settling = streams, false; len(streams) > 0 {
			j.retryAt = time.Now().Add(settleRetry)
		}
	})
}

// Close follows the close of all logs. It removes the file, unless a failed log still needs it.
// A nil Journal has nothing to close.
func (j *Journal) Close() error {
	if j == nil {
		return nil
	}
	j.stopped.Store(true)
	j.mu.Lock()
	last := j.open.number
	j.mu.Unlock()
	j.await(last) // nobody writes after this group
	j.background.Wait()
	needed := slices.ContainsFunc(slices.AppendSeq(j.earlier, maps.Keys(j.users)), (*Stream).hasTagOnDisk)
	return j.file.close(needed)
}
