package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/recovery"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file has opening and closing a log.

// Open opens the log in dir, and creates it if needed. seglog accepts any directory name, but Kafka
// requires "<topic>-<partition>". A relative path is made absolute once, during Open.
//
// If the log was not closed cleanly, Open recovers it: Open finishes or undoes interrupted changes,
// checks the records written since the last resume point, cuts off a torn tail and rebuilds indexes.
// It does not read the whole log. Stats.Recovery reports what was done. Open works even if the disk
// is full.
//
// If Open finds unsynced records, they can be read immediately, and are synced in the background. If
// that sync fails, writes return ErrFailed. Call WaitDurable before you report the log end to another
// replica. A Dir syncs such records before it returns the log.
//
// If it finds synced records damaged or missing, and no remote store has them, Open changes nothing and
// returns a *CorruptionError or a *MissingEndError. Use [Recover] or [Repair] then. Open also refuses to create a
// partition that its log directory has lost, and to open a copy of one that it has deleted.
//
// If dir is named like a partition of one of Kafka's internal topics, CleanupDelete (the zero value)
// selects Kafka's policy for that topic. For example, retention deletes nothing from
// __consumer_offsets-3.
//
// If the log is a partition of a Dir, Open finds the records that a power cut has left only in the
// Dir's journal. It does so with Options.ReadOnly too, and then changes no file.
//
// ErrLocked means that another Log, a Dir, a segment.File or a Kafka broker has the directory open for
// writing.
func Open(dir string, opts Options) (*Log, error) {
	if err := refuseChangeOfCopy(dir, opts); err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, err)
	}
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
	if err := opts.resolveRemote(); err != nil {
		return nil, err
	}
	if dir, err = vfs.Abs(opts.FS, dir); err != nil {
		return nil, err
	}
	dir = logfiles.Located(opts.FS, dir)
	if name, err := layout.ParseDir(filepath.Base(dir)); err == nil {
		opts = opts.forTopic(name.Topic)
	}
	return newLog(dir, opts).open()
}

// open opens the files of a log that newLog has made.
func (l *Log) open() (opened *Log, err error) {
	vfs.Relieve()
	defer func() {
		if opened != nil && l.owner == nil {
			// For a log in a Dir, the Dir handles shortages of file descriptors.
			vfs.OnShortage(opened, func(l *Log, s vfs.Shortage) { l.giveUpFiles(s.MaySync) })
		}
	}()
	if l.owner == nil || l.opts.ReadOnly { // the roster decides for a Dir that writes
		if err := logfiles.RefuseDeleted(l.opts.FS, l.files.Path); err != nil {
			return nil, err
		}
	}
	if l.owner == nil {
		l.files.Ships = backup.Ships(l.opts.FS, l.files.Path)
	}
	if l.opts.ReadOnly {
		if l.owner == nil {
			store := newLink(l.opts.Remote, l.opts.FS, l.files.Path, true, l.logger())
			store.attach(l)
		}
		l.opts.FS, _, err = logfiles.WithJournal(l.opts.FS, l.files.Path)
		if err != nil {
			return nil, err
		}
		if opened, err = l.openAgain(false); err != nil {
			return nil, err
		}
		if opened.recovery.JournalMissing {
			l.logger().Warn(openedWithoutJournal, "journal_missing", true)
		}
		opened.watchErasures()
		return opened, nil
	}
	o := opening{Log: l}
	if err = l.files.Claim(o.plan); len(o.found.Extra) > 0 { // a repair also ends any other refusal
		err = &doubtError{l.files.RefuseExtra(o.found)}
	} else if err == nil {
		err = l.claimStore(o.remote, l.lacksLocally(o.remote, o.found))
	}
	if isLoss(err) && l.files.IsCopyOfOpenLog() {
		err = fmt.Errorf("%w; if the log was running while it was copied here, copy it with logtool backup instead", err)
	}
	if err == nil && l.source != nil {
		l.files.Ships = l.files.Ships || l.shipping.to != nil
		err = o.compare(nil) // the store is claimed only now
	}
	if err == nil && o.toRecover != nil {
		err = l.files.UnlessFullAndUnused(l.files.RecordMissingJournal(o.endsAt))
	}
	if err == nil {
		if err = o.inDoubt(l.files.Prepare(o.found, o.apply)); err != nil && o.toRecover != nil { // a sync may have failed
			err = errors.Join(err, l.files.Points.Forget())
		}
	}
	if err != nil {
		if l.owner == nil {
			l.tiers.cache.Close() // recovery may have begun a download
		}
		return nil, errors.Join(err, l.retireAll(), l.files.Unlock())
	}
	l.notified.sealed.Store(l.set().Active.Base())
	l.rewriter.Opened()
	l.startNotingEnd()
	if o.toRecover != nil {
		l.savePointLocked()
	}
	if l.shipping.to != nil || l.owner != nil && l.owner.served() {
		l.observe()
	}
	if !l.opts.Replicated {
		l.inherited.Store(l.writes.End())
	}
	l.addFileFindings()
	l.notifyOpened()
	if l.writes.Tail().Segment != nil {
		l.start(l.makeTailDurable)
	}
	l.restoreWatermark()
	l.followKeys()
	if l.opts.Pack && l.owner == nil {
		l.start(l.keepPacked)
	}
	if l.opts.FlushInterval > 0 && l.owner == nil {
		l.start(func() { l.flushEvery(l.opts.FlushInterval) })
	}
	if l.owner == nil && (l.opts.Events.LateTransaction != nil || l.opts.Logger != nil) {
		l.start(l.watchForLateTransactions)
	}
	if l.source != nil {
		if err := l.source.startShipping(); err != nil {
			_ = l.close() // Close would only report the same error
			return nil, err
		}
	}
	return l, nil
}

