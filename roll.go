package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/engine/durability"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/engine/upkeep"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file has rolling the active segment, and the background tasks that follow a roll.

// Roll seals the active segment and begins a new one at the log end. An empty
// active segment is left as it is. It returns the base offset of the active
// segment.
func (l *Log) Roll() (int64, error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return 0, fmt.Errorf("roll: %w", err)
	}
	if err := l.rollLocked(l.writes.End()); err != nil {
		return 0, fmt.Errorf("roll: %w", err)
	}
	return l.set().Active.Base(), nil
}

// maybeRollLocked rolls before a set is written if the active segment meets one of Kafka's roll
// conditions (LogSegment.shouldRoll), or if its time index must not grow.
func (l *Log) maybeRollLocked(set *segment.Set, first int64) error {
	active := l.set().Active
	size, err := active.Size()
	if err != nil {
		return err
	}
	switch {
	case size > l.settings().SegmentBytes-int64(len(set.Bytes)):
	case size > 0 && l.tooOldLocked(active, set.MaxTimestamp):
	case size > 0 && active.IndexesFull():
	case size > 0 && active.HidesDamage(set.MaxTimestamp):
	case !active.Fits(set.LastOffset):
	default:
		return nil
	}
	if first > active.NextOffset() {
		if err := l.files.Removal().TrySegment(first, l.segmentOptions(), set.Bytes); err != nil {
			return err
		}
	}
	return l.rollLocked(first)
}

// tooOldLocked reports whether the active segment has exceeded its maximum age. It compares record
// timestamps, so a log that replays old data rolls where it originally would have. It uses the wall
// clock only for records without timestamps.
func (l *Log) tooOldLocked(active *segment.Segment, incoming int64) bool {
	limit := l.settings().segmentAge().Milliseconds()
	if l.append.jitter != 0 { // avoids a division per append in the usual case of no jitter
		limit -= l.append.jitter % max(1, limit)
	}
	if anchor := active.RollAnchor(); anchor >= 0 {
		return incoming-anchor > limit
	}
	return time.Since(active.Created()).Milliseconds() > limit
}

// segmentAge returns SegmentAge. For a compacted log the result is capped at MaxCompactionLag,
// because the active segment is never compacted (LogConfig.maxSegmentMs).
func (o *Options) segmentAge() time.Duration {
	if o.CleanupPolicy.Compacts() && o.MaxCompactionLag > 0 {
		return min(o.SegmentAge, o.MaxCompactionLag)
	}
	return o.SegmentAge
}

// rollLocked starts a new active segment at base. It does nothing if the active segment is empty and
// already has that base offset, because the new segment would have the same file name.
func (l *Log) rollLocked(base int64) error {
	set := l.set()
	old := set.Active
	size, err := old.Size()
	if err != nil {
		return err
	}
	if size == 0 && base == old.Base() {
		return nil
	}
	if err := l.writePendingStateLocked(); err != nil {
		return err
	}
	if base != old.NextOffset() {
		return l.rollAfterGapLocked(old, base)
	}
	// A power cut may keep only an index of the new segment. At the recovery point, that would look like a lost segment.
	if base > old.Base() && l.files.LastState().RecoveryPoint == base {
		_ = l.files.ChangeState(func(st *checkpoint.State) { st.RecoveryPoint = recoveryPointIn(old, base) }) // a full disk must not stop the roll
	}
	// set this even if the roll fails, because removing the new file must be durable too.
	l.writes.MarkDirDirty()
	next, err := l.nextSegmentLocked(base)
	if errors.Is(err, segment.ErrAppendNotUndone) {
		return l.failUnlessFullLocked(err)
	}
	if err != nil {
		return err
	}
	if err := l.sealLocked(old); err != nil {
		return l.failUnlessFullLocked(errors.Join(err, next.Discard()))
	}
	l.writes.Seal(old)
	l.activateLocked(next)
	l.captureProducersLocked(base)
	l.startFlush()
	return nil
}

// sealLocked makes the active segment refuse appends.
func (l *Log) sealLocked(s *segment.Segment) error {
	l.reader.EndBlock()
	if l.producers.transactional {
		s.Hooks().KeepAborted()
	}
	return s.Seal()
}

// captureProducersLocked copies the producer state, which covers the offsets below base, into a
// snapshot for the next flush to write. It reports whether it queued a snapshot.
func (l *Log) captureProducersLocked(base int64) bool {
	if !l.producers.any {
		return false
	}
	s := l.producers.Capture(base)
	if s != nil {
		l.queueSnapshotLocked(s)
	}
	return s != nil
}

// activateLocked publishes a new active segment.
func (l *Log) activateLocked(next *segment.Segment) {
	l.writes.MarkDirDirty()
	l.publish(func(v *view) { v.Set = v.Set.With(next) })
	l.maintain.rolled.Store(true)
	l.drawJitterLocked()
}

