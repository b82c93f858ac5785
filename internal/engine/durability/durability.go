// Package durability tracks which records of a log are written, synced and shipped, and whether the log has failed.
// It does no I/O: the log asks what to fsync, does so, and reports the result.
package durability

import (
	"slices"
	"sync/atomic"

	"github.com/seglog/seglog/segment"
)

// State is the progress of one log's writes. The zero value is an empty log.
//
//	Wrote                 raises End
//	BeginSync, EndSync    raise Synced to the End that BeginSync saw
//	SetShipped            sets Shipped, which may be ahead of Synced
//	Truncate, Unship      lower them
//	Fail                  is final: no further sync begins
//
// Offsets and byte counts can be read without a lock. Other methods need the log's append lock, unless their
// comment names another.
type State struct {
	end     atomic.Int64
	synced  atomic.Int64
	shipped atomic.Int64

	// These count the bytes since the log was opened.
	bytes          atomic.Int64
	syncedBytes    atomic.Int64
	journaledBytes atomic.Int64

	failure  error
	dirty    []*segment.Segment // may hold bytes that are not on disk
	syncing  []*segment.Segment // of the latest BeginSync; the slice is reused
	dirtyDir bool               // a segment was created or removed
	sealed   []*segment.Segment // their indexes may still need a trim and an fsync
	tail     Range
	rewrites []Range
}

// End is the offset of the next record.
func (s *State) End() int64 { return s.end.Load() }

// Synced is the offset below which all records are fsynced in the log's own files.
func (s *State) Synced() int64 { return s.synced.Load() }

// SyncedCounter is Synced for code that polls it. The caller must not change it.
func (s *State) SyncedCounter() *atomic.Int64 { return &s.synced }

// EndCounter is End for code that polls it. The caller must not change it.
func (s *State) EndCounter() *atomic.Int64 { return &s.end }

// Shipped is the offset below which the remote store has all records.
func (s *State) Shipped() int64 { return s.shipped.Load() }

// Bytes is the size of all writes. A later call of End covers these bytes.
func (s *State) Bytes() int64 { return s.bytes.Load() }

// SafeBytes is the part of Bytes that is on disk, in the journal or in the log's files.
func (s *State) SafeBytes() int64 { return max(s.syncedBytes.Load(), s.journaledBytes.Load()) }

// Reset sets the offsets to those found in the files.
func (s *State) Reset(synced, end int64) {
	s.end.Store(end)
	s.synced.Store(synced)
}

// Wrote publishes a write that ends the log at `end`.
func (s *State) Wrote(to *segment.Segment, end int64, bytes int) {
	s.markDirty(to)
	s.end.Store(end)
	s.bytes.Add(int64(bytes))
}

func (s *State) markDirty(seg *segment.Segment) {
	if n := len(s.dirty); n == 0 || s.dirty[n-1] != seg {
		s.dirty = append(s.dirty, seg)
	}
}

// MarkDirDirty makes the next sync include the log's directory.
func (s *State) MarkDirDirty() { s.dirtyDir = true }

// DirDirty reports whether the next sync includes the directory.
func (s *State) DirDirty() bool { return s.dirtyDir }

// Dirty reports whether the next sync includes any file.
func (s *State) Dirty() bool { return s.dirtyDir || len(s.dirty) > 0 }

// Unsynced returns the segments of the next sync, and those of a sync that may be running.
func (s *State) Unsynced() []*segment.Segment { return slices.Concat(s.dirty, s.syncing) }

// Sync lists what must be fsynced to make all records below End durable.
type Sync struct {
	Segments []*segment.Segment
	Dir      bool
	End      int64
	Bytes    int64 // State.Bytes at End
}

// CanSync reports whether an fsync would make the records durable. It would not after a failure, or before all
// rewrites are done.
func (s *State) CanSync() bool {
	return s.failure == nil && s.tail.Segment == nil && len(s.rewrites) == 0
}

// BeginSync takes the work for one sync. Without CanSync, the work is empty and advances nothing. The caller holds
// the sync lock too, until it has called EndSync or Fail.
func (s *State) BeginSync() Sync {
	if !s.CanSync() {
		return Sync{End: s.Synced(), Bytes: s.syncedBytes.Load()}
	}
	work := Sync{Segments: s.dirty, Dir: s.dirtyDir, End: s.End(), Bytes: s.Bytes()}
	s.dirty, s.syncing = s.syncing[:0], s.dirty
	s.dirtyDir = false
	return work
}