// opening is a log that is being opened for writing.
type opening struct {
	*Log
	found     logfiles.Segments
	remote    *tier.List
	clean     *checkpoint.CleanClose // the state written by the last clean close, or nil
	toRecover *recovery.Plan         // nil for a log that is new, or was closed cleanly
	endsAt    int64                  // the log end offset according to the plan
	fetched   []OffsetRange
}

// apply makes the log ready for appends.
func (o *opening) apply(entries []fs.DirEntry) (err error) {
	o.notePolicy()
	if len(o.found.Bases) == 0 {
		if err := o.createFirstSegment(o.remote.End()); err != nil {
			return err
		}
		if err := cmp.Or(o.adoptRemote(o.remote), o.recordOpen()); err != nil {
			return err
		}
		return o.applyRewinds(o.clean == nil && o.files.State.Truncations > 0)
	}
	if err = o.openSegments(entries); err == nil && o.toRecover == nil {
		err = o.openClosedTail()
	}
	var unlisted []*segment.Segment
	if err == nil && o.toRecover != nil {
		unlisted, err = o.recover(o.toRecover)
	}
	if err == nil {
		err = o.publishRecovered(o.remote)
	}
	if err == nil {
		err = o.adoptRemote(o.remote)
	}
	if err == nil {
		err = o.recordOpen()
	}
	if err == nil && len(o.fetched) > 0 && o.producers.any {
		first := slices.MinFunc(o.fetched, func(a, b OffsetRange) int { return cmp.Compare(a.First, b.First) }).First
		unlisted = slices.AppendSeq(unlisted, o.set().From(first))
	}
	// A seglog reader would rebuild a missing list of aborted transactions, but a Kafka broker
	// treats it as empty.
	for i := 0; err == nil && i < len(unlisted); i++ {
		err = o.txnIndexes.List(unlisted[i])
		if errors.Is(err, replay.ErrOutcomeUnknown) { // committed readers report it
			err = nil
		}
	}
	if err != nil {
		return err
	}
	// Outside a log directory, a log without a state is recovered even if Kafka has closed it.
	ours := o.files.HasOwnState() || o.files.Findings.StateLost || o.files.Root() != ""
	return o.applyRewinds(o.toRecover != nil && ours)
}

