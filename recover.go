package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/durability"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/recovery"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// This file has recovery at an open, and the refresh of a read-only log that another process changes.

func (l *Log) recoverer() *recovery.Log {
	return &recovery.Log{
		Files: l.files, RefuseCut: l.opts.RefuseCut, Publish: l.publishSegments, NoteEpoch: l.noteEpoch, Epochs: &l.epochs.Found,
		Scanned: &l.recovery.Scanned, Damaged: &l.recovery.Damaged,
		NoteCut: func(s *segment.Segment, r segment.Recovery) {
			l.recovery.Cut = append(l.recovery.Cut, Cut{File: s.Name(), Position: r.Bytes, Bytes: r.Cut, Zeros: r.Zeros, Reason: r.Reason})
		},
		Overlap:    func(base, last, next int64) error { return &OverlapError{Segment: base, LastOffset: last, Next: next} },
		MissingEnd: func(file string, end, want int64) error { return &MissingEndError{File: file, End: end, Want: want} },
	}
}

// recover executes a recovery plan, and returns the sealed segments whose transaction index must be
// rebuilt.
func (l *Log) recover(p *recovery.Plan) (unlisted []*segment.Segment, err error) {
	unlisted, err = l.recoverer().Prepare(p, l.set().Slice())
	if err == nil {
		err = l.rewindIfCut(p)
	}
	if err == nil && p.Point != nil {
		l.noteProducers(p.Point.Flags)
		err = l.producers.Restore(p.Point.Producers, p.Point.Offset())
	}
	segments, last := l.set().Slice(), p.First+len(p.Segments)-1
	for i := p.First; err == nil && i <= last; i++ {
		var r segment.Recovery
		if r, err = l.recoverSegment(p, segments, i); err == nil && i < last {
			err = recovery.Seal(segments[i], r.NoRoom, l.producers.transactional)
		}
	}
	if err == nil && last+1 < len(segments) {
		err = l.recoverer().EndAt(segments, last)
	}
	if err != nil || p.First == 0 && p.Point == nil {
		return unlisted, err
	}
	return unlisted, l.collectEpochs(l.set().Slice())
}

// rewindIfCut records a rewind if the log will lack records that may have been acknowledged.
func (l *Log) rewindIfCut(p *recovery.Plan) error {
	loses, err := l.recoverer().LosesRecords(p, l.set().Slice())
	if err != nil || !loses && !l.files.Findings.JournalMissing {
		return err
	}
	l.recovery.Rewound = true
	end := max(p.End(), l.files.State.LogStartOffset)
	return l.unlessFullAndUnused(backup.RewindInLog(l.opts.FS, l.files.Path, l.files.Path, end))
}

// unlessFullAndUnused drops the error of a rewind that a full disk has no room for, if no coordinator needs it.
func (l *Log) unlessFullAndUnused(err error) error {
	if vfs.IsNoSpace(err) {
		if used, failed := l.hasCoordinators(); !used {
			return failed
		}
	}
	return err
}

func (l *Log) recoverSegment(p *recovery.Plan, segments []*segment.Segment, i int) (r segment.Recovery, err error) {
	plan := p.Segments[i-p.First]
	if plan.Options.From == nil {
		err = l.reloadForRecovery(segments, i, p.First)
	}
	if err == nil {
		r, err = l.recoverer().Apply(plan, segments, i)
	}
	if err != nil {
		return r, err
	}
	found, err := plan.Producers(l.producers.Manager, l.replay(segments[i:i+1]))
	if l.noteProducers(found); err != nil || !plan.Options.Resize {
		return r, err
	}
	unsure := durability.Range{Segment: segments[i], From: r.Unsure, End: r.Bytes}
	return r, l.writeRecovered(unsure, r.NotResized, i+1 == len(segments))
}

func (l *Log) noteProducers(found resume.Flags) {
	p := &l.producers
	p.any, p.transactional = p.any || found.Any, p.transactional || found.Transactional
}

// writeRecovered rewrites the bytes of a recovered segment that may be only in the page cache. For
// the last segment of a standalone log it leaves the rewrite to makeTailDurable, because the range
// may be large and Open need not wait for it. In a Dir the rewrite happens here, because a Dir
// already opens its logs in the background, a few at a time. On a full disk the range is queued for
// writeAgainLocked.
func (l *Log) writeRecovered(u durability.Range, full, last bool) error {
	if last && !full && l.owner == nil && u.From < u.End {
		l.writes.DeferTail(u)
		return nil
	}
	if !full {
		err := u.Segment.Rewrite(u.From, u.End)
		if !vfs.IsNoSpace(err) {
			return err
		}
	}
	l.writes.QueueRewrite(u)
	return nil
}

