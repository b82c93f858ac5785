package seglog

import (
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/segment"
)

// removalQueue holds the segments that have left the log and are still on disk. Removing a
// large file takes long, so DeleteBefore leaves that to a goroutine. The append lock guards it.
type removalQueue struct {
	segments  []*segment.Segment // oldest first
	failed    bool               // the last attempt did
	diskFull  atomic.Bool        // an append has found no space since the last DeleteBefore
	undelayed atomic.Bool        // files go without FileDeleteDelay; see applyRetentionBytes

	turn  sync.Mutex  // held while files go; comes before chores.turn
	asked atomic.Bool // a goroutine is about to take the turn
}

// maxPendingRemovals is how many segments may wait. Their files are open, so a caller who
// deletes faster than the disk has to wait for it.
const maxPendingRemovals = 16

// removalIsUrgent reports whether whoever removes more has to wait for the files to go.
func (l *Log) removalIsUrgent() bool {
	l.append.Lock()
	defer l.append.Unlock()
	return l.removal.diskFull.Swap(false) || l.removal.failed || len(l.removal.segments) > maxPendingRemovals
}

// queuedBytes is the size of the segments that wait for their removal.
func (l *Log) queuedBytes() (bytes int64) {
	gone, _, _ := l.queuedForRemoval()
	for _, s := range gone {
		size, _ := s.Size() // 0 if it is gone by now
		bytes += size
	}
	return bytes
}

// startRemoval has finishRemoval called. If that fails, the next removal or Close tries again.
func (l *Log) startRemoval() {
	if l.removal.asked.Swap(true) {
		return
	}
	l.start(func() {
		if err := l.finishRemoval(); err != nil && l.owner != nil {
			l.owner.reportFailure("removal", err)
		} else if err != nil {
			l.logger().Error("files of removed segments are still there", "cause", err)
		}
	})
}

// queuedForRemoval returns the queue, the offset that it ends at, and whether the producer snapshot
// there is unwritten. That snapshot is all that is left of the segments.
func (l *Log) queuedForRemoval() (gone []*segment.Segment, start int64, owed bool) {
	l.append.Lock()
	defer l.append.Unlock()
	gone, start = slices.Clone(l.removal.segments), l.set().First().Base()
	owed = slices.ContainsFunc(l.producers.snapshots, func(s *producerstate.Snapshot) bool { return s.Offset() == start })
	return gone, start, owed
}

// finishRemoval takes the queued segments off the disk; a Dir gets them with .deleted names.
// It waits for readers that are in one of them.
func (l *Log) finishRemoval() error {
	l.removal.turn.Lock()
	defer l.removal.turn.Unlock()
	l.removal.asked.Store(false)
	gone, start, owed := l.queuedForRemoval()
	if len(gone) == 0 && !owed {
		return nil
	}
	// Segments that are flushed go beside the flush of later ones, which may take long.
	var snapshot error
	if owed || l.files.StateNow().RecoveryPoint < start || l.chores.snapshotsUnnamed.Load() {
		l.chores.turn.Lock()
		defer l.chores.turn.Unlock()
		snapshot = l.writeSnapshots(start)
	}
	err := l.takeOffDisk(gone, start)
	if err != nil { // what stays is closed, and must not come back
		for _, s := range gone {
			err = errors.Join(err, s.Retire())
		}
		err = errors.Join(err, l.saveStart(start))
	} else if snapshot != nil { // there may be space now
		l.warnOfSnapshot(l.writeSnapshots(start))
	}
	l.append.Lock()
	defer l.append.Unlock()
	if l.removal.failed = err != nil; err == nil {
		l.removal.segments = slices.Delete(l.removal.segments, 0, len(gone))
	}
	return err
}

func (l *Log) saveStart(start int64) error {
	if l.files.StateNow().LogStartOffset >= start {
		return nil
	}
	return l.files.ChangeState(func(st *checkpoint.State) { st.LogStartOffset = max(st.LogStartOffset, start) })
}

// takeOffDisk removes segments that end at start. If the log start and the recovery point on
// disk lie after them, it does not matter which of them a power cut brings back.
func (l *Log) takeOffDisk(gone []*segment.Segment, start int64) (err error) {
	if len(gone) == 0 {
		return nil
	}
	if l.files.StateNow().RecoveryPoint < start || l.saveStart(start) != nil {
		return l.takeOffDiskInOrder(gone, start)
	}
	for _, s := range gone {
		err = cmp.Or(err, l.removeSegment(s)) // one that stays keeps no other
	}
	return errors.Join(err, l.opts.FS.SyncDir(l.files.Path))
}

// takeOffDiskInOrder leaves no hole and no short segment for recovery to end the log at. It
// needs no space.
func (l *Log) takeOffDiskInOrder(gone []*segment.Segment, start int64) error {
	work := unsynced{unnamed: true}
	if l.durable.Load() < start { // a sync beside this takes a removed segment for synced
		work.segments = gone
	}
	if err := l.syncFiles(work); err != nil {
		return l.fail(err)
	}
	for _, s := range gone {
		if err := errors.Join(l.removeSegment(s), l.opts.FS.SyncDir(l.files.Path)); err != nil {
			return err
		}
	}
	return nil
}

// removeSegment removes the files of a segment, and its producer snapshot.
func (l *Log) removeSegment(s *segment.Segment) error {
	paths, err := s.Paths(), errors.Join(l.files.CheckPath(), s.Retire())
	if err == nil && l.owner != nil {
		paths, err = s.RenameDeleted()
	}
	if err == nil {
		err = l.removeFiles(paths)
	}
	if err != nil {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	return l.producers.DeleteSnapshots(s.Base())
}

// removeFiles removes files at once. A Dir does it after file.delete.delay.ms, and at a bounded
// rate, so there they must have .deleted names.
func (l *Log) removeFiles(paths []string) error {
	if undelayed := l.removal.undelayed.Load(); l.owner != nil && (!undelayed || l.owner.limitsRemovals()) {
		delay := l.settings().FileDeleteDelay
		if undelayed {
			delay = 0
		}
		l.owner.removeLater(delay, paths...)
		return nil
	}
	for _, p := range paths {
		if err := l.files.CheckPath(); err != nil { // the one before may have taken long
			return err
		}
		if err := l.opts.FS.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
