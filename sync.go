package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file has the ways to wait for local durability: group commit and background syncs.

// syncing is the group commit state. The leader of a group commit holds its lock during the fsync.
// Other code takes the lock to exclude fsyncs.
type syncing struct {
	sync.Mutex
	group        waiting.SyncGroup
	journal      *journal.Stream // nil if the log uses no journal
	queue        *syncQueue      // nil for a standalone log
	queued       bool            // the log is in the sync queue; guarded by the append lock
	journalBytes atomic.Int64    // the value of appending.bytes that is durable in the journal
	durableBytes atomic.Int64    // the value of appending.bytes that is durable in the segments
	pointBytes   int64           // durableBytes when a recovery point update was last scheduled
}

// Sync writes every record appended so far to disk. Concurrent calls share one sync. After a failed
// sync the log refuses writes: see ErrFailed. If the log was opened on a full disk, Sync may return
// ErrNoSpace without ErrFailed. In that case free some space and call Sync again.
func (l *Log) Sync() error {
	if l.opts.ReadOnly {
		return fmt.Errorf("sync: %w", ErrReadOnly)
	}
	if l.closed() {
		return fmt.Errorf("sync: %w", l.errClosed())
	}
	lost := l.append.later.Drain()
	err := l.commitDurably(l.end.Load())
	if err == nil {
		err = errors.Join(l.syncUndone(), lost)
	}
	if err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	return nil
}

// syncUndone fsyncs the rollback of a failed append, so that a power loss cannot restore its bytes.
// Sync needs it when there are no new records to fsync.
func (l *Log) syncUndone() error {
	l.append.Lock()
	defer l.append.Unlock()
	if l.append.failed != nil || l.ended() {
		return nil
	}
	return l.syncUndoneLocked(l.set().Active)
}

// commit returns once everything below offset is on disk, in the journal or in the log's files.
func (l *Log) commit(offset int64) error {
	l.requestShipment(offset)
	return l.commitLocally(offset)
}

// commitLocally is commit without asking for a shipment.
func (l *Log) commitLocally(offset int64) error {
	stream, bytes, end := l.sync.journal, l.append.bytes.Load(), l.end.Load()
	if stream == nil {
		return l.syncTo(offset)
	}
	safe := l.safeOffset()
	if safe >= offset {
		return nil
	}
	if stream.BeginWait(safe, bytes-l.safeBytes()) {
		defer stream.EndWait()
	}
	if stream.Commit(&l.durable, offset, l.checkExists) {
		if stream.Safe() >= end {
			l.sync.journalBytes.Store(bytes)
		}
		l.advanced()
		return nil
	}
	err := l.syncTo(offset)
	if err == nil {
		stream.Follow(l.set().Active.Base(), l.files.CheckPath)
	}
	return err
}

// SharesSync reports whether the unsynced records below offset are in the journal of the log's Dir. One
// sync then serves all such partitions, so a caller can wait for them in turn. Other partitions are
// synced sooner if each has a goroutine. The answer is a hint, and can change at any time.
func (l *Log) SharesSync(offset int64) bool { return l.sync.journal.Covers(&l.durable, offset) }

// safeBytes is the value of appending.bytes that is on disk, in the journal or in the log's files.
func (l *Log) safeBytes() int64 { return max(l.sync.durableBytes.Load(), l.sync.journalBytes.Load()) }

// leaveJournalLocked fsyncs the journaled records in the log's own files and resets the journal
// stream. It must precede a truncation, because a journal replay would otherwise undo the truncation.
// The caller holds the sync lock as well as the append lock.
func (l *Log) leaveJournalLocked() error {
	if l.sync.journal.Tagged() {
		if err := l.syncLocked(); err != nil {
			return err
		}
	}
	return l.sync.journal.Reset()
}

// syncTo returns once the log's own files have everything below offset on disk. It is a group
// commit: one caller becomes the leader and fsyncs, and the others wait for it.
func (l *Log) syncTo(offset int64) error {
	if l.durable.Load() >= offset {
		return nil
	}
	waiters, lead := l.sync.group.Lead(&l.durable, offset)
	if !lead {
		return nil
	}
	defer l.sync.group.Done()
	l.sync.Lock()
	defer l.sync.Unlock()
	if l.durable.Load() >= offset {
		return nil
	}
	waiting.YieldTo(waiters, &l.end)
	work, err := l.takeWork()
	if err != nil {
		return err
	}
	return l.syncTaken(work)
}