// failUnlessFullLocked handles the error of a step that was undone. A full disk (no space for an
// index's closing entry, for example) leaves the files in a known state, so the log stays writable.
// Any other error fails the log, because only recovery can determine what is on disk.
func (l *Log) failUnlessFullLocked(err error) error {
	if vfs.IsNoSpace(err) && !errors.Is(err, segment.ErrAppendNotUndone) {
		return err
	}
	return l.failLocked(err)
}

// rollAfterGapLocked starts a segment whose base is above the end of the old segment. The manifest commits that, as it
// does a truncation. Otherwise recovery would conclude that a power loss had dropped the end of the old segment. Such
// gaps come from replicated batches that skip offsets.
func (l *Log) rollAfterGapLocked(old *segment.Segment, base int64) error {
	files := l.files.Removal()
	if err := l.flushBeforeGapLocked(old.Base()); err != nil {
		return err
	}
	if err := l.sync.journal.Release(base); err != nil {
		return l.failLocked(err)
	}
	p := removal.PlanRoll(old, base)
	err := l.sealBeforeGapLocked(old)
	if err == nil {
		err = files.Commit(p)
	}
	if err != nil && !errors.Is(err, vfs.ErrUnknownOutcome) {
		if failed := l.reactivate(old); failed != nil {
			return l.failLocked(errors.Join(err, failed))
		}
		return err
	}
	if err == nil {
		err = files.Complete(p, func() error { return l.beginAfterGapLocked(old, p) }, func(st *checkpoint.State) { l.passGap(st, p) })
	}
	if err != nil {
		return l.failLocked(err)
	}
	// The log ends after the gap, even if the write that has caused the roll fails.
	l.snapshotAfterGapLocked()
	l.applyLocked(nil, base)
	l.reader.AppendedTimes(manifest.NoTimes(l.writes.End(), base), 0)
	l.writes.Wrote(l.set().Active, base, 0)
	l.advanced()
	return nil
}

// flushBeforeGapLocked makes all records durable, and lists the segments below the one that a gap will follow.
func (l *Log) flushBeforeGapLocked(last int64) error {
	err := errors.Join(l.writeTailLocked(), l.writeAgainLocked())
	if err != nil {
		return err
	}
	for _, s := range l.writes.Sealed() {
		err = errors.Join(err, trimmed(s))
	}
	if err == nil {
		// A group commit may be syncing some of these segments right now. A second fsync is harmless.
		err = l.syncFiles(durability.Sync{Segments: l.writes.Unsynced(), Dir: true})
	}
	if err != nil {
		return l.failLocked(err)
	}
	_ = l.files.ListSealed(l.set().From, last) // the commit writes these lines again
	return nil
}

// sealBeforeGapLocked seals and trims a segment, because the recovery point is about to pass it. Only a full disk can
// leave the segment in a known state.
func (l *Log) sealBeforeGapLocked(s *segment.Segment) error {
	err := l.sealLocked(s)
	if vfs.IsNoSpace(err) {
		return err
	} else if err == nil {
		err = trimmed(s)
	}
	return vfs.UnknownOutcome(err)
}

// beginAfterGapLocked creates the segment that follows a committed gap.
func (l *Log) beginAfterGapLocked(old *segment.Segment, p *removal.Plan) error {
	next, err := l.createSegment(p.Offset)
	if err == nil {
		l.files.ListBeforeGap(old, p.NewEnd)
		l.activateLocked(next)
	}
	return err
}

// passGap moves the recovery point to the segment after a new gap, if there is one.
func (l *Log) passGap(st *checkpoint.State, p *removal.Plan) {
	if p.HasGap() {
		st.RecoveryPoint, st.Producers = max(st.RecoveryPoint, p.Offset), st.Producers || l.producers.any
	}
}

// snapshotAfterGapLocked queues the producer snapshot for an empty active segment that follows a gap.
func (l *Log) snapshotAfterGapLocked() {
	if l.captureProducersLocked(l.set().Active.Base()) {
		l.startFlush()
	}
}

// trimmed calls s.Trim on a sealed segment. It is not an error if retention has removed the segment
// meanwhile.
func trimmed(s *segment.Segment) error {
	if err := s.Trim(); !errors.Is(err, segment.ErrRetired) {
		return err
	}
	return nil
}

// nextSegmentLocked makes the files of the next segment.
func (l *Log) nextSegmentLocked(base int64) (*segment.Segment, error) {
	if err := l.files.CheckPath(); err != nil {
		return nil, err
	}
	return segment.Create(l.files.Path, base, l.segmentOptions())
}

