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

	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file deletes old segments.

// maintaining is the lock for removing segments from the log and for moving the log start.
type maintaining struct {
	sync.Mutex
	blocked atomic.Pointer[futureReport] // nil unless a timestamp in the future blocks retention

	rolled   atomic.Bool   // the log has rolled since the last RetentionBytes check; see retainAfterRoll
	checking chan struct{} // semaphore, held during a RetentionBytes check

	groups atomic.Pointer[[]string] // see storedGroups
}

// DeleteBefore moves the log start to offset, as Kafka's DeleteRecords does. Records below offset
// become unreadable. An offset below 0 or above the high watermark gives an *OffsetError.
//
// DeleteBefore returns when the new log start is on disk. That costs one sync of the records below
// offset and one sync of the manifest, regardless of how much you delete. After an error the start is the old one,
// unless the log has failed (ErrFailed) or the disk is full.
//
// Segments entirely below the new start are removed in the background; a Dir first waits for
// Options.FileDeleteDelay. The active segment is kept, unless you call Roll first. If the disk is
// full, everything below the start is freed immediately. DeleteBefore also waits for the removal if
// earlier removals have failed, have piled up, or still need their producer snapshot written.
//
// To wait for the removal and get its error, call DeleteBefore again with the same offset.
// ApplyRetention, a truncation and Close wait for it too.
func (l *Log) DeleteBefore(offset int64) error {
	full := l.removal.diskFull.Load()
	removed, err := l.deleteBefore(offset)
	l.notifyRemoved(removed)
	if full || vfs.IsNoSpace(err) {
		if l.freeSpace() && vfs.IsNoSpace(err) {
			removed, err = l.deleteBefore(offset)
			l.notifyRemoved(removed)
		}
	}
	if err != nil {
		return fmt.Errorf("delete before offset %d: %w", offset, err)
	}
	return nil
}

// freeSpace handles a full disk: it immediately removes the files of deleted data. In a Dir it does
// so for all logs. It reports whether it removed any file. The caller holds no lock.
func (l *Log) freeSpace() bool {
	if l.owner != nil {
		return l.owner.freeSpace()
	}
	cached := l.tiers.cache.Empty()
	return l.removeUnreadable() || cached || l.overtakeShipping()
}

// freedSpaceFor tries to free disk space if err is ENOSPC, and reports whether the failed append
// should be retried.
func (l *Log) freedSpaceFor(err error) bool {
	return vfs.IsNoSpace(err) && !errors.Is(err, ErrFailed) && l.freeSpace()
}

// removeUnreadable removes the segments that are entirely below the log start, including the active
// segment.
func (l *Log) removeUnreadable() bool {
	l.append.Lock()
	owed := len(l.removal.segments) > 0
	l.append.Unlock()
	var removed RetentionResult
	l.maintain.Lock()
	err := l.mayMaintain()
	if err == nil {
		err = l.finishRemoval()
	}
	if err == nil {
		var copies RetentionResult
		copies, err = l.removeOffloaded()
		owed = owed || copies.Segments > 0
	}
	if err == nil {
		removed, err = l.detachLeading(func(s retention.Segment) bool { return s.Next <= l.logStart() })
		err = errors.Join(err, l.finishRemoval())
	}
	l.maintain.Unlock()
	removed.Start = l.logStart()
	l.notifyRemoved(removed)
	return err == nil && (owed || removed.Segments > 0) // if an error persists, the next removal reports it
}

// deleteBefore saves the new log start and detaches the segments below it. On a full disk it removes
// the segments first, to free space for the manifest. If the new start equals the first segment's
// base offset, a failure to save it for lack of space is harmless, unless a store has those segments.
func (l *Log) deleteBefore(offset int64) (removed RetentionResult, err error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return removed, err
	}
	if err := l.checkNewStart(offset); err != nil {
		return removed, err
	}
	if offset <= l.logStart() { // still remove segments that a crash has left below the start
		removed, err = l.retain(context.Background(), retention.Unlimited)
		return removed, cmp.Or(err, l.files.SaveManifest())
	}
	l.abortCompaction(rewrite.ErrRemoved)
	wait := l.removalIsUrgent()
	err = l.syncAndMoveStart(offset)
	full := errors.Is(err, ErrNoSpace)
	if err != nil && (!full || errors.Is(err, ErrFailed)) {
		return removed, err
	}
	removed, rerr := l.detachLeading(func(s retention.Segment) bool { return (!s.Active || full) && s.Next <= offset })
	if full || wait {
		rerr = errors.Join(rerr, l.finishRemoval())
	} else {
		l.startRemoval()
	}
	if full && rerr == nil {
		err = l.syncAndMoveStart(offset)
		if errors.Is(err, ErrNoSpace) && l.set().First().Base() == offset && l.shipping.to == nil {
			err = nil
		}
	}
	removed.Start = l.logStart()
	return removed, errors.Join(rerr, err)
}