// takeWork finishes pending rewrites and takes the list of files to fsync. It returns an error if
// the log has failed or is closed, or if a rewrite fails. The caller holds sync.
func (l *Log) takeWork() (unsynced, error) {
	err := l.writeTail()
	l.append.Lock()
	defer l.append.Unlock()
	if err = l.tailWrittenLocked(err); err != nil {
		return unsynced{}, err
	}
	if err := l.failureLocked(); err != nil {
		return unsynced{}, err
	}
	if l.ended() { // Close has already synced what it could
		return unsynced{}, l.errClosed()
	}
	if err := l.writeAgainLocked(); err != nil {
		return unsynced{}, err
	}
	return l.takeUnsyncedLocked(), nil
}

// unwritten is the byte range [from, end) of a recovered segment that may be only in the page
// cache. It must be rewritten before an fsync is sure to cover it; see segment.Rewrite.
type unwritten struct {
	segment   *segment.Segment
	from, end int64
}

// markRewritesDirty makes the next fsync cover the segments that still await a rewrite.
func (l *Log) markRewritesDirty() {
	for _, u := range l.append.unwritten {
		l.markUnsyncedLocked(u.segment)
	}
	if tail := l.append.tail.segment; tail != nil {
		l.markUnsyncedLocked(tail)
		l.append.pending.set(pendingNames, true)
	}
}

// makeTailDurable runs in the background after Open. It rewrites and fsyncs the recovered tail, and
// then advances the recovery point. If another caller syncs the log first, that sync does the rewrite
// and the fsync.
func (l *Log) makeTailDurable() {
	if l.syncTo(l.end.Load()) == nil { // a failure is stored, and the next append returns it
		l.startMovingPoint()
	}
}

// writeTail rewrites the recovered tail, if there is one. It releases the append lock during the I/O,
// which is safe because appends and reads do not change these bytes. The caller holds the sync lock,
// which blocks truncation and any other goroutine that would report records as durable.
func (l *Log) writeTail() error {
	l.append.Lock()
	tail := l.append.tail
	if l.append.failed != nil {
		tail = unwritten{}
	}
	l.append.Unlock()
	return tail.write()
}

// writeTailLocked is like writeTail, but the caller holds the append lock. It may run concurrently
// with writeTail, which is harmless because both write the same bytes.
func (l *Log) writeTailLocked() error {
	return l.tailWrittenLocked(l.append.tail.write())
}

func (u unwritten) write() error {
	if u.segment == nil {
		return nil
	}
	err := u.segment.Rewrite(u.from, u.end)
	if errors.Is(err, segment.ErrRetired) || errors.Is(err, fs.ErrNotExist) {
		return nil // the segment was removed
	}
	return err
}

// tailWrittenLocked records the result of the tail's rewrite. On a full disk it queues the tail for
// writeAgainLocked to retry. Any other error fails the log.
func (l *Log) tailWrittenLocked(err error) error {
	tail := l.append.tail
	if tail.segment == nil || l.append.failed != nil {
		return nil
	}
	if err != nil && !vfs.IsNoSpace(err) {
		return l.failLocked(err)
	}
	if err != nil {
		l.append.unwritten = append(l.append.unwritten, tail)
		l.arrivals.announce() // wake WaitDurable callers, so that they see the error
	}
	l.append.tail = unwritten{}
	return nil
}

// writeAgainLocked retries the rewrites that failed on a full disk. Until it succeeds, their
// records do not count as durable and new appends are refused. Appends accepted before the full
// disk was detected stay in the log.
func (l *Log) writeAgainLocked() error {
	for len(l.append.unwritten) > 0 {
		u := l.append.unwritten[0]
		err := u.segment.WriteAgain(u.from)
		if errors.Is(err, ErrCorrupt) { // the page cache has lost the bytes, so no retry can help
			return l.failLocked(err)
		}
		if err != nil && !errors.Is(err, segment.ErrRetired) && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("rewrite unsynced records: %w", err)
		}
		l.append.unwritten = l.append.unwritten[1:]
	}
	return nil
}