// openSegments publishes the segments, which now have their final names, and reads the producer
// snapshots and leader epochs.
func (o *opening) openSegments(entries []fs.DirEntry) error {
	o.publishSegments(o.files.Open(logfiles.Segments{Bases: o.found.Bases}))
	if err := o.newProducers(entries); err != nil {
		return err
	}
	return errors.Join(o.producers.RemoveStraySnapshots(o.found.Bases), o.epochs.Read())
}

// createFirstSegment creates the first segment of a log that is new, or had no records. See
// NextBase for the base offset, which is at least remoteEnd.
func (l *Log) createFirstSegment(remoteEnd int64) error {
	base, err := l.files.NextBase()
	if err != nil {
		return err
	}
	base = max(base, remoteEnd)
	l.recovery.Restarted = base > 0
	if base == 0 {
		base = l.opts.StartOffset
	}
	if err := l.files.SyncCreation(); err != nil {
		return err
	}
	s, err := l.createSegment(base)
	if err != nil {
		return err
	}
	// Readers in other processes tell a new log from a deleted one by its manifest. That follows the segment, because
	// a manifest without a segment means a loss. So do absent offsets after its start.
	if base > 0 {
		l.files.Note(manifest.Start(base, l.files.State.Offloaded))
	}
	if err := l.files.SaveManifest(); err != nil {
		return errors.Join(err, s.Retire())
	}
	l.publishSegments([]*segment.Segment{s})
	if err := l.forgetProducers(base); err != nil {
		return err
	}
	if err := l.epochs.Read(); err != nil {
		return err
	}
	l.files.Findings.StateLost = false // a log without segments had no state to lose
	err = l.files.ChangeState(func(st *checkpoint.State) {
		st.LogStartOffset, st.RecoveryPoint, st.DurableEnd, st.Producers = base, base, base, false
		st.FirstDirty, st.KnownGaps, st.Expired, st.HighWatermark = 0, 0, 0, 0
		st.TimedAbove = base + 1
		l.epochs.Record(st, base)
	})
	if err != nil {
		return err
	}
	if err := l.epochs.Restart(base); err != nil {
		return err
	}
	l.publishBounds(Offsets{base, base, base}, base)
	l.drawJitterLocked()
	return nil
}

// openClosedTail activates the last segment of a log that seglog or a broker has closed cleanly. If
// the segment has changed since that close, openClosedTail plans a recovery.
func (o *opening) openClosedTail() error {
	segments, active := o.set().Slice(), o.set().Active
	ours, end := o.closedCleanly(active, o.clean), int64(-1)
	if ours {
		end = o.clean.EndOffset
	} else if o.owner != nil {
		end = o.owner.CheckpointState().RecoveryPoint
	}
	err := active.Activate()
	switch {
	case err == nil && active.NextOffset() == end:
		o.recovery.Clean = true
		err = errors.Join(o.collectEpochs(segments), o.reloadProducers(segments, end, o.noProducers()))
		if ours && !o.producers.any {
			active.Hooks().NoneAborted()
		}
		return err
	case err == nil && ours:
		err = endsElsewhere(active, o.clean)
	case err == nil, errors.Is(err, ErrCorrupt), vfs.IsNoSpace(err):
		// Recover the segment; ENOSPC here means that an index could not be written.
		segments[len(segments)-1] = segment.Open(o.files.Path, active.Base(), o.segmentOptions())
		o.publishSegments(segments)
		if err = active.Retire(); err == nil {
			o.toRecover, err = o.recoverer().Plan(segments)
		}
	}
	if err != nil && ours { // restore the clean-close state: the next open needs it to detect the problem
		return errors.Join(err, o.files.ChangeState(func(st *checkpoint.State) { st.Clean = o.clean }))
	}
	return err
}