// closedCleanly reports whether the clean-close state still matches the active segment. That state can
// be outdated if a broker has written to the log since the close.
func (l *Log) closedCleanly(active *segment.Segment, clean *checkpoint.CleanClose) bool {
	if clean == nil || clean.Segment != active.Base() {
		return false
	}
	size, err := active.Size()
	return err == nil && size == clean.Size
}

// nothingLost clears StateLost for an empty log. An empty log has no start offset to lose, and a
// crash during the first Open normally leaves an empty log without a state file.
func (l *Log) nothingLost(end int64) {
	if end == l.set().First().Base() {
		l.files.Findings.StateLost = false
	}
}

// addFileFindings copies the findings of l.files into the Recovery report.
func (l *Log) addFileFindings() {
	r, f := &l.recovery, &l.files.Findings
	r.StateLost, r.JournalMissing, r.Missing, r.Split = f.StateLost, f.JournalMissing, f.Missing, f.Split
	r.Removed, r.Swapped, r.SetAside = f.Removed, f.Swapped, f.SetAside
	for _, replaced := range l.files.ReplacedOffsets() { // only a read-only log opens with them
		r.Damaged = append(r.Damaged, &CorruptionError{
			File: layout.LogName(replaced.First), BaseOffset: replaced.First,
			FirstOffset: replaced.First, LastOffset: replaced.Next - 1, Err: logfiles.ErrReplaced,
		})
	}
}

// knownGaps returns the value for State.KnownGaps in a log that another program wrote. Gaps below
// this offset are assumed to be intentional, for example from a broker's compaction. The result is
// the first offset known to be lost, or the log end if nothing is lost.
func (l *Log) knownGaps(end int64) int64 {
	if missing := l.files.Findings.Missing; len(missing) > 0 {
		return min(missing[0].First, end)
	}
	return end
}

// readRemote reads the list of remote segments, and refuses a log that needs a store and has none. It
// must run after the segments were listed: a writer in another process adds a segment to the list before
// it removes the segment's files.
func (l *Log) readRemote(found logfiles.Segments) (*tier.List, error) {
	list, err := tier.ReadList(l.opts.FS, l.files.Path)
	if list != nil && l.files.Manifest().Deleted < list.End() { // the file may be older
		list = list.From(l.files.Manifest().Deleted)
	}
	if l.tiers.cache == nil && l.opts.Remote.Store == nil && l.lacksLocally(list, found) {
		return nil, &NeedsStoreError{Path: l.files.Path, Store: list.Store}
	}
	l.tiers.opening = list
	return list, err
}

// lacksLocally reports whether the list has records below the local segments that were found.
func (l *Log) lacksLocally(list *tier.List, found logfiles.Segments) bool {
	return list != nil && (len(found.Bases) == 0 || list.Start < max(found.Bases[0], l.files.State.LogStartOffset))
}

// startOf returns the log start of a log that has the list, and whose local segments start at `local`.
func startOf(list *tier.List, local int64) int64 {
	if list == nil {
		return local
	}
	return min(list.Start, local)
}

// adoptRemote adds the remote segments to a log whose local segments are open.
func (l *Log) adoptRemote(stored *tier.List) error {
	l.tiers.opening = nil
	if st := l.files.State; stored == nil && st.Offloaded && st.LogStartOffset > 0 && !(l.opts.ReadOnly && l.files.LockedElsewhere()) {
		l.files.NoteMissing(OffsetRange{Next: st.LogStartOffset})
	}
	if stored == nil && l.opts.ReadOnly {
		return nil
	} else if stored == nil {
		return l.recordOffloaded(false)
	}
	// Only sealed segments can have a remote copy. The list may have more if a repair has shortened the log,
	// or if the writer has rolled since this reader listed the segments.
	v := l.view.Load()
	list := stored.Below(max(v.set.Active.Base(), v.start))
	if l.files.Foreign() && !l.opts.ReadOnly { // a broker may have rewritten the local segments
		list = list.Below(v.start)
	}
	if hole := tier.Hole(list, l.files.State.LogStartOffset, l.files.State.KnownGaps); hole.First < hole.Next {
		l.files.NoteMissing(hole)
	}
	l.publish(func(v *view) {
		v.remote = list
		if list != nil && list.Start < v.start {
			v.local = v.start
		}
		if list != nil {
			v.start = list.Start
		}
	})
	if l.opts.ReadOnly {
		return nil
	}
	l.warnOfSnapshot(l.restoreFirstSnapshot())
	err := l.settleRemoteFiles(list != stored)
	if vfs.IsNoSpace(err) { // a log must open on a full disk
		return nil
	}
	return err
}