// syncTaken fsyncs the files listed in `work`, advances the durable offset and wakes waiters. The
// caller holds the sync lock.
func (l *Log) syncTaken(work unsynced) error {
	if err := l.syncFiles(work); err != nil {
		return l.fail(err)
	}
	l.durable.Store(work.end)
	l.sync.durableBytes.Store(work.bytes)
	l.advanced()
	if work.bytes-l.sync.pointBytes >= min(maxPointInterval, l.settings().SegmentBytes/4) {
		l.sync.pointBytes = work.bytes
		l.startMovingPoint()
	}
	return nil
}

// maxPointInterval is how many bytes may be synced before the recovery point is advanced.
const maxPointInterval = 24 << 20

// syncLocked syncs the log up to its end. Unlike with syncTo, the caller holds the sync and append
// locks.
func (l *Log) syncLocked() error {
	if err := l.failureLocked(); err != nil {
		return err
	}
	if err := errors.Join(l.writeTailLocked(), l.writeAgainLocked()); err != nil {
		return err
	}
	work := l.takeUnsyncedLocked()
	if err := l.syncFiles(work); err != nil {
		return l.failLocked(err)
	}
	l.durable.Store(work.end)
	return nil
}

// unsynced lists the files that must be fsynced to make all records below the offset `end` durable.
type unsynced struct {
	segments []*segment.Segment
	unnamed  bool
	end      int64
	bytes    int64 // total bytes that this Log has appended so far
}

func (l *Log) takeUnsyncedLocked() unsynced {
	work := unsynced{segments: l.append.unsynced, unnamed: l.append.pending.has(pendingNames), end: l.end.Load(), bytes: l.append.bytes.Load()}
	l.append.unsynced, l.append.syncing = l.append.syncing[:0], l.append.unsynced
	l.append.pending.set(pendingNames, false)
	return work
}

// syncDue reports whether the append that ends at lastOffset has reached FlushMessages
// (flush.messages) or FlushBytes, and so must fsync regardless of its sync policy. These limits bound
// what a power loss can lose.
func (l *Log) syncDue(lastOffset int64) bool {
	o := l.settings()
	return o.FlushMessages > 0 && lastOffset+1-l.safeOffset() >= o.FlushMessages ||
		o.FlushBytes > 0 && l.append.bytes.Load()-l.safeBytes() >= o.FlushBytes
}

// flushEvery syncs in the background, at most once in each interval.
func (l *Log) flushEvery(interval time.Duration) {
	l.every(interval, func() { l.syncTo(l.end.Load()) }) // a failure is stored, and the next append returns it
}

// WaitDurable returns once every record below offset is on disk, and starts a sync if needed. If
// offset is above the log end, it first waits for those records to be appended.
//
// WaitDurable can fail with the error of ctx, ErrClosed or ErrFailed. After such an error, the
// records may or may not be present when the log is reopened. For ErrNoSpace, see Sync. A wait continues
// while Dir.Reindex has the partition offline.
func (l *Log) WaitDurable(ctx context.Context, offset int64) error {
	if ctx.Done() == nil && offset <= l.end.Load() {
		return l.commitDurably(offset)
	}
	return l.awaitDurable(ctx, offset)
}

func (l *Log) awaitDurable(ctx context.Context, offset int64) error {
	for requested, generation := int64(-1), l.generation(); ; {
		// First wait until the records are appended, then until they are synced.
		appended := offset <= l.end.Load()
		w := l.arrivals.offsets.Add(readLimit{isolation: ReadLogEnd, durable: appended}, offset-1)
		if now := l.generation(); now != generation { // a truncation may have removed the requested records
			requested, generation = -1, now
		}
		end := l.end.Load()
		err := l.durableOrWhyNot(offset)
		if next := l.life.next.Load(); err == errNotYet && next != nil {
			l.arrivals.offsets.Remove(w)
			return next.awaitDurable(ctx, offset)
		}
		if err == errNotYet && min(offset, end) > requested {
			requested = min(offset, end)
			l.requestSync(requested)
		}
		if err == errNotYet && appended != (offset <= end) {
			l.arrivals.offsets.Remove(w)
			continue
		}
		if err == errNotYet {
			if err := l.arrivals.offsets.Sleep(ctx, w); err != nil {
				return err
			}
			continue
		}
		l.arrivals.offsets.Remove(w)
		return err
	}
}