// checkNewStart refuses an offset that cannot become the log start.
func (l *Log) checkNewStart(offset int64) error {
	watermark := l.HighWatermark()
	if 0 <= offset && offset <= watermark {
		return nil
	}
	at := l.Offsets()
	err := &OffsetError{Offset: offset, Start: at.Start, End: watermark}
	if l.opts.Replicated && watermark < at.End {
		return &watermarkError{err, at.End}
	}
	return err
}

// watermarkError describes an OffsetError whose End is the high watermark of a longer log.
type watermarkError struct {
	*OffsetError
	logEnd int64
}

func (e *watermarkError) Error() string {
	reason := fmt.Sprintf("above the high watermark %d", e.End)
	if e.Offset < 0 {
		reason = "negative"
	}
	return fmt.Sprintf("offset %d is %s; the log holds [%d, %d)", e.Offset, reason, e.Start, e.logEnd)
}

func (e *watermarkError) Unwrap() error { return e.OffsetError }

// syncAndMoveStart fsyncs before it moves the start. Otherwise a crash could leave the log end
// below the start, and the log would restart empty and lose its producer state.
func (l *Log) syncAndMoveStart(offset int64) error {
	if err := l.syncTo(offset); err != nil {
		return err
	}
	return l.moveStart(offset)
}