// publishRecovered syncs the recovered data, unless that is left to makeTailDurable, and publishes
// the log's offsets.
func (l *Log) publishRecovered(remote *tier.List) error {
	l.epochs.AddBatches()
	set := l.set()
	end := set.Active.NextOffset()
	point, durable := l.onDiskOf(set.Active)
	if err := l.syncRecovered(set.Active); err != nil {
		return err
	}
	start := max(l.files.State.LogStartOffset, set.First().Base())
	l.nothingLost(end)
	if start > end {
		// The log ends below its start. Restart it there, so that no offset is reused.
		l.recovery.Restarted = true
		for s := range set.Ascending() {
			l.files.Findings.Removed = append(l.files.Findings.Removed, s.Name())
		}
		return l.restartLocked(start)
	}
	l.producers.Advance(end)
	l.producers.OnLogStart(start)
	l.publishBounds(Offsets{start, max(start, durable), end}, start)
	l.markRewritesDirty()
	l.publishStableLocked(l.HighWatermark())
	l.drawJitterLocked()
	if err := l.epochs.Settle(startOf(remote, start), end); err != nil {
		return err
	}
	return l.files.ChangeState(func(st *checkpoint.State) {
		st.Producers = (st.Producers && l.files.HasOwnState()) || l.producers.any
		l.epochs.Record(st, end)
		st.Expired, st.HighWatermark = min(st.Expired, end), min(st.HighWatermark, end)
		st.TimedAbove = cmp.Or(st.TimedAbove, end+1)
		if !l.recovery.Clean {
			st.InterruptErasure()
		}
		if len(l.writes.Rewrites()) == 0 {
			st.RecoveryPoint, st.DurableEnd = point, max(point, min(st.DurableEnd, end))
		}
		if l.files.Foreign() {
			st.KnownGaps = l.knownGaps(end)
		}
	})
}

