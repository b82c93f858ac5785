package seglog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/retention"
	"github.com/seglog/seglog/internal/rewrite"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// maintaining is the lock for removing segments from the log and for moving the log start.
type maintaining struct {
	sync.Mutex
	blockedBy TimestampOffset // the future timestamp that was last reported

	rolled   atomic.Bool   // since RetentionBytes was last checked; see retainAfterRoll
	checking chan struct{} // holds a token during that check
}

// DeleteBefore moves the log start to offset, as Kafka's DeleteRecords does. Records below
// it can no longer be read. An offset below 0 or above the log end is an *OffsetError.
//
// It returns when the new start is on disk. That costs a sync of the records below offset
// and one of the state, however much you delete.
//
// Segments wholly below the start are removed shortly after, in a Dir after
// Options.FileDeleteDelay. The active segment stays, unless you call Roll first. If the
// disk is full, everything below the start is freed at once. DeleteBefore also waits for
// the removal if earlier ones have failed or piled up, or still lack their producer snapshot.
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

// freeSpace handles a full disk: it immediately removes the files that can no longer be read, in a
// Dir from all logs. It reports whether there were any. The caller holds no lock.
func (l *Log) freeSpace() bool {
	if l.owner != nil {
		return l.owner.freeSpace()
	}
	return l.removeUnreadable()
}

// freedSpaceFor reports whether an append that failed with err may fit now.
func (l *Log) freedSpaceFor(err error) bool {
	return vfs.IsNoSpace(err) && !errors.Is(err, ErrFailed) && l.freeSpace()
}

// removeUnreadable removes the segments below the log start, the active one too.
func (l *Log) removeUnreadable() bool {
	l.append.Lock()
	owed := len(l.removal.segments) > 0
	l.append.Unlock()
	var removed RetentionResult
	l.maintain.Lock()
	err := l.mayMaintain()
	if err == nil {
		removed, err = l.removeLeading(context.Background(), func(_, next *segment.Segment) (bool, error) {
			return l.upperOf(next) <= l.logStart(), nil
		})
	}
	l.maintain.Unlock()
	removed.Start = l.logStart()
	l.notifyRemoved(removed)
	return err == nil && (owed || removed.Segments > 0) // if an error persists, the next removal reports it
}

// deleteBefore saves the new start and detaches the segments below it. On a full disk it removes
// them first, to free space for the state file. A start at a segment's base need not be saved.
func (l *Log) deleteBefore(offset int64) (removed RetentionResult, err error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return removed, err
	}
	if at := l.Offsets(); offset < 0 || offset > l.HighWatermark() {
		at.End = l.HighWatermark()
		return removed, &OffsetError{Offset: offset, Start: at.Start, End: at.End}
	}
	if offset <= l.logStart() { // still remove segments that a crash has left below the start
		removed, err = l.removeLeading(context.Background(), l.belowStart)
		removed.Start = l.logStart()
		return removed, err
	}
	l.abortCompaction(rewrite.ErrRemoved)
	wait := l.removalIsUrgent()
	err = l.syncAndMoveStart(offset)
	full := errors.Is(err, ErrNoSpace)
	if err != nil && (!full || errors.Is(err, ErrFailed)) {
		return removed, err
	}
	removed, rerr := l.detachLeading(context.Background(), func(_, next *segment.Segment) (bool, error) {
		return (next != nil || full) && l.upperOf(next) <= offset, nil
	})
	if full || wait {
		rerr = errors.Join(rerr, l.finishRemoval())
	} else {
		l.startRemoval()
	}
	if full && rerr == nil {
		err = l.syncAndMoveStart(offset)
		if errors.Is(err, ErrNoSpace) && l.set().First().Base() == offset {
			err = nil
		}
	}
	removed.Start = l.logStart()
	return removed, errors.Join(rerr, err)
}

