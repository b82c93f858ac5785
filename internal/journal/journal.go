// Package journal implements group commit across the partitions of a log directory: they share one
// fsync.
//
// A log copies each small write into the journal, and the appender waits only for the journal's
// fsync. After a crash, Replay writes the same bytes to the same positions again, and the log then
// recovers as it does after a kill.
//
// An entry identifies its segment by a tag: an empty file next to the segment, with a random id in
// its name. A log fsyncs the segment and removes the tag before it truncates or replaces the
// segment. So an entry whose tag exists is always valid, and entries need no ordering and no
// erasing.
//
// The journal never fails an append. Whenever it cannot take a write, the log fsyncs its own files.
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
	// syncRetry is the pause after a log could not be synced.
	syncRetry = time.Second
)

// Journal is the journal of one open log directory. Its file has two halves. While one fills, the
// logs with entries in the other are synced, which frees it.
type Journal struct {
	fsys   vfs.FS
	file   file
	report func(error)

	turn    waiting.SyncGroup // its leader writes the file
	written atomic.Int64      // the number of the last group that was synced or abandoned
	entries atomic.Int64      // added so far
	stopped atomic.Bool

	mu          sync.Mutex // never held during I/O
	open, spare group
	position    int64                // of the next group in the file
	half        int64                // the one that fills: 0 or 1
	users       map[*Stream]struct{} // with entries in that half
	earlier     []*Stream            // with entries in the other, and not known to be synced
	syncing     bool
	retryAt     time.Time
	background  sync.WaitGroup
}

// group is the entries that share a sync.
type group struct {
	number  int64
	bytes   []byte
	streams []*Stream
	full    bool // an entry did not fit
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

// await blocks until the group with that number is synced or abandoned.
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

// placeLocked picks the file position for a group, and switches halves if needed. It never waits,
// so a stuck log blocks no other.
func (j *Journal) placeLocked(g group) (at int64, ok bool) {
	if j.stopped.Load() {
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
		if j.earlier, j.syncing = streams, false; len(streams) > 0 {
			j.retryAt = time.Now().Add(syncRetry)
		}
	})
}

// Close is called after all logs are closed. It removes the file, unless a failed log still needs
// it. Close of a nil Journal does nothing.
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