// restoreFirstSnapshot replaces a lost or damaged producer snapshot at the first local segment. Reindex,
// and with it a restore, has no other source for the transactions that began in offloaded segments.
func (l *Log) restoreFirstSnapshot() error {
	v := l.view.Load()
	if !v.offloads() || !l.producers.any {
		return nil
	}
	base := v.set.First().Base()
	_, err := producerstate.ReadFile(l.opts.FS, filepath.Join(l.files.Path, layout.SnapshotName(base)))
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, producerstate.ErrCorrupt) {
		return err
	}
	if err := l.producers.DeleteSnapshots(base); err != nil {
		return err
	}
	if err := l.secureProducers(base); err != nil {
		return err
	}
	return l.writeSnapshots(base)
}

// settleRemoteFiles completes the changes of the list and the marker that a crash has interrupted.
func (l *Log) settleRemoteFiles(changed bool) (err error) {
	v := l.view.Load()
	l.tiers.marked, err = tier.HasOffloadedFile(l.opts.FS, l.files.Path)
	if err != nil {
		return err
	}
	if changed || l.tiers.marked != v.offloads() {
		err = l.writeRemote(v.remote)
	}
	if err == nil {
		err = l.recordOffloaded(v.offloads())
	}
	if err == nil {
		err = l.saveStart(v.start)
	}
	return err
}

// Refresh updates a read-only log with what another process has appended, removed or truncated.
// Iterations with IterOptions.Follow then continue into the new records. Refresh does not miss a
// segment even if the writer is replacing that segment at the same time.
//
// Refresh detects a truncation by a lower log end or a new leader epoch. It does not detect a
// truncation if, within the same epoch, the writer has since appended up to the old log end or
// beyond. An iteration then continues in the new records without an error.
func (l *Log) Refresh() error {
	if !l.opts.ReadOnly {
		return fmt.Errorf("refresh: %w", &OptionError{Field: "ReadOnly", Value: "false", Want: "true"})
	}
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if l.closed() {
		return fmt.Errorf("refresh: %w", ErrClosed)
	}
	if err := l.refresh(); err != nil {
		return fmt.Errorf("refresh %s: %w", l.files.Path, err)
	}
	return nil
}

