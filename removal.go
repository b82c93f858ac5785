package seglog

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/engine/durability"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// removalQueue holds the segments that were detached from the log but are still on disk. Removing a
// large file is slow, so DeleteBefore leaves the removal to a goroutine. The append lock guards the
// queue.
type removalQueue struct {
	segments  []*segment.Segment // oldest first
	failed    bool               // the last attempt failed
	diskFull  atomic.Bool        // an append got ENOSPC since the last DeleteBefore
	undelayed atomic.Bool        // skip FileDeleteDelay; see applyRetentionBytes

	turn  sync.Mutex  // held while files are removed; taken before tasks.turn
	asked atomic.Bool // a removal goroutine has started, but does not hold the turn lock yet
}

// maxPendingRemovals is how many segments may be queued. Their files are open, so a caller that
// deletes faster than the disk can remove them has to wait.
const maxPendingRemovals = 16

// removalIsUrgent reports whether the caller must remove files synchronously: the disk was full,
// the last removal failed, or the queue is too long. It clears diskFull.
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

// startRemoval runs finishRemoval in the background. If that fails, the next removal or Close
// retries.
func (l *Log) startRemoval() {
	if l.removal.asked.Swap(true) {
		return
	}
	l.start(func() {
		if err := l.finishRemoval(); err != nil && l.owner != nil {
			l.owner.reportFailure("removal", err)
		} else if err != nil {
			l.logger().Error("cannot delete the files of removed segments", "cause", err)
		}
	})
}

// queuedForRemoval returns the queued segments and the offset at which they end. The result `owed` is
// true if the producer snapshot at that offset has not been written yet. Once the segments are
// removed, that snapshot is the only record of their producer state.
func (l *Log) queuedForRemoval() (gone []*segment.Segment, start int64, owed bool) {
	l.append.Lock()
	defer l.append.Unlock()
	gone, start = slices.Clone(l.removal.segments), l.set().First().Base()
	owed = slices.ContainsFunc(l.producers.snapshots, func(s *producerstate.Snapshot) bool { return s.Offset() == start })
	return gone, start, owed
}

// finishRemoval removes the files of the queued segments. In a Dir it renames the files to .deleted,
// and the Dir removes them later. It waits for readers that have acquired one of the segments.
func (l *Log) finishRemoval() error {
	l.removal.turn.Lock()
	defer l.removal.turn.Unlock()
	l.removal.asked.Store(false)
	gone, start, owed := l.queuedForRemoval()
	if len(gone) == 0 && !owed {
		return nil
	}
	// Take tasks.turn only if needed, so that removing flushed segments does not wait for the flush
	// of later segments, which may be slow.
	var snapshot error
	if owed || l.files.StateNow().RecoveryPoint < start || l.tasks.snapshotsUnnamed.Load() {
		l.tasks.turn.Lock()
		defer l.tasks.turn.Unlock()
		snapshot = l.writeSnapshots(start)
	}
	err := l.takeOffDisk(gone, start)
	if err != nil {
		// Close the remaining segments, and save the log start so that a reopen does not restore
		// them.
		for _, s := range gone {
			err = errors.Join(err, s.Retire())
		}
		err = errors.Join(err, l.saveStart(start))
	} else if snapshot != nil { // retry the snapshot, because the removal may have freed space
		l.warnOfSnapshot(l.writeSnapshots(start))
	}
	l.append.Lock()
	defer l.append.Unlock()
	l.removal.failed = err != nil
	if err == nil {
		l.removal.segments = slices.Delete(l.removal.segments, 0, len(gone))
	}
	return err
}

// saveStart records the first local offset in the manifest, and then in the state.
func (l *Log) saveStart(start int64) error {
	if l.files.StateNow().LogStartOffset < start {
		if err := l.files.RecordStart(start); err != nil {
			return err
		}
	}
	return errors.Join(l.files.SaveManifest(), l.files.SaveState())
}

// takeOffDisk deletes the files of the segments in `gone`, which end at the offset `start`. If the
// saved log start and recovery point are both >= start, the order of deletion does not matter,
// because it is harmless if a power loss restores any of the segments.
func (l *Log) takeOffDisk(gone []*segment.Segment, start int64) (err error) {
	if len(gone) == 0 {
		return nil
	}
	if l.files.StateNow().RecoveryPoint < start || l.saveStart(start) != nil {
		return l.takeOffDiskInOrder(gone, start)
	}
	for _, s := range gone {
		err = cmp.Or(err, l.removeSegment(s)) // one failure does not stop the other removals
	}
	return errors.Join(err, l.opts.FS.SyncDir(l.files.Path))
}

// takeOffDiskInOrder removes segments oldest first, with a directory fsync after each removal. So a
// crash cannot leave a hole or an incomplete segment, which recovery would treat as the end of the
// log. It needs no free space.
func (l *Log) takeOffDiskInOrder(gone []*segment.Segment, start int64) error {
	work := durability.Sync{Dir: true}
	if l.writes.Synced() < start {
		// Sync the segments first, or a concurrent fsync would count a removed segment as synced.
		work.Segments = gone
	}
	if err := l.syncFiles(work); err != nil {
		return l.fail(err)
	}
	if err := gone[0].Retire(); err != nil { // RecordRemoval may rename one of its indexes
		return err
	}
	// Retention must work on a disk that refuses even this write. It is repeated once there is space.
	if err := l.files.RecordRemoval(gone[0].Base(), start); err != nil {
		return err
	}
	for _, s := range gone {
		if err := errors.Join(l.removeSegment(s), l.opts.FS.SyncDir(l.files.Path)); err != nil {
			return err
		}
	}
	_ = l.files.SaveManifest() // the next change of the state tries again
	l.files.EndRemoval()
	return nil
}

// removeSegment removes the files of a segment, and its producer snapshot.
func (l *Log) removeSegment(s *segment.Segment) error {
	paths, err := s.Paths(), errors.Join(l.files.CheckPath(), s.Retire())
	if err == nil && l.owner != nil {
		paths, err = s.Hooks().RenameDeleted()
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

// removeFiles removes files. A standalone log removes them immediately. A Dir removes them after
// file.delete.delay.ms and at a limited rate, so in a Dir the files must already have .deleted names.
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
		if err := l.files.CheckPath(); err != nil {
			// Check the path each time, because the previous removal may have been slow.
			return err
		}
		if err := vfs.RemoveIfExists(l.opts.FS, p); err != nil {
			return err
		}
	}
	return nil
}
