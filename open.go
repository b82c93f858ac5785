package seglog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Open opens the log in a directory, which is created if need be. Its name
// does not matter here; Kafka wants "<topic>-<partition>". A relative path is that
// from the working directory as it is now, whatever becomes of that later.
//
// A log that was not closed is recovered first: what a crash left behind of
// swaps and removals is judged, every batch behind the recovery point is checked,
// the tail is cut behind the last good one, and indexes are rebuilt. What was
// done is in Stats. The time this takes does not depend on the size of the log,
// but on what was written since the last roll or close: to read that once.
//
// What is found behind the recovery point is read and appended to at once, but it is not
// promised yet: the process before may have been killed before it synced, or after a sync
// had failed. It is written again and synced in the background, at the latest by the first
// call that waits for durability; Offsets says how far that is, and WaitDurable waits for
// it. Who tells others on opening what the log has, as a replica that votes does, must. A
// log of a Dir is synced when it was opened. If it fails the log is in the failed state: see
// ErrFailed.
//
// Damage to what was known to be on disk is not what a crash leaves behind: it is
// refused with a *CorruptionError or a *MissingEndError, and the log stays as it is.
// Repair and Recover are the ways on. A full disk does not keep a log shut.
//
// One Log at a time may have the directory open for writing: ErrLocked says that
// another has, or that the directory belongs to a running Kafka broker.
func Open(dir string, opts Options) (*Log, error) {
	l, err := open(dir, opts)
	if err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, err)
	}
	return l, nil
}

func open(dir string, opts Options) (*Log, error) {
	opts, err := opts.resolve()
	if err != nil {
		return nil, err
	}
	if dir, err = vfs.Abs(opts.FS, dir); err != nil {
		return nil, err
	}
	return newLog(logfiles.Located(opts.FS, dir), opts).open()
}

// open opens the files of a log that newLog has made.
func (l *Log) open() (*Log, error) {
	if l.opts.ReadOnly {
		return l.openAgain(false)
	}
	if err := l.files.Claim(func() error { return l.checkBeforeChange(false) }); err != nil {
		l.files.Unlock()
		return nil, err
	}
	err := l.openWritable()
	if err == nil {
		err = l.files.MarkNoBrokerSince()
	}
	if err != nil {
		l.abandon()
		return nil, err
	}
	l.sealedTold.Store(l.set.Load().Active.Base())
	l.addFileFindings()
	l.tellOpened()
	if l.append.tail.segment != nil {
		l.background.Go(l.makeTailDurable)
	}
	if l.opts.KeyIndex {
		l.background.Go(l.keepKeyIndex)
	}
	if l.opts.FlushInterval > 0 && l.owner == nil {
		l.background.Go(func() { l.flushEvery(l.opts.FlushInterval) })
	}
	if l.owner == nil && (l.opts.Events.LateTransaction != nil || l.opts.Logger != nil) {
		l.background.Go(l.watchForLateTransactions)
	}
	return l, nil
}

// abandon gives up an open that failed half-way.
func (l *Log) abandon() {
	if set := l.set.Load(); set != nil {
		for s := range set.Ascending() {
			s.Retire()
		}
	}
	l.files.Unlock()
}

func (l *Log) openWritable() error {
	if err := l.files.ReadState(); err != nil {
		return err
	}
	if err := l.files.CacheListing(); err != nil {
		return err
	}
	defer l.files.DropListing()
	if l.files.HadLockFile {
		if err := l.checkBeforeChange(false); err != nil {
			return err
		}
	}
	if err := l.files.RemoveCleanMarker(); err != nil {
		return err
	}
	l.files.State.AllowFullDisk = true
	defer func() { l.files.State.AllowFullDisk = false }()
	// The mark of a clean close goes off the disk before a log changes: recovery comes
	// behind that, and so does the first write (see writePendingStateLocked). Until then, and as
	// long as a disk is full, the log is as it was closed.
	l.files.State.DeferWrite = !l.files.Foreign()
	defer func() { l.files.State.DeferWrite = false }()
	clean := l.files.State.Clean
	if l.files.HasOwnState {
		if err := l.files.ChangeState(func(st *checkpoint.State) { st.Clean = nil }); err != nil {
			return err
		}
	}
	dir, err := l.files.CleanUpAfterCrash()
	if err != nil {
		return err
	}
	if len(dir.Bases) == 0 {
		return l.createFirstSegment()
	}
	segments := make([]*segment.Segment, len(dir.Bases))
	for i, base := range dir.Bases {
		segments[i] = segment.Open(l.files.Path, base, l.segmentOptions())
	}
	if segments, err = l.files.DropLeftovers(segments, clean); err != nil {
		return err
	}
	l.set.Store(segmentset.New(segments))
	if err := l.newProducers(); err != nil {
		return err
	}
	l.files.DropListing()
	if err := l.append.producers.RemoveStraySnapshots(dir.Bases); err != nil {
		return err
	}
	if err := l.readEpochs(); err != nil {
		return err
	}
	foreign := l.files.Foreign()
	if err := l.openTail(segments, clean); err != nil {
		return err
	}
	if err := l.publishRecovered(foreign); err != nil {
		return err
	}
	return l.listUnlisted()
}

