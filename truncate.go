package seglog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file truncates an open log. Package removal decides the steps.

// TruncateTo removes every record at or above offset, so that offset becomes the log end. If offset
// is at or above the log end, nothing is removed. If offset is below the first segment, the log
// becomes empty and starts at offset.
//
// If offset falls inside a batch, the batch is split. That needs disk space for a copy of the batch.
// Three kinds of batches cannot be split:
//
//   - a batch with a producer id, unless Pack has rewritten its part of the log;
//   - a batch in an old message format;
//   - a batch that AppendReplicated has written since the log was opened, or one between two such batches.
//
// If such a batch has records below both offset and the high watermark, TruncateTo returns
// ErrCommitted and changes nothing. Otherwise it removes the whole batch, which leaves a gap below
// offset.
//
// The cost does not depend on the size of the segment, with two exceptions. In a log that has had a batch with a
// producer id, TruncateTo reads the segment up to offset, to rebuild the producers' state. And it reads the
// batch headers from the first record with the largest remaining timestamp on.
//
// An offset between the log start and Tiers.LocalStart is refused with ErrOffloaded.
//
// When TruncateTo returns, the truncation is on disk. Iterations that have read beyond offset end
// with ErrTruncated. Other iterations continue, and do not see the removed records. The log continues in
// a new leader epoch, unless you choose the epochs; see SetLeaderEpoch.
//
// In a log directory, the offsets that groups have committed beyond offset are lowered to it. If a
// transaction loses a record or its marker, the coordinator aborts this log's open transactions, and writes
// the lost markers again with their results, so the log may end above offset. Coordinators that are not open do this when
// they start. Without a coordinator, a transaction that loses its marker is open again: end it
// before its producer goes on.
//
// A truncation happens entirely or not at all, also after a crash. After an error it has not happened, unless the log
// has failed (ErrFailed). Then open the log again, and repeat the call.
//
// With Options.Replicated, an offset below the high watermark is refused with ErrCommitted, because
// other replicas rely on those records. Without that option any offset is allowed: the high watermark
// is the log end, and matters only for a batch that cannot be split. See ForceTruncateTo.
func (l *Log) TruncateTo(offset int64) error { return l.truncateTo(offset, false) }

// ForceTruncateTo is like TruncateTo, but never returns ErrCommitted. It lowers the high watermark if
// needed. If a batch cannot be split, it removes the whole batch.
func (l *Log) ForceTruncateTo(offset int64) error { return l.truncateTo(offset, true) }

func (l *Log) truncateTo(offset int64, force bool) error {
	if offset < 0 {
		return fmt.Errorf("truncate: %w", &OptionError{Field: "offset", Value: fmt.Sprint(offset), Want: "0 or above"})
	}
	unlock, err := l.lockForTruncation()
	if err == nil {
		defer unlock()
		err = l.truncateToLocked(offset, force)
	}
	if err != nil {
		return fmt.Errorf("truncate to offset %d: %w", offset, err)
	}
	return nil
}

func (l *Log) truncateToLocked(offset int64, force bool) error {
	if offset >= l.writes.End() {
		if err := l.epochs.DropEmpty(); err != nil {
			return l.failLocked(err)
		}
		return nil
	}
	p, err := l.planTruncationLocked(offset, force)
	if err != nil {
		return err
	}
	return l.rewindLocked(p, false)
}

func (l *Log) planTruncationLocked(offset int64, force bool) (*removal.Plan, error) {
	v, watermark := l.view.Load(), l.HighWatermark()
	switch {
	case l.opts.Replicated && !force && offset < watermark:
		return nil, fmt.Errorf("%w, which is %d", ErrCommitted, watermark)
	case v.Start < offset && offset < v.LocalStart():
		return nil, fmt.Errorf("%w: the local segments begin at offset %d", ErrOffloaded, v.LocalStart())
	case offset < v.Set.First().Base() || offset < v.Local:
		return removal.PlanEmptying(offset), nil
	}
	s := v.Set.Floor(offset)
	if err := l.acquireHere(s); err != nil {
		return nil, err
	}
	defer s.Release()
	return l.files.Removal().PlanTruncation(s, removal.Truncation{
		Offset: offset, Force: force, Start: v.Start, HighWatermark: watermark, Joined: l.files.StateNow().Joined,
		Replicated: l.append.replicated, Decode: record.DecodeOptions{MaxDecompressed: l.settings().MaxDecompressedBytes},
	})
}