// createSegment makes an empty segment whose directory entry is durable.
func (l *Log) createSegment(base int64) (*segment.Segment, error) {
	s, err := segment.Create(l.files.Path, base, l.segmentOptions())
	if err != nil {
		return nil, err
	}
	if err := l.opts.FS.SyncDir(l.files.Path); err != nil {
		return nil, errors.Join(fmt.Errorf("create segment %d: %w", base, err), s.Retire())
	}
	return s, nil
}

// warnOfSnapshot logs that a producer snapshot could not be written. The next flush tries again.
// Retention continues meanwhile, because otherwise the disk would fill up.
func (l *Log) warnOfSnapshot(err error) {
	if err != nil {
		l.logger().Warn("cannot write a producer snapshot: a crash would lose the state of producers whose records were deleted", "cause", err)
	}
}

// queueSnapshotLocked queues a snapshot for the next flush to write.
func (l *Log) queueSnapshotLocked(s *producerstate.Snapshot) {
	at, found := slices.BinarySearchFunc(l.producers.snapshots, s.Offset(), func(o *producerstate.Snapshot, offset int64) int {
		return cmp.Compare(o.Offset(), offset)
	})
	if !found {
		l.producers.snapshots = slices.Insert(l.producers.snapshots, at, s)
	}
}

// secureProducers ensures that a producer snapshot at base exists or is queued, before the segments
// below base are removed. That snapshot is the only remaining state of producers whose last records
// are removed. If it is missing, because it could not be written at the roll, secureProducers
// rebuilds it. The caller holds maintain.
func (l *Log) secureProducers(base int64) error {
	l.append.Lock()
	// Snapshots below base are obsolete.
	l.producers.snapshots = slices.DeleteFunc(l.producers.snapshots, func(s *producerstate.Snapshot) bool { return s.Offset() < base })
	owed := len(l.producers.snapshots) > 0 && l.producers.snapshots[0].Offset() == base
	missing := l.producers.any && !owed && !l.producers.HasSnapshot(base)
	l.append.Unlock()
	if missing {
		m, err := l.producersAt(l.set().Slice(), base)
		if err != nil {
			return err
		}
		l.append.Lock()
		if s := l.producers.CaptureOf(m); s != nil {
			l.queueSnapshotLocked(s)
		}
		l.append.Unlock()
	}
	return nil
}

func (l *Log) drawJitterLocked() {
	if bound := l.settings().SegmentJitter.Milliseconds(); bound > 0 {
		l.append.jitter = rand.Int64N(bound)
	}
}

// reactivate makes the sealed segment s active again, and removes it from the list of segments to
// trim. If s stayed on the list, a flush would skip s because it is writable but count it as trimmed,
// and s would not be trimmed when it is sealed again.
func (l *Log) reactivate(s *segment.Segment) error {
	l.writes.Unseal(s)
	l.drawJitterLocked()
	return s.Hooks().Reactivate()
}

// tasks is the log's background work. A caller that needs a task done immediately runs the task
// itself, under the turn lock.
type tasks struct {
	// The turn lock is held while a task runs. A truncation holds it too, because a truncation would
	// invalidate the offsets and segments that a running task has read.
	turn             sync.Mutex
	timesFrom        int64       // see startListingTimes
	snapshotsUnnamed atomic.Bool // new snapshots need a directory fsync; changed under turn

	queue upkeep.Queue
}

// The kinds of tasks, in the order in which they run.
const (
	taskFlush = iota
	taskRecoveryPoint
	taskTimes
	taskState
)

// schedule runs a task soon in the background. Once Close has begun no goroutine starts, and Close does the work itself.
func (l *Log) schedule(kind int, do func()) { l.tasks.queue.Add(kind, do, l.start) }

// startFlush schedules flushSealed after a roll. If that flush fails, the next flush or Close retries
// the work.
func (l *Log) startFlush() {
	l.schedule(taskFlush, func() {
		listed := l.files.Manifest().End()
		base, err := l.flushSealed()
		if err != nil {
			return
		}
		l.startListingTimes(listed)
		if l.notified.sealed.Swap(base) != base {
			// Run the callback in its own goroutine, because it may block or use the log. Close is
			// waiting for this task, if it has begun, so it also waits for the new goroutine.
			l.life.background.Go(func() { l.notifySealed(base) })
		}
		l.expireIdleProducers()
	})
}

// startListingTimes schedules a scan for the times that the appends did not show: those of the records from before
// this open, and of compressed batches that were copied. Each step reads a few megabytes, so that no flush waits long.
// Only a task calls it.
func (l *Log) startListingTimes(from int64) {
	l.tasks.timesFrom = min(from, l.tasks.timesFrom)
	l.schedule(taskTimes, func() {
		next, more := l.reader.ListNextTimes(context.Background(), l.tasks.timesFrom)
		l.tasks.timesFrom = math.MaxInt64
		if more && !l.closed() {
			l.startListingTimes(next)
		}
	})
}