// createFirstSegment makes the first segment, of a log that is new or has lost all of them; see
// NextBase.
func (l *Log) createFirstSegment() error {
	base, err := l.files.NextBase()
	if err != nil {
		return err
	}
	l.recovery.Restarted = base > 0
	if base == 0 {
		base = l.opts.StartOffset
	}
	s, err := l.createSegment(base)
	if err != nil {
		return err
	}
	// The name of the directory too: who made it may have been killed before it was on
	// disk. A parent that may not be read was not made by us.
	if err := l.opts.FS.SyncDir(filepath.Dir(l.files.Path)); err != nil && !errors.Is(err, fs.ErrPermission) {
		return errors.Join(err, s.Retire())
	}
	l.set.Store(segmentset.New([]*segment.Segment{s}))
	if err := l.forgetProducers(base); err != nil {
		return err
	}
	l.files.Findings.StateLost = false // there was nothing to forget
	err = l.files.ChangeState(func(st *checkpoint.State) {
		st.LogStartOffset, st.RecoveryPoint, st.DurableEnd, st.Producers = base, base, base, false
		st.FirstDirty, st.KnownGaps = 0, 0
	})
	if err != nil {
		return err
	}
	if err := l.readEpochs(); err != nil {
		return err
	}
	l.epochs.Clear()
	if err := l.settleEpochs(base, base); err != nil {
		return err
	}
	l.start.Store(base)
	l.watermark.Store(base)
	l.durable.Store(base)
	l.end.Store(base)
	l.drawJitterLocked()
	return nil
}

// openTail makes the last segment the active one, recovering what needs it.
func (l *Log) openTail(segments []*segment.Segment, clean *checkpoint.CleanMark) error {
	active := segments[len(segments)-1]
	if l.owner != nil && !l.closedCleanly(active, clean) && l.owner.BrokerClosed() {
		if done, err := l.openAsBrokerLeft(segments); done || err != nil {
			return err
		}
		if err := l.checkBeforeChange(true); err != nil {
			return err
		}
		segments[len(segments)-1] = segment.Open(l.files.Path, active.Base(), l.segmentOptions())
		l.set.Store(segmentset.New(segments))
		return l.recover(segments)
	}
	if l.closedCleanly(active, clean) {
		err := active.Activate()
		switch {
		case err == nil && active.NextOffset() == clean.EndOffset:
			l.recovery.Clean = true
			if err := l.collectEpochs(segments); err != nil {
				return err
			}
			if err := l.reloadProducers(segments, clean.EndOffset, l.noProducers()); err != nil {
				return err
			}
			if !l.append.hasProducers {
				active.NoneAborted()
			}
			return nil
		case err == nil:
			return l.refuseEnd(active, clean)
		case !errors.Is(err, ErrCorrupt) && !vfs.IsNoSpace(err): // an index, for which there is no room
			return err
		}
		if err := l.checkBeforeChange(true); err != nil {
			return errors.Join(err, l.files.ChangeState(func(st *checkpoint.State) { st.Clean = clean }))
		}
	}
	return l.recover(segments)
}

