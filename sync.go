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
	"github.com/seglog/seglog/internal/engine/durability"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file has the ways to wait for local durability: group commit and background syncs.

// syncing is the group commit state. The leader of a group commit holds its lock during the fsync.
// Other code takes the lock to exclude fsyncs.
type syncing struct {
	sync.Mutex
	group      waiting.SyncGroup
	journal    *journal.Stream // nil if the log uses no journal
	queue      *syncQueue      // nil for a standalone log
	queued     bool            // the log is in the sync queue; guarded by the append lock
	pointBytes int64           // the bytes that were synced when a recovery point update was last scheduled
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
	if err := cmp.Or(l.commitDurably(l.writes.End()), lost); err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	return nil
}

// commit returns once everything below offset is on disk, in the journal or in the log's files.
func (l *Log) commit(offset int64) error {
	l.requestShipment(offset)
	return l.commitLocally(offset)
}

// commitLocally is commit without asking for a shipment.
func (l *Log) commitLocally(offset int64) error {
	stream := l.sync.journal
	if stream == nil {
		return l.syncTo(offset)
	}
	bytes := l.writes.Bytes()
	end := l.writes.End() // covers those bytes
	safe := l.safeOffset()
	if safe >= offset {
		return nil
	}
	if stream.BeginWait(safe, bytes-l.writes.SafeBytes()) {
		defer stream.EndWait()
	}
	if stream.Commit(l.writes.SyncedCounter(), offset) {
		if stream.Safe() >= end {
			l.writes.SetJournaled(bytes)
		}
		l.files.End.Note()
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
func (l logHooks) SharesSync(offset int64) bool {
	return l.sync.journal.Covers(l.writes.SyncedCounter(), offset)
}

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

// emptyJournal returns once no journal file has bytes that were written before the call. It fails while a failed
// or missing partition needs the journal, and changes no record, so it can also serve as a check before a change.
// It syncs all logs that use the journal, so the caller must hold no sync or append lock.
func (l *Log) emptyJournal() error {
	if l.owner == nil {
		return l.files.CheckNoJournal()
	}
	// An append moves the log end before it adds to the journal. The sync waits for such an append.
	if err := l.syncTo(l.writes.End()); err != nil {
		return err
	}
	return l.owner.emptyJournal()
}

// syncTo returns once the log's own files have everything below offset on disk. It is a group
// commit: one caller becomes the leader and fsyncs, and the others wait for it.
func (l *Log) syncTo(offset int64) error {
	if l.writes.Synced() >= offset {
		return nil
	}
	waiters, lead := l.sync.group.Lead(l.writes.SyncedCounter(), offset)
	if !lead {
		return nil
	}
	defer l.sync.group.Done()
	l.sync.Lock()
	defer l.sync.Unlock()
	if l.writes.Synced() >= offset {
		return nil
	}
	waiting.YieldTo(waiters, l.writes.EndCounter())
	work, err := l.takeWork()
	if err != nil {
		return err
	}
	return l.syncTaken(work)
}

// takeWork finishes pending rewrites and takes the list of files to fsync. It returns an error if
// the log has failed or is closed, or if a rewrite fails. The caller holds sync.
func (l *Log) takeWork() (durability.Sync, error) {
	err := l.writeTail()
	l.append.Lock()
	defer l.append.Unlock()
	if err = l.tailWrittenLocked(err); err != nil {
		return durability.Sync{}, err
	}
	if err := l.failureLocked(); err != nil {
		return durability.Sync{}, err
	}
	if l.ended() { // Close has already synced what it could
		return durability.Sync{}, l.errClosed()
	}
	if err := l.writeAgainLocked(); err != nil {
		return durability.Sync{}, err
	}
	return l.writes.BeginSync(), nil
}

// markRewritesDirty makes the next fsync cover the segments that still await a rewrite.
func (l *Log) markRewritesDirty() {
	l.writes.MarkRewritesDirty()
	if l.writes.Dirty() {
		l.queueSyncLocked(l.writes.End())
	}
}

// makeTailDurable runs in the background after Open. It rewrites and fsyncs the recovered tail, and
// then advances the recovery point. If another caller syncs the log first, that sync does the rewrite
// and the fsync.
func (l *Log) makeTailDurable() {
	if l.syncTo(l.writes.End()) == nil { // a failure is stored, and the next append returns it
		l.startMovingPoint()
	}
}

// writeTail rewrites the recovered tail, if there is one. It releases the append lock during the I/O,
// which is safe because appends and reads do not change these bytes. The caller holds the sync lock,
// which blocks truncation and any other goroutine that would report records as durable.
func (l *Log) writeTail() error {
	l.append.Lock()
	tail := l.writes.Tail()
	l.append.Unlock()
	return rewriteRange(tail)
}

// writeTailLocked is like writeTail, but the caller holds the append lock. It may run concurrently
// with writeTail, which is harmless because both write the same bytes.
func (l *Log) writeTailLocked() error {
	return l.tailWrittenLocked(rewriteRange(l.writes.Tail()))
}

func rewriteRange(u durability.Range) error {
	if u.Segment == nil {
		return nil
	}
	err := u.Segment.Hooks().Rewrite(u.From, u.End)
	if errors.Is(err, segment.ErrRetired) || errors.Is(err, fs.ErrNotExist) {
		return nil // the segment was removed
	}
	return err
}

// tailWrittenLocked records the result of the tail's rewrite. On a full disk it queues the tail for
// writeAgainLocked to retry. Any other error fails the log.
func (l *Log) tailWrittenLocked(err error) error {
	tail := l.writes.Tail()
	if tail.Segment == nil {
		return nil
	}
	if err != nil && !vfs.IsNoSpace(err) {
		return l.failLocked(err)
	}
	if err != nil {
		l.writes.QueueRewrite(tail)
		l.arrivals.announce() // wake WaitDurable callers, so that they see the error
	}
	l.writes.EndTail()
	return nil
}

// writeAgainLocked retries the rewrites that failed on a full disk. Until it succeeds, their
// records do not count as durable and new appends are refused. Appends accepted before the full
// disk was detected stay in the log.
func (l *Log) writeAgainLocked() error {
	for len(l.writes.Rewrites()) > 0 {
		u := l.writes.Rewrites()[0]
		err := u.Segment.Hooks().WriteAgain(u.From)
		if errors.Is(err, ErrCorrupt) { // the page cache has lost the bytes, so no retry can help
			return l.failLocked(err)
		}
		if err != nil && !errors.Is(err, segment.ErrRetired) && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("rewrite unsynced records: %w", err)
		}
		l.writes.EndRewrite()
	}
	return nil
}

// syncTaken fsyncs the files listed in `work`, advances the durable offset and wakes waiters. The
// caller holds the sync lock.
func (l *Log) syncTaken(work durability.Sync) error {
	if err := l.syncFiles(work); err != nil {
		return l.fail(err)
	}
	l.endSync(work)
	l.advanced()
	if work.Bytes-l.sync.pointBytes >= min(maxPointInterval, l.settings().SegmentBytes/4) {
		l.sync.pointBytes = work.Bytes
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
	work := l.writes.BeginSync()
	if err := l.syncFiles(work); err != nil {
		return l.failLocked(err)
	}
	l.endSync(work)
	return nil
}

// endSync records that the fsyncs of the work have succeeded.
func (l *Log) endSync(work durability.Sync) {
	l.writes.EndSync(work)
	l.files.End.Note()
}

// startNotingEnd is called when the log has been opened or truncated. No append may run concurrently.
func (l *Log) startNotingEnd() {
	l.files.End.Start(l.files, l.writes.End(), func() (end, segment int64) {
		end = l.safeOffset()
		return end, l.set().Active.Base()
	})
}

// syncDue reports whether the append that ends at lastOffset has reached FlushMessages
// (flush.messages) or FlushBytes, and so must fsync regardless of its sync policy. These limits bound
// what a power loss can lose.
func (l *Log) syncDue(lastOffset int64) bool {
	o := l.settings()
	return o.FlushMessages > 0 && lastOffset+1-l.safeOffset() >= o.FlushMessages ||
		o.FlushBytes > 0 && l.writes.Bytes()-l.writes.SafeBytes() >= o.FlushBytes
}

// flushEvery syncs in the background, at most once in each interval.
func (l *Log) flushEvery(interval time.Duration) {
	l.every(interval, func() { l.syncTo(l.writes.End()) }) // a failure is stored, and the next append returns it
}

// WaitDurable returns once every record below offset is on disk, and starts a sync if needed. If
// offset is above the log end, it first waits for those records to be appended.
//
// WaitDurable can fail with the error of ctx, ErrClosed or ErrFailed. After such an error, the
// records may or may not be present when the log is reopened. For ErrNoSpace, see Sync. A wait continues
// while Dir.Reindex has the partition offline.
func (l *Log) WaitDurable(ctx context.Context, offset int64) error {
	if ctx.Done() == nil && offset <= l.writes.End() {
		return l.commitDurably(offset)
	}
	return l.awaitDurable(ctx, offset, anyGeneration)
}

const anyGeneration = -1

// awaitDurable returns ErrTruncated if records below offset were truncated after the generation `since`. With
// anyGeneration it waits for the records that replace them.
func (l *Log) awaitDurable(ctx context.Context, offset, since int64) error {
	for requested, generation := int64(-1), l.generation(); ; {
		// First wait until the records are appended, then until they are synced.
		appended := offset <= l.writes.End()
		w := l.arrivals.offsets.Add(reading.Limit{Isolation: reading.LogEnd, Durable: appended}, offset-1)
		if now := l.generation(); now != generation { // a truncation may have removed the requested records
			requested, generation = -1, now
		}
		end := l.writes.End()
		err := l.durableOrWhyNot(offset)
		if since != anyGeneration && l.truncatedSince(since) < offset {
			err = ErrTruncated
		}
		if next := l.life.next.Load(); err == errNotYet && next != nil {
			l.arrivals.offsets.Remove(w)
			return next.awaitDurable(ctx, offset, min(since, 0)) // its generations start again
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
	case l.writes.Failure() != nil:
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
		l.start(func() { l.commitLocally(offset) })
	}
}

// syncFiles fsyncs the segments and then, if needed, the directory. It skips segments that
// retention has removed meanwhile. The caller holds sync.
func (l *Log) syncFiles(work durability.Sync) error {
	for _, s := range work.Segments {
		if err := s.Sync(); err != nil && !errors.Is(err, segment.ErrRetired) {
			return err
		}
	}
	if work.Dir {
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
	backlog := len(l.writes.Sealed()) > limit/8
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
			s.Hooks().CloseIdle() // ignore the error: the file was only read, so no data can be lost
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
	if l.closed() || l.writes.Failure() != nil || l.writes.Dirty() {
		return
	}
	// Errors are ignored: if one persists, the next append reports it.
	active.Hooks().Park()
	if flush { // the sync marked the segment as used, so the first Park call only cleared that flag
		active.Hooks().Park()
	}
}

// flushIdle fsyncs all unsynced data and reports success. It gives up if the append lock is
// contended, the log has failed or a rewrite is pending. The caller holds the sync lock.
func (l *Log) flushIdle() bool {
	if !l.append.TryLock() {
		return false
	}
	idle := l.writes.CanSync()
	work := l.writes.BeginSync()
	l.append.Unlock()
	return idle && l.syncTaken(work) == nil
}

// writePendingStateLocked does the writes that Open deferred: the rewrites that failed on a full
// disk, and the state that marks the log as open. It must precede every write to the log, because
// until then the files on disk may still record a clean close.
func (l *Log) writePendingStateLocked() error {
	if len(l.writes.Rewrites()) > 0 {
		if err := l.writeAgainLocked(); err != nil {
			return err
		}
	}
	return l.files.BeforeWrite()
}

// giveUpFiles closes all files that are not in use, because the process is short of descriptors or of room for mappings.
func (l *Log) giveUpFiles(flush bool) {
	if l.closed() || l.opened.Count() == 0 {
		return
	}
	if flush && !vfs.HasDescriptor() {
		// Without a free descriptor, a directory fsync would fail and put the log in the failed
		// state.
		l.append.Lock()
		flush = !l.writes.DirDirty() && len(l.writes.Sealed()) == 0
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
	log        *Log
	generation int64 // of the log, before the write
}

// newTicket returns the ticket for a write that is about to begin.
func (l *Log) newTicket() Ticket { return Ticket{log: l, generation: l.generation()} }

// Durable waits until the records are on disk. It returns the errors of [Log.WaitDurable], which then also
// match ErrUnconfirmed.
func (t Ticket) Durable(ctx context.Context) error {
	return t.unconfirmed(t.log.WaitDurable(ctx, t.LastOffset+1))
}

// unconfirmed wraps an error that has followed the ticket's write. It returns nil for nil.
func (t Ticket) unconfirmed(err error) error {
	if err == nil {
		return nil
	}
	return &UnconfirmedError{BaseOffset: t.BaseOffset, LastOffset: t.LastOffset, Err: err, Wait: t.confirm}
}

// confirm implements UnconfirmedError.Wait.
func (t Ticket) confirm(ctx context.Context) error {
	return t.unconfirmed(t.log.awaitDurable(ctx, t.LastOffset+1, t.generation))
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
	if end := l.writes.End(); l.safeOffset() < end && l.writableLocked() == nil {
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
		err = l.commit(l.writes.End())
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