// flushSealed makes the sealed segments durable with their indexes and producer snapshots,
// and moves the recovery point past them. It returns the base offset of the next segment.
func (l *Log) flushSealed() (base int64, err error) {
	l.tasks.turn.Lock()
	defer l.tasks.turn.Unlock()
	l.append.Lock()
	sealed, base := slices.Clone(l.writes.Sealed()), l.set().Active.Base()
	l.append.Unlock()
	for _, s := range sealed {
		if err := trimmed(s); errors.Is(err, segment.ErrSyncFailed) {
			// The failed fsync covered unsynced records too, so the log must fail.
			return base, l.fail(err)
		} else if err != nil {
			return base, err
		}
	}
	if err := l.syncTo(min(base, l.writes.End())); err != nil {
		return base, err
	}
	if err := errors.Join(l.sync.journal.Release(base), l.writeSnapshots(base)); err != nil {
		return base, err
	}
	if l.writes.Synced() >= base { // otherwise the roll skipped offsets and has moved the point itself
		if err := l.listSealed(base); err != nil {
			return base, err
		}
		l.raiseRecoveryPoint(base)
	}
	// Remove the segments from the sealed list last, because a resume point must cover every segment
	// at or above the recovery point.
	l.append.Lock()
	l.writes.Flushed(len(sealed))
	l.append.Unlock()
	return base, nil
}

// listSealed adds the flushed segments to the manifest. That makes the segment at base one that must exist.
func (l *Log) listSealed(base int64) error {
	if l.files.Manifest().End() >= base || l.set().First().Base() >= base {
		return nil
	}
	if l.writes.Synced() == base { // the last fsync may have come before the roll
		if err := l.syncFiles(durability.Sync{Dir: true}); errors.Is(err, fs.ErrNotExist) {
			return nil // the directory was moved, which the next change of a file reports
		} else if err != nil {
			return l.fail(err)
		}
	}
	_ = l.files.ListSealed(l.set().From, base) // the next write of the manifest repeats this one
	return nil
}

// startMovingPoint schedules a task that advances the recovery point to the durable part of the
// active segment. Waiting for a roll is not enough: a 1 GiB segment fills slowly, and recovery
// reads and rewrites what lies above the point.
func (l *Log) startMovingPoint() {
	l.schedule(taskRecoveryPoint, func() {
		l.tasks.turn.Lock()
		defer l.tasks.turn.Unlock()
		l.append.Lock()
		active, durable := l.set().Active, l.writes.Synced()
		if len(l.writes.Sealed()) > 0 || l.writes.Failure() != nil { // the sealed segments must be flushed first
			l.append.Unlock()
			return
		}
		savePoint := l.takePointLocked()
		l.append.Unlock()
		if err := savePoint(); err != nil {
			_ = l.fail(err) // the next append reports it
		} else if point := recoveryPointIn(active, durable); point > active.Base() {
			l.raiseRecoveryPoint(point)
		}
	})
}

// recoveryPointIn returns the highest valid recovery point for an active segment that is durable
// below the offset `end`. The result is end-1 rather than end, because a roll may begin the next
// segment at `end`, and the recovery point must not move past a segment until that segment is
// trimmed.
func recoveryPointIn(active *segment.Segment, end int64) int64 { return max(active.Base(), end-1) }

// raiseRecoveryPoint saves a higher recovery point. It ignores errors, since a stale point only
// makes recovery scan more.
func (l *Log) raiseRecoveryPoint(point int64) {
	l.append.Lock()
	producers := l.producers.any
	l.append.Unlock()
	_ = l.files.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = max(st.RecoveryPoint, point), max(st.DurableEnd, point)
		st.Producers = st.Producers || producers
	})
}

// writeSnapshots durably writes the producer snapshots that were captured up to an offset. A
// snapshot that fails stays queued and does not block the others. The caller holds tasks.turn.
func (l *Log) writeSnapshots(upTo int64) (err error) {
	l.append.Lock()
	due := slices.Clone(l.producers.snapshots)
	l.append.Unlock()
	for _, s := range due {
		if s.Offset() <= upTo && s.Offset() >= l.set().First().Base() {
			err = errors.Join(err, l.writeSnapshot(s))
		}
	}
	if !l.tasks.snapshotsUnnamed.Load() {
		return err
	}
	unnamed := l.opts.FS.SyncDir(l.files.Path)
	l.tasks.snapshotsUnnamed.Store(unnamed != nil)
	return errors.Join(err, unnamed)
}

func (l *Log) writeSnapshot(s *producerstate.Snapshot) error {
	if err := s.Write(true); err != nil {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	if _, err := l.producers.Publish(s); err != nil {
		return err
	}
	l.tasks.snapshotsUnnamed.Store(true)
	l.producers.snapshots = slices.DeleteFunc(l.producers.snapshots, func(other *producerstate.Snapshot) bool { return other == s })
	return nil
}