var errNotYet = errors.New("not yet durable")

func (l *Log) durableOrWhyNot(offset int64) error {
	if l.durableOffset() >= offset {
		return nil
	}
	l.append.Lock()
	defer l.append.Unlock()
	switch {
	case l.append.failed != nil:
		return l.failureLocked()
	case l.closed() && l.life.resumes.Load():
		return cmp.Or(l.waitRefusal(offset), errNotYet)
	case l.closed():
		return l.errClosed()
	}
	return cmp.Or(l.waitRefusal(offset), l.writeAgainLocked(), errNotYet)
}

// requestSync starts a background commit of everything below offset.
func (l *Log) requestSync(offset int64) {
	l.requestShipment(offset)
	if l.safeOffset() < offset {
		l.start(func() { l.commit(offset) })
	}
}

// syncFiles fsyncs the segments and then, if needed, the directory. It skips segments that
// retention has removed meanwhile. The caller holds sync.
func (l *Log) syncFiles(work unsynced) error {
	for _, s := range work.segments {
		if err := s.Sync(); err != nil && !errors.Is(err, segment.ErrRetired) {
			return err
		}
	}
	if work.unnamed {
		return l.opts.FS.SyncDir(l.files.Path)
	}
	return nil
}

// closeExcessFiles enforces the limit on open segments after one more was opened. In a Dir all logs
// share one limit. The caller holds no lock of the log and no acquired segment.
//
// A sealed segment cannot be closed until it is flushed, and a writer may seal segments faster than
// the background task flushes them. So if the unflushed sealed segments exceed an eighth of the
// limit, the caller flushes them here.
func (l *Log) closeExcessFiles() {
	vfs.Relieve()
	if l.owner != nil {
		l.owner.closeExcessFiles(true)
		return
	}
	limit := l.opts.MaxOpenSegments
	if l.opened.Count() <= int64(limit) {
		return
	}
	l.closeIdle()
	l.append.Lock()
	backlog := len(l.append.sealed) > limit/8
	l.append.Unlock()
	if !backlog || l.opened.Count() <= int64(limit) {
		return
	}
	if _, err := l.flushSealed(); err == nil { // otherwise the next append reports the error
		for range 2 { // the first pass only marks the segments as idle
			l.closeIdle()
		}
	}
}

// park closes the files of segments that were not used since the previous call. The active segment
// can be closed only when it is synced. If the argument `flush` is true, park syncs it. Otherwise
// park leaves an unsynced active segment open and never blocks, so the caller may hold any lock.
func (l *Log) park(flush bool) {
	set := l.set()
	for s := range l.opened.Candidates() {
		if set.Has(s) && (s != set.Active || l.opts.ReadOnly) {
			s.CloseIdle() // ignore the error: the file was only read, so no data can be lost
		}
	}
	if l.opts.ReadOnly || !l.sync.TryLock() {
		return
	}
	defer l.sync.Unlock()
	if flush && !l.flushIdle() {
		return
	}
	if !l.append.TryLock() {
		return
	}
	defer l.append.Unlock()
	active := l.set().Active
	if l.closed() || l.append.failed != nil || len(l.append.unsynced) > 0 || l.append.pending.has(pendingNames) {
		return
	}
	// Errors are ignored: if one persists, the next append reports it.
	active.Park()
	if flush { // the sync marked the segment as used, so the first Park call only cleared that flag
		active.Park()
	}
}

// flushIdle fsyncs all unsynced data and reports success. It gives up if the append lock is
// contended, the log has failed or a rewrite is pending. The caller holds the sync lock.
func (l *Log) flushIdle() bool {
	if !l.append.TryLock() {
		return false
	}
	idle := l.append.failed == nil && l.append.tail.segment == nil && len(l.append.unwritten) == 0
	var work unsynced
	if idle {
		work = l.takeUnsyncedLocked()
	}
	l.append.Unlock()
	return idle && l.syncTaken(work) == nil
}