// openAsBrokerLeft is for a log that a broker has written last, which was then shut
// down: its checkpoint says where the log ends. It reports false, and gives the
// segment up, for one that ends elsewhere.
func (l *Log) openAsBrokerLeft(segments []*segment.Segment) (bool, error) {
	active, end := segments[len(segments)-1], l.owner.CheckpointState().RecoveryPoint
	err := active.Activate()
	if err == nil && active.NextOffset() == end {
		l.recovery.Clean = true
		if err := l.collectEpochs(segments); err != nil {
			return false, err
		}
		return true, l.reloadProducers(segments, end, true)
	}
	if errors.Is(err, ErrCorrupt) || vfs.IsNoSpace(err) {
		err = nil
	}
	return false, errors.Join(err, active.Retire())
}

// refuseEnd is for a log that ends, in as many bytes, at another offset than when it
// was closed: base offsets are not under a checksum, and one has changed. The mark
// stays, since it alone tells.
func (l *Log) refuseEnd(active *segment.Segment, clean *checkpoint.CleanMark) error {
	err := &CorruptionError{
		File: active.Name(), BaseOffset: active.Base(), Position: clean.Size, FirstOffset: -1, LastOffset: -1,
		Err: fmt.Errorf("the log ends at offset %d, and was closed at %d: the base offset of a batch is wrong", active.NextOffset(), clean.EndOffset),
	}
	return errors.Join(err, l.files.ChangeState(func(st *checkpoint.State) { st.Clean = clean }))
}

// publishRecovered makes what was found durable, unless that is left to makeTailDurable, and sets the
// offsets. foreign says that someone else may have written to the log last.
func (l *Log) publishRecovered(foreign bool) error {
	l.assignFoundEpochs()
	set := l.set.Load()
	end := set.Active.NextOffset()
	point, durable := l.onDiskOf(set.Active)
	if err := l.syncRecovered(set.Active); err != nil {
		return err
	}
	start := max(l.files.State.LogStartOffset, set.First().Base())
	l.nothingLost(end)
	if start > end {
		// Everything up to the log start is gone. Its offsets are not given
		// out again.
		l.recovery.Restarted = true
		for s := range set.Ascending() {
			l.files.Findings.Removed = append(l.files.Findings.Removed, s.Name())
		}
		return l.restartLocked(start)
	}
	l.append.producers.Advance(end)
	l.append.producers.OnLogStart(start)
	l.start.Store(start)
	l.watermark.Store(start)
	l.end.Store(end)
	l.durable.Store(max(start, durable))
	l.notWritten()
	l.publishStableLocked(l.HighWatermark())
	l.drawJitterLocked()
	if err := l.settleEpochs(start, end); err != nil {
		return err
	}
	return l.files.ChangeState(func(st *checkpoint.State) {
		st.LogStartOffset = start
		st.Producers = st.Producers || l.append.hasProducers
		if len(l.append.unwritten) == 0 {
			st.RecoveryPoint, st.DurableEnd = point, point
		}
		if foreign {
			st.KnownGaps = l.unexplained(end)
		}
	})
}

// syncRecovered syncs the last segment, unless that is left to makeTailDurable, and names,
// which a process that was killed may not have synced.
func (l *Log) syncRecovered(active *segment.Segment) error {
	later := l.append.tail.segment != nil
	if l.recovery.Clean || later && active.Base() <= l.files.State.RecoveryPoint {
		return nil
	}
	if !later {
		if err := active.Sync(); err != nil {
			return err
		}
	}
	return l.opts.FS.SyncDir(l.files.Path)
}

// onDiskOf is what the recovery point and the durable offset are when syncRecovered is
// done. All but the last segment are synced then. Where a full disk kept something from
// being written again the point stays as it is.
func (l *Log) onDiskOf(active *segment.Segment) (point, durable int64) {
	base, end := active.Base(), active.NextOffset()
	known := min(l.files.State.RecoveryPoint, end)
	switch {
	case len(l.append.unwritten) > 0:
		return l.files.State.RecoveryPoint, known
	case l.append.tail.segment != nil:
		return max(known, base), max(known, base)
	}
	// The point stays short of the end, for the reason of movePointIntoActive.
	return max(known, base, end-1), end
}

// unexplained is up to where gaps between segments are taken for the work of whoever
// had the log before: the log end, or the first that is known to be a loss.
func (l *Log) unexplained(end int64) int64 {
	if missing := l.files.Findings.Missing; len(missing) > 0 {
		return min(missing[0].First, end)
	}
	return end
}
