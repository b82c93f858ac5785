package seglog

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has the truncation of a log's end. truncate_rewind.go tells readers and coordinators of it.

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
// After an I/O error, even a full disk, the log may have failed (ErrFailed), and may still have some of the records.
// The groups' offsets may be lowered all the same, so open the log again if it has failed, and repeat the call.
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
	defer l.excludeCoordinators()()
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
	split, err := l.judgeCutLocked(offset, force)
	if err != nil {
		return err
	}
	if split != nil {
		err = l.prepareSplitLocked(split)
	}
	if err == nil {
		err = l.rewindLocked(offset, false, func() error { return l.cutLocked(offset, split) })
	}
	if err != nil && split != nil && l.files.CheckPath() == nil {
		journal.DiscardTail(l.opts.FS, l.files.Path)
	}
	return err
}

// cutLocked removes the records from offset on, in both tiers. split is nil unless offset is inside a batch.
func (l *Log) cutLocked(offset int64, split *batchSplit) error {
	set := l.set()
	if offset < set.First().Base() || offset < l.view.Load().Local {
		return l.restartWithoutRemote(offset)
	}
	if err := l.truncateRemote(offset); err != nil {
		return err
	}
	return l.truncateLocked(set, offset, split)
}

// TruncateFullyAndStartAt removes every record. The log is then empty and starts at offset, which may
// be below or above the old log's range. Readers and coordinators learn of it as with TruncateTo.
func (l *Log) TruncateFullyAndStartAt(offset int64) error {
	if offset < 0 {
		return fmt.Errorf("truncate: %w", &OptionError{Field: "offset", Value: fmt.Sprint(offset), Want: "0 or above"})
	}
	defer l.excludeCoordinators()()
	unlock, err := l.lockForTruncation()
	if err != nil {
		return fmt.Errorf("truncate fully: %w", err)
	}
	defer unlock()
	if err := l.rewindLocked(offset, true, func() error { return l.restartWithoutRemote(offset) }); err != nil {
		return fmt.Errorf("truncate fully and start at offset %d: %w", offset, err)
	}
	return nil
}