// EndSync records that all fsyncs of the work have succeeded. It needs only the sync lock.
func (s *State) EndSync(work Sync) {
	s.synced.Store(work.End)
	s.syncedBytes.Store(work.Bytes)
}

// SetJournaled records that the journal has fsynced that much of Bytes. It needs no lock.
func (s *State) SetJournaled(bytes int64) { s.journaledBytes.Store(bytes) }

// SetShipped records where the remote store's copy ends. It needs only the settled lock.
func (s *State) SetShipped(end int64) { s.shipped.Store(end) }

// Unship records that the store's records from offset on are no longer the log's. It needs only the settled lock.
func (s *State) Unship(offset int64) { s.shipped.Store(min(s.Shipped(), offset)) }

// Unsync records that the records from offset on are about to change. The caller holds the sync lock too.
func (s *State) Unsync(offset int64) { s.synced.Store(min(s.Synced(), offset)) }

// Truncate ends the log at `end`, with only the segments in `keep`. The caller holds the sync lock too.
func (s *State) Truncate(end int64, keep []*segment.Segment) {
	s.end.Store(end)
	s.Unsync(end)
	s.dirty = slices.DeleteFunc(s.dirty, func(seg *segment.Segment) bool { return !slices.Contains(keep, seg) })
}

// Fail records that the state of the files is unknown. It reports whether this is the first failure.
func (s *State) Fail(cause error) (first bool) {
	if s.failure != nil {
		return false
	}
	s.failure = cause
	return true
}

// Failure returns the cause of the first failure, or nil.
func (s *State) Failure() error { return s.failure }

// Seal queues a segment for the flush that follows a roll.
func (s *State) Seal(seg *segment.Segment) { s.sealed = append(s.sealed, seg) }

// Unseal undoes Seal.
func (s *State) Unseal(seg *segment.Segment) {
	s.sealed = slices.DeleteFunc(s.sealed, func(other *segment.Segment) bool { return other == seg })
}

// Sealed returns the segments that await their flush, oldest first. The slice is valid while the lock is held.
func (s *State) Sealed() []*segment.Segment { return slices.Clip(s.sealed) }

// Flushed removes the first n segments from Sealed.
func (s *State) Flushed(n int) { s.sealed = slices.Delete(s.sealed, 0, n) }

// Range is the bytes [From, End) of a recovered segment that may be only in the page cache. They must be rewritten
// before an fsync is sure to cover them; see segment.Rewrite.
type Range struct {
	Segment   *segment.Segment
	From, End int64
}

// DeferTail leaves the rewrite of the last segment to the first sync. Appends are allowed meanwhile.
func (s *State) DeferTail(r Range) { s.tail = r }

// Tail returns the range of DeferTail. Its Segment is nil once it is rewritten, and after a failure.
func (s *State) Tail() Range {
	if s.failure != nil {
		return Range{}
	}
	return s.tail
}

// EndTail records that the tail was rewritten, or passed to QueueRewrite.
func (s *State) EndTail() { s.tail = Range{} }

// QueueRewrite records a rewrite that has failed on a full disk. It must be repeated before the next write.
func (s *State) QueueRewrite(r Range) { s.rewrites = append(s.rewrites, r) }

// Rewrites returns the ranges of QueueRewrite, oldest first.
func (s *State) Rewrites() []Range { return s.rewrites }

// EndRewrite removes the first range from Rewrites.
func (s *State) EndRewrite() { s.rewrites = s.rewrites[1:] }

// DropRewrites forgets the tail and the rewrites, because all segments are being removed.
func (s *State) DropRewrites() {
	s.EndTail()
	s.rewrites = nil
}

// MarkRewritesDirty makes the next sync include the segments that await a rewrite.
func (s *State) MarkRewritesDirty() {
	for _, r := range s.rewrites {
		s.markDirty(r.Segment)
	}
	if s.tail.Segment != nil {
		s.markDirty(s.tail.Segment)
		s.MarkDirDirty()
	}
}