// writePendingStateLocked does the writes that Open deferred: the rewrites that failed on a full
// disk, and the state that marks the log as open. It must precede every write to the log, because
// until then the files on disk may still record a clean close.
func (l *Log) writePendingStateLocked() error {
	if len(l.append.unwritten) > 0 {
		if err := l.writeAgainLocked(); err != nil {
			return err
		}
	}
	return l.files.BeforeWrite()
}

// giveUpFiles closes all files that are not in use, because the process is short of descriptors.
func (l *Log) giveUpFiles(flush bool) {
	if l.closed() || l.opened.Count() == 0 {
		return
	}
	if flush && !vfs.HasDescriptor() {
		// Without a free descriptor, a directory fsync would fail and put the log in the failed
		// state.
		l.append.Lock()
		flush = !l.append.pending.has(pendingNames) && len(l.append.sealed) == 0
		l.append.Unlock()
	}
	if flush && !l.opts.ReadOnly {
		done := make(chan struct{})
		l.start(func() { // use l.start, so that Close waits for the flush
			defer close(done)
			_, _ = l.flushSealed() // the next append reports a failure
		})
		select {
		case <-done:
		case <-l.life.stop:
			return
		}
	}
	l.park(false) // the first pass only marks the segments as idle
	l.park(flush)
}

// Ticket represents an append that has been written and has its offsets, but may not be durable yet.
type Ticket struct {
	AppendResult
	log *Log
}

// Durable waits until the records are on disk. It returns the same errors as [Log.WaitDurable].
func (t Ticket) Durable(ctx context.Context) error {
	return t.log.WaitDurable(ctx, t.LastOffset+1)
}

// syncQueue lists the logs of a Dir that have unsynced records, while Dir.KeepSynced runs.
type syncQueue struct {
	workers atomic.Int32
	added   chan struct{} // has a buffer of one

	mu   sync.Mutex
	logs []queuedSync
}

// queuedSync is a log whose record at offset may not be on disk.
type queuedSync struct {
	log    *Log
	offset int64
}

func (q *syncQueue) add(s queuedSync) {
	q.mu.Lock()
	q.logs = append(q.logs, s)
	q.mu.Unlock()
	waiting.Nudge(q.added)
}

// take empties the queue and returns its entries. It reuses the slice `spare` to store future
// entries.
func (q *syncQueue) take(spare []queuedSync) []queuedSync {
	clear(spare)
	q.mu.Lock()
	defer q.mu.Unlock()
	logs := q.logs
	q.logs = spare[:0]
	return logs
}

// queueSyncLocked queues a background fsync of the records from offset on, if Dir.KeepSynced is
// running.
func (l *Log) queueSyncLocked(offset int64) {
	if q := l.sync.queue; q != nil && !l.sync.queued && q.workers.Load() > 0 {
		l.sync.queued = true
		q.add(queuedSync{l, offset})
	}
}

// queueUnsynced queues the log if it has records that are not on disk.
func (l *Log) queueUnsynced() {
	l.append.Lock()
	defer l.append.Unlock()
	if end := l.end.Load(); l.safeOffset() < end && l.writableLocked() == nil {
		l.queueSyncLocked(end - 1)
	}
}

// fullDiskRetry is the delay before retrying a background sync that failed on a full disk.
const fullDiskRetry = time.Second

// needed reports whether the record is still unsynced. Usually the writer has already synced it.
func (s queuedSync) needed() bool { return s.log.safeOffset() <= s.offset }

// run syncs the log if needed, and queues it again if more was appended meanwhile.
func (s queuedSync) run() {
	l := s.log
	var err error
	if s.needed() {
		err = l.commit(l.end.Load())
	}
	l.append.Lock()
	l.sync.queued = false
	l.append.Unlock()
	if err == nil {
		l.queueUnsynced()
	} else if !errors.Is(err, ErrFailed) && !errors.Is(err, ErrClosed) {
		// A failed log reports its own failure.
		time.AfterFunc(fullDiskRetry, l.queueUnsynced)
	}
}