// syncRecovered fsyncs the last segment, unless that is left to makeTailDurable. It also fsyncs the
// directory, because a killed process may not have synced it.
func (l *Log) syncRecovered(active *segment.Segment) error {
	st := l.files.State
	mayBeCutting := st.Truncations > 0 && st.RecoveryPoint <= st.TruncatedTo // a power cut could undo the last truncation
	later := l.writes.Tail().Segment != nil && !mayBeCutting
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

// onDiskOf returns the recovery point and the durable offset that hold after syncRecovered. All
// segments but the last are synced by then. If a full disk prevented a rewrite, the recovery point
// does not move.
func (l *Log) onDiskOf(active *segment.Segment) (point, durable int64) {
	base, end := active.Base(), active.NextOffset()
	known := min(l.files.State.RecoveryPoint, end)
	switch {
	case len(l.writes.Rewrites()) > 0:
		return l.files.State.RecoveryPoint, known
	case l.writes.Tail().Segment != nil:
		return max(known, base), max(known, base)
	}
	return max(known, recoveryPointIn(active, end)), end
}

// Close syncs the log and releases its directory. If it returns nil, every record is on
// disk and the next Open needs no recovery. A failed log returns ErrFailed.
//
// Close waits for running appends, reads and removals. Iterations and blocked calls end with
// ErrClosed. Calling Close again returns the result of the first call.
func (l *Log) Close() error {
	if l.owner != nil {
		return l.owner.closeLog(l)
	}
	return l.close()
}

func (l *Log) close() error {
	l.life.close.Do(func() {
		err := l.append.later.Close(l.errClosed())
		if l.source != nil && l.source.Shipper != nil {
			l.life.closeErr = errors.Join(err, l.source.closeStandalone())
		} else {
			l.life.closeErr = errors.Join(err, l.closeOnce(l.files.Unlock))
		}
	})
	return l.life.closeErr
}

// closeOnce closes the log, and then calls the function `unlock`.
func (l *Log) closeOnce(unlock func() error) error {
	l.append.Lock()
	l.life.Lock()
	l.life.stage.Store(stageClosing)
	l.life.Unlock()
	l.publish(func(*view) {}) // makes cursors drop what they have read ahead
	l.append.Unlock()
	close(l.life.stop)
	l.arrivals.announce()
	l.rewriter.Close(l.errClosed())
	l.life.background.Wait() // nothing new starts now
	if l.owner == nil {
		l.tiers.cache.Close()
	}
	l.keyIndex().Close() // Erase may have used it without Options.KeyIndex

	l.maintain.Lock()
	defer l.maintain.Unlock()
	left := l.finishRemoval()
	l.tasks.turn.Lock()
	defer l.tasks.turn.Unlock()
	l.sync.Lock()
	defer l.sync.Unlock()
	l.append.Lock()
	defer l.append.Unlock()
	if err := errors.Join(left, l.closeLocked(), unlock()); err != nil {
		return fmt.Errorf("close log %s: %w", l.files.Path, err)
	}
	return nil
}

func (l *Log) closeLocked() error {
	l.life.stage.Store(stageEnded)
	l.sync.journal.Close()
	defer l.files.End.Stop()
	if l.opts.ReadOnly || l.writes.Failure() != nil { // the next open recovers a failed log
		return errors.Join(l.failureLocked(), l.retireAll())
	}
	active := l.set().Active
	err := l.syncLocked()
	if moved := l.files.CheckPath(); moved != nil { // the remaining steps use paths
		return errors.Join(err, moved, l.retireAll())
	}
	if err == nil {
		err = l.sync.journal.Reset()
	}
	unsealed := errors.Join(l.sealAllLocked(active), l.retireAll())
	if l.owner == nil || !vfs.IsNoSpace(unsealed) { // in a Dir, the other logs may be about to release space
		err = errors.Join(err, unsealed)
	}
	if err := errors.Join(err, l.keepProducersLocked(), l.epochs.Save()); err != nil {
		return err
	}
	if unsealed != nil || l.epochs.Unsaved() {
		// The disk is full; omit the clean-close state, so that the next open completes the indexes, and begins the
		// unsaved epoch again.
		return nil
	}
	return l.markCleanLocked(active)
}

func (l *Log) sealAllLocked(active *segment.Segment) error {
	if l.recovery.Clean && l.files.Unwritten() {
		return nil // nothing was written since the last close, which has synced the indexes
	}
	if l.producers.transactional {
		active.Hooks().KeepAborted()
	}
	err := active.Seal()
	for _, s := range append(l.writes.Sealed(), active) {
		err = errors.Join(err, trimmed(s))
	}
	if err == nil { // record a point, to shorten recovery after a crash soon after the next open
		err = l.takePointLocked()()
	}
	return err
}

// keepProducersLocked writes the final producer snapshot. If the disk is full, the snapshot is
// skipped, and the next open reads more of the log. A broker would not do that: it assumes that a
// cleanly closed log without any snapshot has no producers.
func (l *Log) keepProducersLocked() error {
	if !l.producers.any {
		return nil
	}
	_, err := l.producers.Take(l.writes.End(), true)
	_, found := l.producers.LatestSnapshot()
	l.producers.closedWithoutSnapshot = !found
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// restoreWatermark sets the stored high watermark, and keeps storing it.
func (l *Log) restoreWatermark() {
	if !l.storesWatermark() {
		return
	}
	if stored := l.files.StateNow().HighWatermark; stored > l.watermark.Load() {
		if _, err := l.SetHighWatermark(stored); err != nil {
			l.logger().Warn("cannot restore the high watermark, so it is at the log start", "cause", err)
		}
	}
	l.start(func() { l.every(defaultHighWatermarkCheckpoint, l.checkpointWatermark) })
}

// markCleanLocked writes the clean-close state, so that the next open need not read the log.
func (l *Log) markCleanLocked(active *segment.Segment) error {
	end := l.writes.End()
	_ = l.files.ListSealed(l.set().From, active.Base()) // the next open lists them too
	l.files.NoteAbortedSums(active)
	clean := l.files.CleanClose(active.Base(), end, active.End())
	err := l.files.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = end, end
		st.Producers = st.Producers || l.producers.any
		st.Clean = clean
		l.recordWatermark(st)
	})
	if err != nil {
		return err
	}
	if err := l.files.SyncState(); err != nil {
		return err
	}
	l.files.DiscardDurableEnd()
	if l.owner == nil {
		_ = l.files.RaiseRecoveryLine(end) // the log is complete without it
	}
	return nil
}