// moveStart commits a higher log start, and then publishes it. The caller holds the maintain lock.
func (l *Log) moveStart(offset int64) error {
	files, old := l.files.Removal(), l.view.Load()
	if err := files.MoveStart(offset, max(offset, old.LocalStart()), old.Remote != nil); err != nil {
		return l.failIfUnknown(err)
	}
	l.publish(func(v *view) {
		v.Start, v.Remote = max(v.Start, offset), v.Remote.From(offset)
		if !v.Offloads() {
			v.Local = 0
		}
	})
	l.raiseStart(l.logStart())
	// The state and the list only repeat the manifest, so their next writes may make up for an error.
	if old.Remote == nil {
		l.schedule(taskState, func() { _ = l.files.SaveState() })
		return nil
	}
	_ = l.files.SaveState()
	if err := l.writeRemote(l.view.Load().Remote); errors.Is(err, vfs.ErrUnknownOutcome) {
		return l.fail(err)
	} else if err != nil {
		l.tiers.NoteFailure(err) // health reports it, and tiering tries again
	}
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

// mayMaintain returns the reason why files may not be removed or replaced, or nil.
func (l *Log) mayMaintain() error {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	return l.files.CheckPath()
}

// ApplyRetention removes the segments below the log start. If CleanupPolicy includes deletion, it
// also removes the segments that exceed RetentionTime or RetentionBytes. It begins with the oldest
// segment, and stops at the first segment that is within the limits or protected by a Hold. The log
// end never changes.
//
// The age of a segment is the age of its newest record or, if the records have no timestamps, the age
// of its file. A time before 1970 counts as no timestamp. A single timestamp in the future keeps its segment and
// all later segments from expiring: see RetentionResult.HeldBy.
//
// A Dir calls ApplyRetention every 5 minutes by default, and also applies RetentionBytes after each
// roll. For a standalone log, call it yourself.
func (l *Log) ApplyRetention(ctx context.Context) (RetentionResult, error) {
	return l.applyLimits(ctx, true)
}

// applyLimits implements ApplyRetention. Kafka's default retention time applies only if defaultTime is set.
func (l *Log) applyLimits(ctx context.Context, defaultTime bool) (RetentionResult, error) {
	l.tiers.retained.Store(true)
	l.readGroupPositions()
	defer l.reportRetention(l.logStart())
	return l.applyLimitsAlone(ctx, defaultTime)
}

// applyLimitsAlone is applyLimits without a call to a coordinator. It uses the positions that were read last.
func (l *Log) applyLimitsAlone(ctx context.Context, defaultTime bool) (RetentionResult, error) {
	res, err := l.applyRetention(ctx, defaultTime)
	if err == nil && defaultTime {
		err = l.rollForLocalRetention(ctx)
	}
	res.Start = l.logStart()
	l.notifyRemoved(res)
	if err != nil {
		return res, fmt.Errorf("apply retention: %w", err)
	}
	return res, nil
}

func (l *Log) applyRetention(ctx context.Context, defaultTime bool) (RetentionResult, error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayRetain(); err != nil {
		return RetentionResult{}, err
	}
	o := l.settings()
	policy := o.retentionPolicy()
	if o.hasKafkaRetention() && (!defaultTime || l.wasOnlyCompacted()) {
		policy.Time = noLimit
	}
	res, err := l.retain(ctx, policy)
	l.notifyHeld(res.HeldBy)
	return res, err
}

// hasKafkaRetention reports whether the RetentionTime of resolved options is Kafka's default, which nobody has set.
func (o *Options) hasKafkaRetention() bool {
	return o.kafkaDefaults && o.RetentionTime == kafkaRetentionTime
}

// wasOnlyCompacted reports whether the recorded policy deletes nothing by age. Kafka's default retention time then does
// not apply, because nobody has chosen it for this log.
func (l *Log) wasOnlyCompacted() bool {
	return l.files.LastState().Compaction.Policy == checkpoint.PolicyCompact
}

// retentionPolicy returns the limits that apply under the CleanupPolicy.
func (o *Options) retentionPolicy() retention.Policy {
	if !o.CleanupPolicy.Deletes() {
		return retention.Unlimited
	}
	return retention.Policy{Bytes: o.RetentionBytes, Time: o.RetentionTime, CapsTime: o.RetentionCapsTime}
}

// retentionView is the log as it was between two appends. An append raises the size of the active segment, its largest
// timestamp and the log end one after the other, so a removal must not read them while one is in progress.
type retentionView struct {
	*view
	active    retention.Segment
	activeErr error
}

func (l *Log) retentionView() retentionView {
	l.append.Lock()
	defer l.append.Unlock()
	v := l.view.Load()
	size, err := v.Set.Active.Size()
	return retentionView{v, retention.Segment{Base: v.Set.Active.Base(), Next: l.writes.End(), Size: size, Active: true}, err}
}

func (v retentionView) describe(s *segment.Segment) (retention.Segment, error) {
	if s == v.Set.Active {
		return v.active, v.activeErr
	}
	size, err := s.Size()
	return retention.Segment{Base: s.Base(), Next: v.Set.After(s.Base()).Base(), Size: size}, err
}

// retentionFacts describes the local segments of v to the planner. The caller holds maintain while it uses the result.
func (l *Log) retentionFacts(v retentionView) retention.Log {
	set := v.Set
	return retention.Log{
		Start: v.LocalStart(), Replicated: l.opts.Replicated, HighWatermark: l.HighWatermark(), Holds: l.holds,
		Segments: func(yield func(retention.Segment, error) bool) {
			for s := range set.Ascending() {
				if !yield(v.describe(s)) {
					return
				}
			}
		},
		Newest:  func(s retention.Segment) (TimestampOffset, error) { return l.newestOf(set.Floor(s.Base)) },
		ModTime: func(s retention.Segment) (int64, error) { return set.Floor(s.Base).ModTime() },
		Position: func(s retention.Segment, offset int64) int64 {
			if local := set.Floor(s.Base); local != nil && local.Base() == s.Base {
				if position, err := l.positionOf(local, offset); err == nil {
					return position
				}
			}
			return s.Size // retention does not wait for the remote store, and keeps a segment when in doubt
		},
	}
}

// positionOf returns the position in s of the first batch that ends at or after offset.
func (l *Log) positionOf(s *segment.Segment, offset int64) (int64, error) {
	if err := l.acquireHere(s); err != nil {
		return 0, err
	}
	defer s.Release()
	var c segment.Scanner
	err := s.SeekOffset(&c, offset)
	return c.Position(), err
}

// newestOf returns the largest timestamp of s. It opens the segment only if the timestamp is not
// cached, or is in the future.
func (l *Log) newestOf(s *segment.Segment) (TimestampOffset, error) {
	if newest, known := s.Hooks().KnownNewest(); known && !lookup.IsFuture(newest.Timestamp) {
		return newest, nil
	}
	if err := l.acquireHere(s); err != nil {
		return TimestampOffset{}, err
	}
	defer s.Release()
	return lookup.Newest(s)
}

// retain removes the segments that the policy selects, and returns after finishRemoval has processed
// their files. The caller holds the maintain lock.
func (l *Log) retain(ctx context.Context, policy retention.Policy) (RetentionResult, error) {
	if err := l.finishRemoval(); err != nil {
		return RetentionResult{Start: l.logStart()}, err
	}
	if _, err := l.removeOffloaded(); err != nil {
		return RetentionResult{Start: l.logStart()}, err
	}
	v := l.retentionView()
	facts := l.bothTiers(v)
	if policy != retention.Unlimited {
		facts.Groups = l.groupHolds()
	}
	plan, planErr := l.planRetention(ctx, facts, policy)
	res, err := l.detachFromBoth(v.view, l.shippedOf(plan.Segments, policy))
	if res.Segments > 0 && plan.Reason != retention.BelowStart {
		l.holds.Lose(min(l.logStart(), l.set().First().Base()))
	}
	res.Start, res.HeldBy = l.logStart(), plan.HeldBy
	removeErr := l.finishRemoval()
	if vfs.IsNoSpace(err) && res.Segments > 0 && removeErr == nil {
		// Removing the active segment requires a roll, which failed for lack of space. Retry, because
		// removing the other segments has freed space.
		more, err := l.retain(ctx, policy)
		more.Segments, more.Bytes = more.Segments+res.Segments, more.Bytes+res.Bytes
		return more, err
	}
	return res, errors.Join(planErr, err, removeErr)
}

// planRetention plans without the recent steps of the clock, and reports a step that would have removed more.
func (l *Log) planRetention(ctx context.Context, facts retention.Log, policy retention.Policy) (retention.Plan, error) {
	now, extended := time.Now().UnixMilli(), policy // a step after this reading only keeps more
	step, left := wallclock.Step(policy.Time)
	extended.Time += step
	plan, err := facts.Plan(ctx, extended, now)
	if step > 0 && err == nil {
		if byClock, _ := facts.Plan(ctx, policy, now); len(byClock.Segments) > len(plan.Segments) {
			condition.SteppedClock(l.logger(), step, left, func() bool { return wallclock.Extend(policy.Time) > policy.Time })
		}
	}
	return plan, err
}

// detachLeading detaches segments from the log, oldest first, as long as remove returns true. It
// leaves their files for finishRemoval to delete. The caller holds the maintain lock.
func (l *Log) detachLeading(remove func(retention.Segment) bool) (RetentionResult, error) {
	v := l.retentionView()
	chosen, chooseErr := l.retentionFacts(v).Choose(context.Background(), func(s retention.Segment) (bool, error) {
		return remove(s), nil
	})
	res, err := l.detach(v.Set, chosen)
	return res, errors.Join(chooseErr, err)
}

// detach removes the chosen segments of set from the log. The caller holds the maintain lock.
func (l *Log) detach(set *segmentset.Set, chosen []retention.Segment) (res RetentionResult, err error) {
	if len(chosen) == 0 {
		return res, nil
	}
	gone := make([]*segment.Segment, len(chosen))
	for i, s := range chosen {
		gone[i] = set.Floor(s.Base)
	}
	l.abortCompaction(rewrite.ErrRemoved)
	res.Segments, err = l.detachOldest(gone, chosen[len(chosen)-1])
	for _, s := range chosen[:res.Segments] {
		res.Bytes += s.Size
	}
	return res, err
}

// detachOldest removes the oldest segments, given in `gone`, from the set, and queues them for
// finishRemoval. The argument `planned` describes the last of these segments at the time when it was
// chosen. The result is the number of segments detached.
func (l *Log) detachOldest(gone []*segment.Segment, planned retention.Segment) (int, error) {
	// Finish an earlier removal that still needs its snapshot, because secureProducers would drop
	// that snapshot from the queue.
	if earlier, _, owed := l.queuedForRemoval(); owed && len(earlier) > 0 {
		_ = l.finishRemoval() // segments that fail stay queued, and the next removal reports the error
	}
	// If all segments are removed, secureProducers is not needed: publishWithout rolls, and the roll
	// captures a snapshot before any file is removed.
	if stays := l.set().After(gone[len(gone)-1].Base()); stays != nil {
		l.warnOfSnapshot(l.secureProducers(stays.Base()))
	}
	if planned.Next > l.view.Load().LocalStart() { // the log start moves
		if err := l.dropRemoteBelow(planned.Next); err != nil {
			return 0, err
		}
	}
	n, err := l.publishWithout(gone, planned)
	if n > 0 {
		l.raiseStart(l.logStart())
	}
	return n, err
}

// publishWithout publishes the segment set without the given segments, and returns how many it
// dropped. If the last segment was active when it was chosen and has grown since, it is kept, even if
// it is sealed by now. Dropping the active segment requires a roll.
func (l *Log) publishWithout(gone []*segment.Segment, planned retention.Segment) (int, error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return 0, err
	}
	n := len(gone)
	var err error
	if last := gone[n-1]; planned.Active {
		var size int64
		size, err = last.Size()
		unchanged := err == nil && size == planned.Size
		if unchanged && last == l.set().Active {
			err = l.rollLocked(l.writes.End())
			if vfs.IsNoSpace(err) && n == 1 && l.writes.Failure() == nil && l.files.StateNow().LogStartOffset == l.writes.End() {
				err = l.emptyAndRollLocked(last)
			}
			if err == nil { // the new file's name may be the only record of the log end
				err = l.opts.FS.SyncDir(l.files.Path)
			}
		}
		if !unchanged || err != nil || last == l.set().Active {
			n--
		}
	}
	if n == 0 {
		return 0, err
	}
	rest := l.set().Replace(gone[:n])
	l.publish(func(v *view) {
		v.Set = rest
		if rest.First().Base() > v.LocalStart() { // otherwise the records are offloaded or deleted
			v.Start = rest.First().Base()
		}
	})
	l.removal.segments = append(l.removal.segments, gone[:n]...)
	return n, err
}