func (l *Log) lockForTruncation() (unlock func(), err error) {
	l.append.later.Push()
	l.maintain.Lock()
	if err := l.mayMaintain(); err == nil { // finish removals first: the log may reuse their offsets
		if err := l.finishRemoval(); err != nil {
			l.maintain.Unlock()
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
		if l.writableLocked() == nil {
			l.rewriter.Truncated(l.writes.End())
		}
		l.append.Unlock()
		l.sync.Unlock()
		l.tasks.turn.Unlock()
		l.maintain.Unlock()
	}
	if err := l.writableLocked(); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// truncateLocked truncates at an offset inside the log. It removes segments from last to first, so
// that a crash midway leaves no hole.
func (l *Log) truncateLocked(set *segmentset.Set, offset int64, split *batchSplit) error {
	// Rewrite the recovered tail first, because the truncation may cut off part of its byte range.
	if err := errors.Join(l.writeTailLocked(), l.leaveJournalLocked(), l.files.Points.Forget()); err != nil {
		return err
	}
	all := set.Slice()
	keep := slices.Index(all, set.Floor(offset)) + 1
	last := all[keep-1]
	// Readers do not see a batch that reaches past the log end, so the end stays after a batch until that is split.
	end := offset
	if split != nil {
		end = split.next
	}
	rewritten, kept := describeCut(last, offset, split)
	endGap := func() error { return nil }
	if rewritten.Next < offset {
		var err error
		if endGap, err = l.beginGap(offset); err != nil {
			return err
		}
	}
	l.writes.Unsync(end)
	if err := l.lowerState(last, offset, rewritten, kept); err != nil {
		return err
	}
	if err := l.truncateProducers(all[:keep], offset); err != nil {
		return err
	}
	if split != nil {
		l.applyKeptLocked(split, offset)
	}
	l.publishEndLocked(all[:keep], end, offset)
	if err := l.cutFiles(last, all[keep:], offset, split); err != nil {
		return err
	}
	if last.NextOffset() < offset {
		if err := l.keepGapLocked(offset); err != nil {
			return err
		}
	} else {
		l.savePointLocked()
	}
	return endGap()
}

// publishEndLocked is publishTruncated for a log whose producers are truncated already.
func (l *Log) publishEndLocked(keep []*segment.Segment, end, lowest int64) {
	l.lowerUnstable(min(end, l.firstUnstableLocked()))
	l.publishTruncated(keep, end, lowest)
	l.publishStableLocked(l.HighWatermark())
}

// describeCut returns the arguments of recordTruncation for a truncation at offset, which is in the segment `last`.
func describeCut(last *segment.Segment, offset int64, split *batchSplit) (rewritten OffsetRange, kept int64) {
	if split != nil {
		return OffsetRange{First: split.kept.BaseOffset(), Next: split.kept.NextOffset()}, offset
	}
	end, kept := endBelow(last, offset), offset
	if end < offset && !isGapBelow(last, offset) {
		kept = end
	}
	return OffsetRange{First: end, Next: end}, kept
}

// lowerState caps the offsets in the state file and in the checkpoints at offset. The argument `last`
// is the segment that contains offset.
func (l *Log) lowerState(last *segment.Segment, offset int64, rewritten OffsetRange, kept int64) error {
	return l.recordTruncation(rewritten, kept, rewritten.Next, offset, func(st *checkpoint.State) {
		// If offset is in a gap, the files end at rewritten.Next until the log has rolled.
		st.RecoveryPoint = min(st.RecoveryPoint, recoveryPointIn(last, rewritten.Next))
		revisions.Truncate(st, l.files.Manifest(), offset)
		st.KnownGaps = min(st.KnownGaps, offset)
		st.HighWatermark = min(st.HighWatermark, offset)
		// A batch that cannot be split is removed whole, so only the segment's base is certain.
		st.DurableEnd = min(st.DurableEnd, last.Base())
	})
}

// endBelow returns the offset at which a truncation at `offset` makes the segment end. That is lower if the offset
// is in a gap. For a segment that cannot be read, the result is too low.
func endBelow(s *segment.Segment, offset int64) (end int64) {
	if end = s.Base(); offset == end || s.Acquire() != nil {
		return end
	}
	defer s.Release()
	var c segment.Scanner
	if s.SeekOffset(&c, offset-1) == nil {
		if b, err := c.Checked(); err == nil && b.NextOffset() == offset {
			return offset
		}
	}
	_ = s.Headers(func(b record.Summary) {
		if b.LastOffset < offset {
			end = b.LastOffset + 1
		}
	})
	return end
}

// isGapBelow reports whether the segment is known to have no batch with the offset before `offset`.
func isGapBelow(s *segment.Segment, offset int64) bool {
	if s.Acquire() != nil {
		return false
	}
	defer s.Release()
	var c segment.Scanner
	if err := s.SeekOffset(&c, offset-1); err != nil {
		return errors.Is(err, io.EOF)
	}
	b, err := c.Checked()
	return err == nil && b.BaseOffset() >= offset
}

// recordTruncation records that the records after `rewritten` are removed. That range has the rest of a split batch,
// or is empty. No record below `kept` is removed. It changes the state, and calls lowerCheckpoints. The
// manifest lists the segments until then, so a crash leaves a whole log.
func (l *Log) recordTruncation(rewritten OffsetRange, kept, filesEnd, end int64, change func(*checkpoint.State)) error {
	from := rewritten.Next
	count := l.files.Manifest().Truncations + 1
	marks := l.epochs.NoteTruncation(end)
	err := l.files.Record(func(m *manifest.Manifest) (edits []manifest.Edit) {
		if rewritten.First < rewritten.Next {
			edits = append(edits, m.Change(manifest.Rewritten, rewritten.First, rewritten.Next))
		}
		return append(edits, m.With(edits...).Truncate(from, kept), manifest.BeginWriter(max(from, kept)))
	})
	if err == nil {
		err = l.files.ChangeState(func(st *checkpoint.State) {
			change(st)
			st.Marks = marks
			st.Truncations, st.TruncatedTo = count, from
		})
	}
	if err == nil {
		err = l.lowerCheckpoints(filesEnd, end)
	}
	if err == nil && from < l.files.Manifest().End() {
		err = l.files.RecordEdits(manifest.Unlist(from))
	}
	return err
}

// cutFiles removes the segments in `later`, and truncates the segment `last` at offset.
func (l *Log) cutFiles(last *segment.Segment, later []*segment.Segment, offset int64, split *batchSplit) error {
	if err := removeBackwards(later); err != nil {
		return err
	}
	if len(later) > 0 {
		if err := l.reactivate(last); err != nil {
			return err
		}
	}
	var err error
	if split != nil {
		err = l.splitLocked(last, split, offset)
	} else {
		err = last.TruncateTo(offset)
	}
	if err != nil {
		return err
	}
	// Increment the generation again, because a reader may have loaded the previous increment and
	// then positioned itself in the bytes that were just truncated.
	l.publish(func(v *view) { v.Generation++ })
	return l.lowerStart(offset)
}

// keepGapLocked rolls at offset, because the file name of a new segment is the only way to record a
// gap at the end of the log.
func (l *Log) keepGapLocked(offset int64) error {
	err := l.rollLocked(offset)
	if err == nil && l.captureProducersLocked(offset) {
		l.startFlush()
	}
	return err
}

// removeBackwards removes segments from last to first. After a failure it closes the remaining
// segments, because only the next open can determine which of their files still exist.
func removeBackwards(segments []*segment.Segment) error {
	for i, s := range slices.Backward(segments) {
		if err := s.Remove(); err != nil {
			for _, s := range segments[:i+1] {
				err = errors.Join(err, s.Retire())
			}
			return err
		}
	}
	return nil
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

// lowerCheckpoints must run before any file is truncated: the checkpoints of a log directory must
// not point past the data that remains. The files will end at filesEnd, which is below offset if that is in a gap.
func (l *Log) lowerCheckpoints(filesEnd, offset int64) error {
	if target := l.files.LinkTarget(); target != nil {
		if err := target.LowerEnd(filesEnd, offset); err != nil {
			return err
		}
	}
	if l.owner == nil {
		return l.files.LowerEnd(filesEnd, offset)
	}
	return l.owner.lowerCheckpoints(filesEnd, offset)
}

// lowerStart must run after the truncation is durable and before the next append. If it ran first,
// a crash in between would restore deleted records below the old start. In this order, a crash
// leaves a log that ends below its start, and recovery restarts it there.
func (l *Log) lowerStart(offset int64) error {
	if l.files.StateNow().LogStartOffset > offset {
		if err := l.files.ChangeState(func(st *checkpoint.State) { st.LogStartOffset = offset }); err != nil {
			return err
		}
	}
	if l.owner == nil {
		return l.files.LowerLines(offset, layout.LogStartName)
	}
	return l.owner.lowerStart(offset)
}

// lowerUnstable lowers the first unstable offset. It must run before readers can see that a
// truncation has removed transaction markers. This hides two things from ReadCommitted readers:
// everything above the truncation point, and the records of transactions that are open again. The
// first unstable offset is raised again once the new log end is published.
func (l *Log) lowerUnstable(offset int64) { l.unstable.Store(min(l.unstable.Load(), offset)) }

// publishTruncated notifies readers, before the files change, that the log now ends at offset.
// Records that they have read at or above the offset `lowest` are invalid.
func (l *Log) publishTruncated(keep []*segment.Segment, offset, lowest int64) {
	l.watermark.Store(min(l.watermark.Load(), offset))
	l.writes.Truncate(offset, keep)
	l.settled.Lock()
	l.writes.Unship(lowest)
	l.shipping.ordered = min(l.shipping.ordered, lowest)
	l.publish(func(v *view) {
		v.Set, v.Point = segmentset.New(keep), l.files.Manifest().Now()
		if !v.Offloads() {
			v.Start, v.Local = max(keep[0].Base(), min(v.Start, offset)), 0
		}
		v.Truncate(lowest)
	})
	l.settled.Unlock()
	l.notified.sealed.Store(-1)
	l.append.replicated.Next = min(l.append.replicated.Next, lowest)
	l.arrivals.announce()
}

// restartWithoutRemote is like restartLocked, and also drops the remote segments.
func (l *Log) restartWithoutRemote(offset int64) error {
	start := l.logStart()
	if err := l.truncateRemote(start); err != nil {
		return err
	}
	if start < l.logStart() { // iterations in the offloaded segments must learn of the truncation too
		l.publish(func(v *view) { v.Truncate(min(offset, start)) })
	}
	return l.restartLocked(offset)
}

// restartLocked makes the log empty, starting at offset.
func (l *Log) restartLocked(offset int64) error {
	if err := errors.Join(l.leaveJournalLocked(), l.files.Points.Forget()); err != nil {
		return err
	}
	old := l.set().Slice()
	l.append.replicated = segment.OffsetRange{}
	// A crash may leave the old segments together with the new start. Recovery does not accept a
	// torn write below the start, so fsync them first.
	if min(offset, l.writes.End()) > l.writes.Synced() {
		if err := l.syncLocked(); err != nil {
			return err
		}
	}
	l.writes.DropRewrites()
	l.writes.Unsync(offset)
	l.lowerUnstable(offset)
	// The old segments are removed before the new one is created. In between, only the state file
	// records where the log starts.
	err := l.forgetProducers(offset)
	if err == nil {
		err = l.recordTruncation(OffsetRange{}, 0, offset, offset, func(st *checkpoint.State) {
			st.LogStartOffset = max(st.LogStartOffset, offset)
			st.RecoveryPoint, st.Producers = offset, false
			st.FirstDirty, st.KnownGaps, st.Expired, st.HighWatermark = 0, 0, 0, 0
			st.DurableEnd = min(st.DurableEnd, offset)
		})
	}
	if err != nil {
		return err
	}
	fresh, err := l.replaceAll(old, offset)
	if err != nil {
		l.publishRemains(old, offset)
		return err
	}
	l.publishEmpty(fresh)
	l.drawJitterLocked()
	return l.epochs.Restart(offset)
}

// replaceAll removes the old segments, and creates an empty segment at offset.
func (l *Log) replaceAll(old []*segment.Segment, offset int64) (*segment.Segment, error) {
	// The new segment may get the name of an old one. This invalidates the captures that would open it by that name.
	l.publish(func(v *view) { v.Generation++ })
	if err := removeBackwards(old); err != nil {
		return nil, err
	}
	if err := l.lowerStart(offset); err != nil {
		return nil, err
	}
	return l.createSegment(offset)
}

// publishEmpty shows readers a log that has nothing but the empty segment s.
func (l *Log) publishEmpty(s *segment.Segment) {
	offset := s.Base()
	l.publishTruncated([]*segment.Segment{s}, offset, min(offset, l.logStart()))
	l.unstable.Store(noTransaction)
	l.watermark.Store(offset)
	l.writes.Reset(offset, offset)
}

// publishRemains keeps the log readable after replaceAll has failed and closed all old segments. It
// reopens, read-only, the old segments whose files still exist.
func (l *Log) publishRemains(old []*segment.Segment, offset int64) {
	o := l.segmentOptions()
	o.ReadOnly = true
	var left []*segment.Segment
	end := l.writes.End()
	for _, s := range old {
		s = segment.Open(l.files.Path, s.Base(), o)
		if _, err := s.Size(); err != nil {
			end = s.Base()
			break
		}
		left = append(left, s)
	}
	if len(left) == 0 {
		l.publishEmpty(segment.OpenAbsent(l.files.Path, offset, o))
		return
	}
	if len(left) < len(old) { // markers that aborted a transaction may be gone
		l.lowerUnstable(l.logStart())
	}
	l.publishTruncated(left, end, end)
}

// moveStart saves the new log start offset on disk, and then publishes it. The caller holds the
// maintain lock.
func (l *Log) moveStart(offset int64) error {
	old := l.view.Load().Remote
	list := old.From(offset)
	if old != nil || l.tiers.unsaved.Load() {
		if err := l.writeRemote(list); err != nil {
			return err
		}
	}
	if err := l.saveStart(offset); err != nil {
		l.tiers.unsaved.Store(old != nil || l.settings().Tiered) // tiering writes the old start again
		l.tiers.unpublished = max(l.tiers.unpublished, offset)
		return err
	}
	if list != old {
		l.publishRemote(list)
	}
	l.publish(func(v *view) { v.Start = max(v.Start, offset) })
	l.raiseStart(l.logStart())
	return nil
}

// raiseStart passes a new log start to the producer state and the leader epochs, and wakes readers
// that wait below it.
func (l *Log) raiseStart(offset int64) {
	l.arrivals.announce()
	l.append.Lock()
	defer l.append.Unlock()
	l.producers.OnLogStart(offset)
	l.epochs.DropBefore(offset)
}