func (l *Log) refresh() error {
	before := l.writes.End()
	old := l.set()
	fresh, err := l.reopen()
	if err != nil {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	if l.producers.Manager != nil && fresh.producers.Manager == nil {
		// Another goroutine has just loaded l's producers.
		if err := fresh.knowProducersLocked(); err != nil {
			return errors.Join(err, fresh.retireAll())
		}
	}
	cut := l.cutBefore(fresh)
	set, unused := keepUnchanged(old, fresh.set())
	l.producers.Manager, l.epochs = fresh.producers.Manager, fresh.epochs
	l.recovery, l.writerClosed = fresh.recovery, fresh.writerClosed
	l.files.Adopt(fresh.files)
	l.writes.Truncate(min(before, fresh.writes.End()), nil)
	l.publish(func(v *view) {
		now := fresh.view.Load()
		v.set, v.start, v.remote, v.local, v.point = set, now.start, now.remote, now.local, now.point
		if cut < before {
			v.truncate(cut)
		}
	})
	l.unstable.Store(fresh.unstable.Load()) // store this before the log end, as an append does
	l.watermark.Store(fresh.watermark.Load())
	l.writes.Reset(fresh.writes.Synced(), fresh.writes.End())
	l.arrivals.announce()
	var errs []error
	for _, s := range unused {
		errs = append(errs, s.Retire())
	}
	return errors.Join(errs...)
}

// keepUnchanged returns the set `fresh`, but reuses the *Segment from the set `old` for each
// unchanged segment. So a call that restarts after a refresh need not reopen every file. The result
// `unused` lists the segments of both sets that are not in the returned set.
func keepUnchanged(old, fresh *segmentset.Set) (_ *segmentset.Set, unused []*segment.Segment) {
	all := fresh.Slice()
	for s := range old.Ascending() {
		i, found := slices.BinarySearchFunc(all, s.Base(), func(s *segment.Segment, base int64) int { return cmp.Compare(s.Base(), base) })
		if found && all[i].Equals(s) {
			all[i], s = s, all[i]
		}
		unused = append(unused, s)
	}
	return segmentset.New(all), unused
}

// cutBefore returns the offset to which the writer has truncated the log since the last refresh. If
// there was no truncation, the result is >= the old log end. The caller holds the append lock.
func (l *Log) cutBefore(fresh *Log) int64 {
	end := fresh.writes.End()
	if latest, ok := l.epochs.Latest(); ok {
		if next, ok := fresh.epochs.Next(latest.Epoch); ok {
			// The new epoch starts where the log ended after any truncation.
			return min(end, next.StartOffset)
		}
	}
	return end
}

// reopen opens a new instance of a read-only log, from the current files.
func (l *Log) reopen() (*Log, error) {
	l.append.Lock()
	producers := l.producers.Manager != nil
	l.append.Unlock()
	return l.openAgain(producers)
}

// openAgain opens a read-only log on the same directory, and loads its producers if producers is
// set. It retries if a writer in another process removes or truncates files meanwhile.
func (l *Log) openAgain(producers bool) (fresh *Log, err error) {
	l.files.Retry(func() bool {
		fresh = newLog(l.files.Path, l.opts)
		fresh.opened, fresh.places = l.opened, l.places
		fresh.tiers.store, fresh.tiers.cache = l.tiers.store, l.tiers.cache
		fresh.owner, fresh.files.Host, fresh.live = l.owner, l.owner, l.live
		fresh.files.Ships, fresh.files.Thorough = l.files.Ships, l.files.Thorough
		if err = fresh.openReadOnly(l.set()); err == nil && producers {
			err = fresh.knowProducersLocked()
		}
		if err != nil {
			err = errors.Join(err, fresh.retireAll())
		}
		return errors.Is(err, errStale) || fileWentAway(err)
	})
	if err != nil {
		return nil, err
	}
	fresh.addFileFindings()
	return fresh, nil
}

// retireAll closes all segments of a log that is being discarded.
func (l *Log) retireAll() error {
	var errs []error
	if set := l.set(); set != nil {
		for s := range set.Ascending() {
			errs = append(errs, s.Retire())
		}
	}
	return errors.Join(errs...)
}

// openReadOnly opens the log's files without changing them. The argument `earlier` has the segments
// of the last refresh, or is nil.
func (l *Log) openReadOnly(earlier *segmentset.Set) error {
	found, err := l.files.Survey(earlier.Bases()...)
	if err != nil {
		return err
	}
	if l.files.InDoubt() {
		l.files.Changed()
	}
	l.publish(func(v *view) { v.point = l.files.Manifest().Now() })
	remote, err := l.readRemote(found)
	if err != nil {
		return err
	}
	if len(found.Bases) == 0 {
		if err := l.openEmpty(remote); err != nil {
			return err
		}
		return l.adoptRemote(remote)
	}
	segments := l.files.Open(found)
	for i := 0; earlier != nil && i < len(segments); i++ {
		if s := earlier.Floor(segments[i].Base()); s != nil && s.Base() == segments[i].Base() {
			segments[i].Follows(s)
		}
	}
	l.publishSegments(segments)
	if err := l.findEnd(remote); err != nil {
		return err
	}
	if err := l.adoptRemote(remote); err != nil {
		return err
	}
	outdated, err := l.files.Outdated(l.set().Active)
	if err == nil && outdated {
		return errStale
	}
	return err
}

// openEmpty opens a read-only log that has no segments. That happens during a full truncation, which
// removes the old segments before it creates the new segment; the state file then has the new log
// start. Without a state file, openEmpty returns ErrNotALog.
func (l *Log) openEmpty(remote *tier.List) error {
	if err := l.files.ReadState(); err != nil {
		return err
	}
	if !l.files.HasOwnState() {
		entries, _ := l.opts.FS.ReadDir(l.files.Path) // they only improve the message
		return logfiles.NotALog(entries)
	}
	base, err := l.files.NextBase()
	if err != nil {
		return err
	}
	base = max(base, remote.End())
	s := segment.OpenAbsent(l.files.Path, base, l.segmentOptions())
	l.publishSegments([]*segment.Segment{s})
	if err := l.readEpochs(); err != nil {
		return err
	}
	l.writerClosed = l.files.BrokerClosed()
	// The records between the log start and base are lost.
	l.recovery.Restarted = base > l.files.State.LogStartOffset
	l.publishBounds(Offsets{base, base, base}, base)
	return l.epochs.Settle(startOf(remote, base), base)
}

// findEnd finds the end of a read-only log.
func (l *Log) findEnd(remote *tier.List) error {
	set := l.set()
	l.writerClosed = l.closedCleanly(set.Active, l.files.State.Clean) || l.files.BrokerClosed()
	if !l.writerClosed {
		l.distrustAborted(set)
	}
	r, err := set.Active.BoundTail(l.onDisk(set.Active))
	if err != nil {
		return err
	}
	if l.writerClosed && !l.stillClosed(r.Bytes+r.Cut) {
		return errStale
	}
	preallocated := r.Zeros && r.Damage == nil // a writer preallocates zeros for its next appends
	l.recovery.Clean = l.writerClosed && r.Damage == nil && (r.Cut == 0 || preallocated)
	l.recovery.Cut, l.recovery.Damaged = nil, nil
	if r.Damage != nil {
		l.recovery.Damaged = []error{r.Damage}
	}
	if r.Cut > 0 && !preallocated {
		l.recovery.Cut = []Cut{{File: set.Active.Name(), Position: r.Bytes, Bytes: r.Cut, Reason: r.Reason}}
	}
	start := max(l.files.State.LogStartOffset, set.First().Base())
	end := max(set.Active.NextOffset(), start)
	l.publishBounds(Offsets{start, end, end}, end)
	l.nothingLost(end)
	if want := l.files.State.DurableEnd; max(end, r.Reach) < want && !l.files.LockedElsewhere() && !l.files.Changed() {
		l.files.NoteMissing(OffsetRange{First: end, Next: want})
	}
	// Read the epochs last. An epoch is on disk before its records, so the file covers every record
	// found.
	if err := l.readEpochs(); err != nil {
		return err
	}
	return l.epochs.Settle(startOf(remote, start), end)
}

// stillClosed reports whether the log was still closed when its last segment was found to have the
// given size. The check is needed because a writer may have opened the log after the state file was
// read.
func (l *Log) stillClosed(size int64) bool {
	clean := l.files.State.Clean
	return clean != nil && clean.Size == size || l.files.BrokerClosed()
}

// onDisk returns an offset below which all records are known to have been synced.
func (l *Log) onDisk(active *segment.Segment) int64 {
	switch {
	case l.closedCleanly(active, l.files.State.Clean):
		return l.files.State.Clean.EndOffset
	case l.files.State.RecoveryPoint < logfiles.UnknownOffset:
		return l.files.State.RecoveryPoint
	}
	return 0
}

// distrustAborted makes a reader ignore the transaction indexes that recovery would rebuild.
func (l *Log) distrustAborted(set *segmentset.Set) {
	for s := range set.From(l.untrusted(set, l.writes.End())) {
		s.DistrustAborted()
	}
}

// A reader holds no lock, so the log can change during a read. Files may then disappear, and the
// remaining files can look damaged or seem to have a gap. After any error a reader calls retry, which
// detects this case.

// errStale means that the reader has detected a concurrent change itself.
var errStale = errors.New("the log changed during the read")

// maxRetries is how many times in a row a reader retries the same error while the log keeps
// changing.
const maxRetries = 10

// attempt records the segment set and the generation that a read used.
type attempt struct {
	set        *segmentset.Set
	generation int64
	retries    int
	cause      string // the text of the error that is being retried
	distrusted bool   // see judgeRemote
}

func (l *Log) newAttempt() attempt {
	v := l.view.Load()
	return attempt{set: v.set, generation: v.generation}
}

// retrying calls read until it succeeds, or fails with an error that no concurrent change explains.
func (l *Log) retrying(read func() error) error {
	for a := l.newAttempt(); ; {
		err := read()
		if err == nil {
			return nil
		}
		if err := l.retry(&a, err); err != nil {
			return err
		}
	}
}

// retry returns nil if the read should be tried again. Otherwise it returns the error to report. The
// caller holds no lock and no segment.
func (l *Log) retry(a *attempt, err error) error {
	var lost *replay.UnlistedError
	if errors.As(err, &lost) {
		err = l.listAborted(lost.Segment)
	}
	if l.tiers.cache != nil {
		err = l.judgeRemote(a, err)
	}
	switch damaged := errors.Is(err, ErrCorrupt); {
	case errors.Is(err, errStale):
		err = nil
	case errors.Is(err, segment.ErrRetired):
		err = l.awaitOtherSet(a.set)
	case (damaged || errors.Is(err, ErrNoRecord)) && l.generation() != a.generation:
		err = nil
	case l.opts.ReadOnly && (damaged || fileWentAway(err)):
		err = l.refreshAfter(a, err)
	}
	v := l.view.Load()
	a.set, a.generation = v.set, v.generation
	return err
}

// judgeRemote returns the error to report for a read of a log that has a store. It returns errStale if
// another attempt may find the damage gone.
func (l *Log) judgeRemote(a *attempt, err error) error {
	err = tier.Reported(err)
	var damage *CorruptionError
	if !errors.As(err, &damage) || a.distrusted {
		return err
	}
	// Retention may have dropped the segment, and the clean-up its objects, since the read began.
	if l.tiers.cache.Distrust(damage) || errors.Is(err, remote.ErrNotFound) && damage.BaseOffset < l.logStart() {
		a.distrusted = true
		return errStale
	}
	return err
}

// fileWentAway reports whether err suggests that another process has removed or truncated a file.
func fileWentAway(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF)
}