// emptyAndRollLocked truncates the active segment and then rolls. It is for a disk that is too full
// to create even an empty file. The active segment is the only segment, and the saved log start is
// already at its end, so a crash between the two steps does not lose the log end offset.
func (l *Log) emptyAndRollLocked(active *segment.Segment) error {
	err := l.sync.journal.Reset()
	if err == nil {
		err = active.TruncateTo(active.Base())
	}
	if err == nil {
		err = l.rollLocked(l.writes.End())
	}
	if err != nil {
		return l.failLocked(err)
	}
	l.captureProducersLocked(l.writes.End())
	return nil
}

// Size is the number of bytes in the local segments of the log. DiskUsage also counts indexes, and
// the files that a Dir has marked for removal. Tiers counts the remote segments.
func (l *Log) Size() (int64, error) {
	if l.closed() {
		return 0, fmt.Errorf("size: %w", l.errClosed())
	}
	return l.size()
}

func (l *Log) size() (int64, error) {
	var total int64
	set := l.set()
	for s := range set.Ascending() {
		n, err := s.Size()
		if errors.Is(err, fs.ErrNotExist) && l.set() != set {
			return l.size() // a segment was removed meanwhile, so start again
		}
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

// retainAfterRoll applies RetentionBytes in the background, so that a burst does not fill the disk
// between two rounds of a Dir's maintenance. It first waits for the check that the previous roll
// started, so that a writer cannot outrun the removals. The caller holds no lock.
func (l *Log) retainAfterRoll() {
	o := l.settings()
	if !l.maintain.rolled.Swap(false) || o.RetentionBytes < 0 || !o.CleanupPolicy.Deletes() || l.owner == nil || !l.owner.maintains() {
		return
	}
	select {
	case l.maintain.checking <- struct{}{}:
	case <-l.life.stop:
		return
	}
	l.start(func() {
		l.readGroupPositions()
		defer l.reportRetention(l.logStart())
		removed, err := l.applyRetentionBytes()
		<-l.maintain.checking // release the semaphore before the event, because the callback may append
		l.notifyRemoved(removed)
		if err != nil && !errors.Is(err, ErrFailed) {
			l.owner.reportFailure("retention", err)
		}
	})
}

func (l *Log) applyRetentionBytes() (res RetentionResult, err error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return res, err
	}
	o := l.settings()
	// During the default delay of a minute, a burst can write many times the limit, so skip that
	// delay. Any other configured delay still applies.
	l.removal.undelayed.Store(o.FileDeleteDelay == defaultFileDeleteDelay || o.FileDeleteDelay < 0)
	defer l.removal.undelayed.Store(false)
	policy := o.retentionPolicy()
	policy.Time = noLimit
	return l.retain(context.Background(), policy)
}