// closedWell reports whether the log is closed, has its clean-close state, and has the producer
// snapshot that a broker would need.
func (l *Log) closedWell() bool {
	state := l.files.StateNow()
	return l.closed() && state.Clean != nil && !l.producers.closedWithoutSnapshot
}

// succeed gives a reopened log the state of the partition's earlier log, and the callers that wait on that log.
func (l *Log) succeed(earlier *Log) {
	l.holds = earlier.holds
	l.inherited.Store(min(l.inherited.Load(), earlier.inheritedBelow()))
	l.shipping.overtaken.Store(earlier.shipping.overtaken.Load())
	l.append.Lock()
	l.append.lastStamp = earlier.append.lastStamp
	l.producers.transactional = l.producers.transactional || earlier.settledNow().transactional // a clean open reads no batch
	l.append.Unlock()
	if l.writes.End() < earlier.writes.End() { // other records may get the offsets that callers wait for
		earlier.life.resumes.Store(false)
		l.owner.tracker().Note(l.writes.End())
	}
	earlier.settled.Lock()
	l.settled.Lock()
	l.shipping.ordered = min(earlier.shipping.ordered, l.writes.End())
	l.shipping.lacking = earlier.shipping.lacking
	l.settled.Unlock()
	earlier.life.next.Store(l)
	earlier.settled.Unlock()
	earlier.arrivals.announce()
}

// notePolicy puts the compaction settings of a single log into the state that the open will write. A log
// directory records those of its topics itself. A single log that was moved into one keeps its settings until its
// topic is compacted too.
func (o *opening) notePolicy() {
	st := &o.files.State
	single := o.owner == nil && o.files.Root() == ""
	st.SegmentFiles = single && o.opts.CompactOnly && o.opts.Remote.Store == nil && (st.SegmentFiles || o.files.WasPlain())
	if o.opts.CompactOnly || o.opts.keepsPolicy {
		return
	}
	compacts := o.settings().CleanupPolicy.Compacts()
	if st.Compaction.Policy != 0 && !compacts {
		condition.AdviseOfPolicy(o.logger(), o.files.Path, "a compacted log is opened without compaction",
			"advice", "set its cleanup policy: retention can delete the last value of a key")
	}
	if single || (compacts && o.owner != nil) {
		st.Compaction = checkpoint.Compaction{}
	}
	if !single || !compacts {
		return
	}
	st.Compaction = checkpoint.Compaction{
		Policy: checkpoint.PolicyCompact, MinLag: max(0, o.opts.MinCompactionLag.Milliseconds()), DeleteRetention: max(0, o.opts.DeleteRetention.Milliseconds()),
	}
	if o.opts.CleanupPolicy.Deletes() {
		st.Compaction.Policy = checkpoint.PolicyCompactDelete
	}
}

// refuseLostTail returns an error if the planned recovery gives up records, whose keys would then have their
// earlier values.
func (o *opening) refuseLostTail() error {
	p := o.toRecover
	if p == nil || len(p.Segments) == 0 {
		return nil
	}
	segments := o.files.Open(o.found)
	s, tail := segments[p.First+len(p.Segments)-1], p.Segments[len(p.Segments)-1]
	loses, err := o.recoverer().LosesRecords(p, segments)
	if err == nil && !loses && o.files.WasPlain() { // no state says how much was synced
		_, loses, err = s.Hooks().LostEnd(math.MaxInt64)
		loses = loses || tail.Cut > 0 && !s.Hooks().LeftOpen()
	}
	if err != nil || !loses {
		return err
	}
	var missing error = &CorruptionError{
		File: s.Name(), BaseOffset: s.Base(), Position: tail.Bytes, FirstOffset: p.End(), LastOffset: -1, Err: errors.New("later records are missing"),
	}
	return fmt.Errorf("%w; keys may have lost their last values: accept that with %s", cmp.Or(tail.Reason, missing), scrub.RepairCommand(o.files.Path))
}