// TruncateFullyAndStartAt removes every record. The log is then empty and starts at offset, which may
// be below or above the old log's range. Readers and coordinators learn of it as with TruncateTo.
func (l *Log) TruncateFullyAndStartAt(offset int64) error {
	if offset < 0 {
		return fmt.Errorf("truncate: %w", &OptionError{Field: "offset", Value: fmt.Sprint(offset), Want: "0 or above"})
	}
	unlock, err := l.lockForTruncation()
	if err != nil {
		return fmt.Errorf("truncate fully: %w", err)
	}
	defer unlock()
	if err := l.rewindLocked(removal.PlanEmptying(offset), true); err != nil {
		return fmt.Errorf("truncate fully and start at offset %d: %w", offset, err)
	}
	return nil
}

// lockForTruncation takes all locks, and keeps the coordinators from appending to the log. Its result releases them, and
// waits until the coordinators have acted on a truncation.
func (l *Log) lockForTruncation() (unlock func(), err error) {
	admitCoordinators := func() {}
	if l.owner != nil {
		l.owner.tracker().Lock()
		admitCoordinators = func() {
			l.owner.tracker().Unlock()
			_ = l.owner.announceRewinds(true) // rewindLocked has returned any error
		}
	}
	l.append.later.Push()
	l.maintain.Lock()
	if err := l.mayMaintain(); err == nil { // finish removals first: the log may reuse their offsets
		if err := l.finishRemoval(); err != nil {
			l.maintain.Unlock()
			admitCoordinators()
			return nil, err
		}
	}
	l.abortCompaction(rewrite.ErrTruncated)
	l.tasks.turn.Lock()
	l.sync.Lock()
	l.append.Lock()
	generation := l.generation()
	unlock = func() {
		if l.writes.Failure() == nil && l.generation() != generation {
			l.startNotingEnd()
		}
		l.append.Unlock()
		l.sync.Unlock()
		l.tasks.turn.Unlock()
		l.maintain.Unlock()
		admitCoordinators()
	}
	if err := l.writableLocked(); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// rewindLocked makes a truncation happen, and tells the coordinators and the readers. The argument `fully` says that
// records below its offset go too.
func (l *Log) rewindLocked(p *removal.Plan, fully bool) error {
	if err := l.files.CheckPath(); err != nil {
		return l.failLocked(err)
	}
	v, end := l.view.Load(), l.writes.End()
	readers := removal.Readers{End: end, Acquire: l.acquireHere}
	if l.producers.any {
		readers.Segments = v.Set.From(p.Offset)
		readers.EndsTransactions = p.Offset < v.Local || fully && l.firstUnstableLocked() < end
	}
	l.files.Removal().AddRewind(p, readers)
	if l.owner != nil {
		l.owner.tracker().Begin(p.ID)
		defer l.owner.tracker().End()
	}
	abandon := l.beginUnshipping()
	err := l.commitTruncationLocked(p)
	if err != nil && !errors.Is(err, vfs.ErrUnknownOutcome) {
		return err
	}
	if err == nil {
		err = l.completeTruncationLocked(p)
	}
	if err != nil { // only the next open can tell which records the files have
		abandon(fmt.Errorf("%w: a truncation has failed: %w", ErrFailed, err))
	}
	if err == nil && p.Offset < end {
		err = l.epochs.Raise(0)
	}
	if err == nil { // now, because the next append may be one that must not wait for the disk
		err = l.epochs.Save()
	}
	if err == nil && p.Offset < l.producers.doubtBelow {
		err = l.limitDoubtLocked(p.Offset)
	}
	if l.owner != nil {
		err = errors.Join(err, l.owner.truncated(p.Offset))
	}
	if err != nil {
		return l.failLocked(err)
	}
	return nil
}

// restartLocked empties a log that is being opened, so that it starts at offset.
func (l *Log) restartLocked(offset int64) error {
	p := removal.PlanEmptying(offset)
	if err := l.commitTruncationLocked(p); err != nil {
		return err
	}
	return l.completeTruncationLocked(p)
}

// commitTruncationLocked makes the records that stay durable, and calls removal.Files.Commit.
func (l *Log) commitTruncationLocked(p *removal.Plan) error {
	if err := errors.Join(l.leaveJournalLocked(), l.files.Points.Forget()); err != nil {
		return l.failUnlessFullLocked(err)
	}
	if !p.Empties() {
		if err := l.keepBelowLocked(p); err != nil {
			return err
		}
	}
	p.ZeroEnd = l.epochs.ZeroEndAfter(p.Offset)
	return l.files.Removal().Commit(p)
}

// keepBelowLocked prepares the segments that stay. Those that change lose their remote copy, which removes no record.
func (l *Log) keepBelowLocked(p *removal.Plan) error {
	err := l.writeTailLocked() // the truncation may cut off part of its byte range
	if err == nil && p.HasGap() {
		err = l.flushBeforeGapLocked(p.Base)
	}
	if err == nil && l.writes.Synced() < p.Next {
		err = l.syncLocked()
	}
	if err != nil {
		return err
	}
	v := l.view.Load()
	var list *tier.List
	if v.Start < p.Offset {
		list = v.Remote.Below(p.Offset)
	}
	if list == v.Remote && list != nil {
		return nil
	}
	return l.writeRemote(list) // an older list may have stayed on the disk, and needs the start that is about to fall
}

// completeTruncationLocked changes the log and its files, after the commit.
func (l *Log) completeTruncationLocked(p *removal.Plan) error {
	marks, change := l.epochs.NoteTruncation(p.Offset), l.cutLocked
	if p.Empties() {
		change = l.emptyLocked
	}
	return l.files.Removal().Complete(p, func() error { return change(p) }, func(st *checkpoint.State) {
		st.Marks = marks
		l.passGap(st, p)
	})
}

// cutLocked removes the records from an offset inside the local segments.
func (l *Log) cutLocked(p *removal.Plan) error {
	all := l.set().Slice()
	n := slices.Index(all, l.set().Floor(p.Offset)) + 1
	last, later := all[n-1], all[n:]
	// Readers do not see a batch that reaches past the log end, so the end stays after a batch until that is split.
	l.writes.Unsync(p.Next)
	if err := l.truncateProducers(all[:n], p.Offset); err != nil {
		return err
	}
	if p.Splits() { // the producers were reloaded without that batch
		l.producers.Apply(replay.Describe(p.Kept, &l.producers.control))
		l.producers.Advance(p.Offset)
	}
	l.publishEndLocked(all[:n], p.Next, p.Offset)
	err := l.files.Removal().RemoveSegments(later)
	if err == nil && len(later) > 0 {
		err = l.reactivate(last)
	}
	if err == nil && p.Splits() {
		err = l.splitLocked(last, p)
	} else if err == nil {
		err = last.TruncateTo(p.Offset)
	}
	if err != nil {
		return err
	}
	// Increment the generation again, because a reader may have loaded the previous increment and
	// then positioned itself in the bytes that were just truncated.
	l.publish(func(v *view) { v.Generation++ })
	if !p.HasGap() {
		l.savePointLocked()
		return nil
	}
	if err := l.sealBeforeGapLocked(last); err != nil {
		return err
	}
	if err := l.beginAfterGapLocked(last, p); err != nil {
		return err
	}
	l.snapshotAfterGapLocked()
	return nil
}

// splitLocked makes the active segment s end with the kept records. It overwrites their batch once a journal.Tail is on disk.
func (l *Log) splitLocked(s *segment.Segment, p *removal.Plan) error {
	commit := func() error { return journal.CommitTail(l.opts.FS, l.files.Path) }
	err := s.Hooks().ReplaceTail(p.Kept, commit, func() {
		l.writes.Unsync(p.Offset)
		l.publishEndLocked(l.set().Slice(), p.Offset, p.Offset)
	})
	if err != nil {
		return err
	}
	return journal.RemoveTail(l.opts.FS, l.files.Path)
}

// emptyLocked removes all records. Until the new segment exists, readers get one without files.
func (l *Log) emptyLocked(p *removal.Plan) error {
	old, o := l.set().Slice(), l.segmentOptions()
	o.ReadOnly = true
	absent := segment.OpenAbsent(l.files.Path, p.Offset, o)
	l.append.replicated = segment.OffsetRange{}
	l.writes.DropRewrites()
	l.lowerUnstable(p.Offset)
	l.publishTruncated([]*segment.Segment{absent}, nil, p.Offset, min(p.Offset, l.logStart()))
	l.unstable.Store(noTransaction)
	l.watermark.Store(p.Offset)
	l.writes.Reset(p.Offset, p.Offset)
	if err := errors.Join(l.files.Removal().RemoveSegments(old), l.forgetProducers(p.Offset)); err != nil {
		return err
	}
	s, err := l.createSegment(p.Offset)
	if err != nil {
		return err
	}
	l.publishSegments([]*segment.Segment{s})
	l.drawJitterLocked()
	return errors.Join(absent.Retire(), l.epochs.Restart(p.Offset))
}

// truncateProducers resets producers, transactions and leader epochs to their state at offset, and
// removes the snapshots above offset. It skips the replay if the log has never had a batch with a
// producer id.
func (l *Log) truncateProducers(segments []*segment.Segment, offset int64) error {
	// The queued snapshots up to offset stay valid. Without them a later reload would replay from an older
	// snapshot, through segments from which compaction may have removed markers.
	for _, s := range l.producers.snapshots {
		if s.Offset() <= offset && s.Offset() >= segments[0].Base() {
			err := s.Write(true)
			if err == nil {
				_, err = l.producers.Publish(s)
			}
			l.tasks.snapshotsUnnamed.Store(true)
			l.warnOfSnapshot(err)
		}
	}
	l.producers.snapshots = nil
	if err := l.reloadProducers(segments, offset, !l.producers.any); err != nil {
		return err
	}
	return l.epochs.Cut(offset) // rewindLocked saves them
}

// lowerUnstable lowers the first unstable offset. It must run before readers can see that a
// truncation has removed transaction markers. This hides two things from ReadCommitted readers:
// everything above the truncation point, and the records of transactions that are open again. The
// first unstable offset is raised again once the new log end is published.
func (l *Log) lowerUnstable(offset int64) { l.unstable.Store(min(l.unstable.Load(), offset)) }

// publishEndLocked is publishTruncated for a log whose producers are truncated already.
func (l *Log) publishEndLocked(keep []*segment.Segment, end, lowest int64) {
	l.lowerUnstable(min(end, l.firstUnstableLocked()))
	l.publishTruncated(keep, l.view.Load().Remote, end, lowest)
	l.publishStableLocked(l.HighWatermark())
}

// publishTruncated notifies readers, before the files change, that the log now ends at offset.
// Records that they have read at or above the offset `lowest` are invalid.
func (l *Log) publishTruncated(keep []*segment.Segment, remote *tier.List, offset, lowest int64) {
	l.watermark.Store(min(l.watermark.Load(), offset))
	l.writes.Truncate(offset, keep)
	l.settled.Lock()
	l.writes.Unship(lowest)
	l.shipping.ordered = min(l.shipping.ordered, lowest)
	l.publish(func(v *view) {
		v.Set, v.Remote, v.Point = segmentset.New(keep), remote, l.files.Manifest().Now()
		if !v.OffloadsIn(remote) {
			v.Start, v.Local = max(keep[0].Base(), min(v.Start, offset)), 0
		}
		v.Truncate(lowest)
	})
	l.settled.Unlock()
	l.notified.sealed.Store(-1)
	l.append.replicated.Next = min(l.append.replicated.Next, lowest)
	l.arrivals.announce()
}