// awaitOtherSet waits until set, which contains a retired segment, has been replaced. Taking the
// append lock is enough: code that retires a segment has either already published a new set, or holds
// the append lock until it has published the new set.
func (l *Log) awaitOtherSet(set *segmentset.Set) error {
	if l.set() == set {
		l.append.Lock()
		defer l.append.Unlock()
		if l.set() == set {
			return cmp.Or(l.failureLocked(), l.errClosed())
		}
	}
	if l.closed() {
		return l.errClosed()
	}
	return nil
}

// refreshAfter refreshes a read-only log after a failed read, if the log's files have changed. If the
// files are unchanged, it returns the original error, cause.
func (l *Log) refreshAfter(a *attempt, cause error) error {
	if text := cause.Error(); text != a.cause {
		a.cause, a.retries = text, 0
	}
	var damage *CorruptionError
	concerns, limit := int64(math.MaxInt64), maxRetries
	if errors.As(cause, &damage) {
		concerns = damage.BaseOffset
	}
	var err error
	gone := errors.Is(cause, fs.ErrNotExist)
	if gone {
		limit *= maxRetries // a writer may replace the same segment repeatedly
	}
	a.retries++
	switch {
	case a.retries > limit:
		return cause
	case !gone:
		_, err = l.refreshIfChanged(concerns)
	case l.set() == a.set:
		err = l.Refresh()
	}
	if err != nil {
		return errors.Join(cause, err)
	}
	if l.set() == a.set {
		return cause
	}
	return nil
}

func (l *Log) currentFileSet() (now fileSet, err error) {
	if l.opts.ReadOnly {
		now.files, err = l.files.Stamps(l.set())
	}
	now.swaps, now.generation, now.start = l.view.Load().swaps, l.generation(), l.logStart()
	return now, err
}

// same reports whether s differs from the earlier file set `before` only by appends.
func (s *fileSet) same(before *fileSet) bool {
	return s.swaps == before.swaps && s.generation == before.generation && s.start == before.start && s.files.Extends(before.files)
}

// refreshIfChanged refreshes a read-only log if its files have changed since the last check. The
// argument `concerns` is the base offset of a segment. Appends count as a change only if they can
// affect that segment.
func (l *Log) refreshIfChanged(concerns int64) (fileSet, error) {
	now, err := l.currentFileSet()
	if !l.opts.ReadOnly || err != nil {
		return now, err
	}
	if before := l.lastFileSet.Load(); before != nil && now.same(before) && !now.files.GrewAt(concerns, before.files) {
		return now, nil
	}
	if err := l.Refresh(); err != nil {
		return now, err
	}
	now.generation, now.start = l.generation(), l.logStart()
	l.lastFileSet.Store(&now)
	return now, nil
}