// syncAndMoveStart fsyncs before it moves the start. Otherwise a crash could leave the log end
// below the start, and the log would restart empty and lose its producer state.
func (l *Log) syncAndMoveStart(offset int64) error {
	if err := l.syncTo(offset); err != nil {
		return err
	}
	return l.moveStart(offset)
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

// ApplyRetention removes segments below the log start. If CleanupPolicy deletes, it also
// removes those beyond RetentionTime and RetentionBytes. It begins with the oldest, and
// stops at the first that must stay or that a Hold keeps. The log end never changes.
//
// A segment is as old as its newest record, or as its file if records have no timestamps.
// One timestamp in the future keeps its segment and all later ones: see
// RetentionResult.HeldBy.
//
// A Dir calls it every 5 minutes, and applies RetentionBytes after each roll too. Call it
// yourself for a log that you opened alone.
func (l *Log) ApplyRetention(ctx context.Context) (RetentionResult, error) {
	return l.applyLimits(ctx, true)
}

// applyLimits implements ApplyRetention. The default RetentionTime of 7 days applies only if
// defaultTime is set.
func (l *Log) applyLimits(ctx context.Context, defaultTime bool) (RetentionResult, error) {
	var res RetentionResult
	err := l.applyRetention(ctx, defaultTime, &res)
	res.Start = l.logStart()
	l.notifyRemoved(res)
	if err != nil {
		return res, fmt.Errorf("apply retention: %w", err)
	}
	return res, nil
}

// applyRetention applies the three rules in Kafka's order (UnifiedLog.deleteOldSegments): log
// start, size, time. Time comes last because the other rules may remove a segment that precedes
// expired ones. That way a second run finds nothing more to remove.
func (l *Log) applyRetention(ctx context.Context, defaultTime bool, res *RetentionResult) error {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return err
	}
	if err := l.retain(ctx, l.belowStart, res); err != nil {
		return err
	}
	o := l.settings()
	if !o.CleanupPolicy.Deletes() {
		return nil
	}
	if err := l.retainBytes(ctx, o.RetentionBytes, res); err != nil {
		return err
	}
	if o.RetentionTime < 0 || o.retentionUnset && !defaultTime {
		return nil
	}
	age := l.olderThan(o.RetentionTime)
	err := l.retainUnlessHeld(ctx, age.Expired, res)
	res.HeldBy = age.HeldBy
	l.notifyHeld(res.HeldBy)
	return err
}

// nearsRetentionTime reports whether ApplyRetention is about to remove a segment by its age.
func (l *Log) nearsRetentionTime() bool {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	o := l.settings()
	isOld := l.olderThan(o.RetentionTime - time.Minute).Expired
	for s := range l.set().From(l.logStart()) {
		if old, _ := isOld(s, nil); old && s.End() != 0 { // ApplyRetention reports the error
			return true
		}
		if o.RetentionBytes < 0 { // then this segment stays, and all after it
			break
		}
	}
	return false
}

// olderThan returns the rule for time-based retention. The caller holds maintain while it uses the
// rule.
func (l *Log) olderThan(limit time.Duration) *retention.Age {
	return &retention.Age{Now: time.Now().UnixMilli(), Limit: limit, CapsTime: l.settings().RetentionCapsTime, Acquire: l.acquireHere}
}

func (l *Log) retain(ctx context.Context, decide retention.Rule, res *RetentionResult) error {
	removed, err := l.removeLeading(ctx, decide)
	res.Segments += removed.Segments
	res.Bytes += removed.Bytes
	return err
}

func (l *Log) retainUnlessHeld(ctx context.Context, decide retention.Rule, res *RetentionResult) error {
	total, err := l.size()
	if err != nil {
		return err
	}
	before := l.set().First()
	err = l.retain(ctx, l.holds.Restrict(decide, total, l.upperOf), res)
	if first := l.set().First(); first != before {
		l.holds.Lose(first.Base())
	}
	return err
}

// belowStart is the first of Kafka's three reasons to remove a segment.
func (l *Log) belowStart(_, next *segment.Segment) (bool, error) {
	return next != nil && next.Base() <= l.logStart(), nil
}

// removeLeading removes segments from the oldest on while decide says so, and returns
// when they are off the disk. maintain is held.
func (l *Log) removeLeading(ctx context.Context, decide retention.Rule) (RetentionResult, error) {
	if err := l.finishRemoval(); err != nil {
		return RetentionResult{}, err
	}
	res, err := l.detachLeading(ctx, decide)
	return res, errors.Join(err, l.finishRemoval())
}

