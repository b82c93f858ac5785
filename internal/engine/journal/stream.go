package journal

import (
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// maxUnawaited is the maximum number of bytes that a log may add between calls of Commit. Beyond that
// size, writing the data twice (to the log and to the journal) costs more than an fsync of the log.
const maxUnawaited = 128 << 10

// noRun is the value of Stream.to when the run is empty.
const noRun = -1

// Stream connects one open log to the journal. A log without a journal has a nil Stream.
type Stream struct {
	journal *Journal
	dir     string
	syncLog func() error
	exists  func() error

	safe    atomic.Int64
	waiters atomic.Int64        // the callers between BeginWait and EndWait
	checked atomic.Int64        // the segment existed after the group with this number had all its entries
	current atomic.Pointer[tag] // the tag of the segment whose writes are being copied

	files  sync.Mutex // guards tags and closed; acquired before Journal.mu
	tags   []tag
	closed bool

	// Journal.mu guards the remaining fields. The "run" is the offset range [from, to) for which the
	// journal has every write. Commit can rely on the run once the log's own files are synced up to
	// the start of the run.
	from, to  int64
	group     int64 // the number of the group with the last entry
	voided    int64 // counts abandoned runs
	unawaited int
	skipNext  bool
	demand    streamDemand
}

// Stream returns a new Stream for the log in dir, or nil if j is nil. The function syncLog must fsync
// all of that log's own files. The function `exists` must return an error if the log's segment was deleted,
// because a replay would then ignore the entries.
func (j *Journal) Stream(dir string, syncLog, exists func() error) *Stream {
	if j == nil {
		return nil
	}
	return &Stream{journal: j, dir: dir, syncLog: syncLog, exists: exists, to: noRun, demand: streamDemand{countedAt: -1}}
}

// Write describes bytes that a log has written to a segment.
type Write struct {
	Segment  int64 // base offset of the segment
	Position int64
	Bytes    []byte
	From, To int64 // the log end offset before and after the write
}

// Add copies a write into the journal's memory, if that is worthwhile. The log must call Add in the
// order of its writes. s must not be nil.
func (s *Stream) Add(w Write) {
	t, j := s.current.Load(), s.journal
	if t == nil || t.segment != w.Segment {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if s.current.Load() != t { // no entry may follow the drain of a retiring journal
		return
	}
	if s.skipNext || len(w.Bytes) > maxUnawaited-s.unawaited || j.onDemand && len(w.Bytes) > onDemandBytes {
		s.skipNext = false
		return
	}
	g := &j.open
	if int64(len(g.bytes)+headerSize+len(w.Bytes)) > min(maxGroupBytes, j.halfSize()) {
		g.full = len(g.bytes) > 0
		return
	}
	g.bytes = appendEntry(g.bytes, t.id, w.Position, w.Bytes)
	if s.group != g.number {
		s.group, g.streams = g.number, append(g.streams, s)
	}
	if s.to != w.From {
		s.from = w.From
	}
	s.to = w.To
	s.unawaited += len(w.Bytes)
	j.entries.Add(1)
}

// Interrupt excludes the next write from the journal, so that the log must fsync its own files for
// that write. The log calls Interrupt after rolling back a failed write, because a journal entry
// cannot represent a rollback.
func (s *Stream) Interrupt() {
	if s != nil {
		s.journal.mu.Lock()
		defer s.journal.mu.Unlock()
		s.skipNext = true
	}
}

// Commit returns true once the journal's fsync has made all records below offset durable. If it
// returns false, the log must fsync its own files. The argument `synced` is the offset up to which
// those files are already durable. s must not be nil.
func (s *Stream) Commit(synced *atomic.Int64, offset int64) bool {
	j := s.journal
	j.mu.Lock()
	s.unawaited = 0
	to, number, voided := s.to, s.group, s.voided
	helps := s.coversLocked(synced, offset)
	if !helps {
		if number = 0; j.open.full { // flush the full group, since no other caller may do so
			number = j.open.number
		}
	}
	j.awaitAndUnlock(number)
	if helps && s.safe.Load() >= offset { // another caller has done the rest
		return true
	}
	if helps && s.checked.Load() < number { // one check serves all callers of the written groups
		written := j.written.Load()
		if s.exists() != nil {
			return false
		}
		s.checked.Store(written)
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	if !helps || s.voided != voided {
		return false
	}
	s.safe.Store(max(s.safe.Load(), to))
	return true
}

// Covers reports whether Commit would rely on the journal now.
func (s *Stream) Covers(synced *atomic.Int64, offset int64) bool {
	if s == nil || s.current.Load() == nil {
		return false
	}
	s.journal.mu.Lock()
	defer s.journal.mu.Unlock()
	return s.coversLocked(synced, offset)
}

func (s *Stream) coversLocked(synced *atomic.Int64, offset int64) bool {
	return s.from <= synced.Load() && offset <= s.to
}

// Safe returns the offset below which Commit has made all records durable.
func (s *Stream) Safe() int64 {
	if s == nil {
		return 0
	}
	return s.safe.Load()
}

// voidLocked abandons the run. Calls of Commit that are waiting for the run return false, and their
// callers fsync the log instead.
func (s *Stream) voidLocked() {
	s.to = noRun
	s.voided++
}

// Follows reports whether Add copies the small writes to a segment.
func (s *Stream) Follows(segment int64) bool {
	if s == nil {
		return false
	}
	t := s.current.Load()
	return t != nil && t.segment == segment
}

// Follow creates a tag for a segment, so that Add copies its writes from now on. On failure, and while
// the journal is not engaged, the log continues to fsync its own files. The function checkPath must
// return an error if the log's directory was moved. s must not be nil.
func (s *Stream) Follow(segment int64, checkPath func() error) {
	if s.Follows(segment) || s.journal.stopped.Load() || !s.files.TryLock() {
		return
	}
	defer s.files.Unlock()
	fsys := s.journal.fsys
	if s.closed || s.Follows(segment) || !s.enlist() || checkPath() != nil || s.journal.file.create() != nil {
		return
	}
	if _, err := fsys.Stat(filepath.Join(s.dir, layout.UntouchedName)); err != nil {
		return // without the marker, Replay would assume that a broker has loaded the log
	}
	if s.journal.file.restrict(filepath.Join(s.dir, layout.LogName(segment))) != nil {
		return
	}
	t := tag{segment: segment, id: rand.Uint64()}
	if vfs.MakeEmpty(fsys, t.path(s.dir)) != nil || fsys.SyncDir(s.dir) != nil {
		_ = fsys.Remove(t.path(s.dir)) // a leftover tag has no entries, and the next open removes it
		return
	}
	s.tags = append(s.tags, t)
	s.current.Store(&t)
}

// enlist reports whether the journal is engaged. If so, it cannot be retired without s. The caller holds
// s.files.
func (s *Stream) enlist() bool {
	j := s.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.phase == engaged {
		j.followers[s] = struct{}{}
	}
	return j.phase == engaged
}

// Tagged reports whether a replay could write to the log.
func (s *Stream) Tagged() bool {
	if s == nil {
		return false
	}
	s.files.Lock()
	defer s.files.Unlock()
	return len(s.tags) > 0
}

// Release removes the tags of the segments with a base offset < `below`, which invalidates their
// journal entries. The log must have fsynced those segments, and may modify them afterwards.
func (s *Stream) Release(below int64) error {
	if s == nil {
		return nil
	}
	s.files.Lock()
	defer s.files.Unlock()
	if t := s.current.Load(); t != nil && t.segment < below {
		s.current.Store(nil)
	}
	gone := slices.DeleteFunc(slices.Clone(s.tags), func(t tag) bool { return t.segment >= below })
	if err := removeTags(s.journal.fsys, s.dir, gone); err != nil {
		return err
	}
	if len(gone) > 0 {
		s.journal.noteObsolete()
	}
	s.tags = slices.DeleteFunc(s.tags, func(t tag) bool { return t.segment < below })
	if s.closed && len(s.tags) == 0 { // the journal must not keep a closed log in memory
		s.journal.mu.Lock()
		defer s.journal.mu.Unlock()
		delete(s.journal.followers, s)
	}
	return nil
}

// Reset releases all segments. The log calls it, after an fsync, before an operation that may
// decrease the log end offset. No write may run concurrently.
func (s *Stream) Reset() error {
	if s == nil {
		return nil
	}
	s.journal.mu.Lock()
	s.voidLocked()
	s.safe.Store(0)
	s.journal.mu.Unlock()
	return s.Release(math.MaxInt64)
}

// Close abandons the run and prevents new tags. Existing tags stay until Reset or a replay.
func (s *Stream) Close() {
	if s == nil {
		return
	}
	s.files.Lock()
	defer s.files.Unlock()
	s.closed = true
	if len(s.tags) > 0 { // the tags of a failed log go without a call of Release
		s.journal.noteObsolete()
	}
	s.journal.mu.Lock()
	defer s.journal.mu.Unlock()
	s.voidLocked()
}

// hasTagOnDisk reports whether any tag file of the stream still exists. The tags of a failed log
// disappear when the log is reopened or deleted.
func (s *Stream) hasTagOnDisk() bool {
	s.files.Lock()
	defer s.files.Unlock()
	return slices.ContainsFunc(s.tags, func(t tag) bool {
		_, err := s.journal.fsys.Stat(t.path(s.dir))
		return !errors.Is(err, fs.ErrNotExist)
	})
}