// detachLeading takes segments out of the log, from the oldest on while decide says so,
// and leaves their files to finishRemoval. maintain is held.
func (l *Log) detachLeading(ctx context.Context, decide retention.Rule) (RetentionResult, error) {
	gone, sizes, err := retention.Choose(ctx, l.set(), func(s, next *segment.Segment) (bool, error) {
		if l.opts.Replicated && l.upperOf(next) > l.HighWatermark() {
			return false, nil // other replicas may still need its records
		}
		return decide(s, next)
	})
	var res RetentionResult
	if len(gone) > 0 {
		l.abortCompaction(rewrite.ErrRemoved)
		res.Segments, err = l.detachOldest(gone, sizes[len(sizes)-1])
	}
	for _, size := range sizes[:res.Segments] {
		res.Bytes += size
	}
	return res, err
}

// detachOldest removes the given oldest segments from the set, and queues them for finishRemoval.
// It returns how many it detached.
func (l *Log) detachOldest(gone []*segment.Segment, activeSize int64) (int, error) {
	// An earlier removal needs its snapshot, and secureProducers would drop that.
	if earlier, _, owed := l.queuedForRemoval(); owed && len(earlier) > 0 {
		_ = l.finishRemoval() // what fails stays queued, and the next removal reports it
	}
	// If all segments are removed, publishWithout rolls, and the roll captures the snapshot for the
	// new segment before their files are removed.
	if stays := l.set().After(gone[len(gone)-1].Base()); stays != nil {
		l.warnOfSnapshot(l.secureProducers(stays.Base()))
	}
	n, err := l.publishWithout(gone, activeSize)
	if n > 0 {
		l.raiseStart(l.logStart())
	}
	return n, err
}

// publishWithout publishes the set without the given segments, and returns how many it dropped. It
// drops the active segment only if that has not grown since it was selected, and a roll succeeds.
func (l *Log) publishWithout(gone []*segment.Segment, activeSize int64) (int, error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return 0, err
	}
	n := len(gone)
	var err error
	if last := gone[n-1]; last == l.set().Active {
		var size int64
		if size, err = last.Size(); err == nil && size == activeSize {
			err = l.rollLocked(l.end.Load())
			if vfs.IsNoSpace(err) && n == 1 && l.append.failed == nil && l.files.StateNow().LogStartOffset == l.end.Load() {
				err = l.emptyAndRollLocked(last)
			}
			if err == nil { // the new file's name may be the only record of the log end
				err = l.opts.FS.SyncDir(l.files.Path)
			}
		}
		if err != nil || last == l.set().Active {
			n--
		}
	}
	if n == 0 {
		return 0, err
	}
	rest := l.set().Replace(gone[:n])
	l.publish(func(v *view) { v.set, v.start = rest, max(v.start, rest.First().Base()) })
	l.removal.segments = append(l.removal.segments, gone[:n]...)
	return n, err
}

// emptyAndRollLocked truncates the active segment and then rolls, for a disk too full to create an
// empty file. The saved log start is already past this only segment, so a crash in between loses no
// offset.
func (l *Log) emptyAndRollLocked(active *segment.Segment) error {
	err := l.sync.journal.Reset()
	if err == nil {
		err = active.TruncateTo(active.Base())
	}
	if err == nil {
		err = l.rollLocked(l.end.Load())
	}
	if err != nil {
		return l.failLocked(err)
	}
	l.captureProducersLocked(l.end.Load())
	return nil
}

// Size is the number of bytes in the segments of the log. DiskUsage also counts indexes, and
// the files that a Dir has marked for removal.
func (l *Log) Size() (int64, error) {
	if l.closed() {
		return 0, fmt.Errorf("size: %w", ErrClosed)
	}
	return l.size()
}

func (l *Log) size() (int64, error) {
	var total int64
	set := l.set()
	for s := range set.Ascending() {
		n, err := s.Size()
		if errors.Is(err, fs.ErrNotExist) && l.set() != set {
			return l.size() // removed meanwhile
		}
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}
