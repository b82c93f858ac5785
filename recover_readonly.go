package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/recovery"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// This file has opening and refreshing a read-only log, which another process may write. Package revisions finds the
// records that the writer has replaced.

// Refresh updates a read-only log with what another process has appended, removed or truncated.
// Iterations with IterOptions.Follow then continue into the new records. Refresh does not miss a
// segment even if the writer is replacing that segment at the same time.
//
// An iteration that has read truncated records ends with ErrTruncated, even if the writer has since
// appended beyond the old log end. So does one whose log was deleted and created again.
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
	fresh, recorded, err := l.reopenWithCut()
	if err != nil {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	cut := min(recorded, l.cutBefore(fresh))
	if cut < before {
		fresh.producers.Manager = nil // it may continue from l's producers
	}
	if l.producers.Manager != nil && fresh.producers.Manager == nil {
		// The log was truncated, or another goroutine has just loaded l's producers.
		if err := fresh.knowProducersLocked(); err != nil {
			return errors.Join(err, fresh.retireAll())
		}
	}
	tellConsumers := func() {
		if cut < before && l.owner != nil {
			l.owner.tracker().Note(cut)
		}
	}
	tellConsumers() // before one can read the new records
	set, unused := keepUnchanged(old, fresh.set())
	l.producers.Manager = fresh.producers.Manager
	l.epochs.Adopt(fresh.epochs)
	l.recovery, l.writerClosed = fresh.recovery, fresh.writerClosed
	l.samples = fresh.samples
	l.storedID = fresh.storedID
	l.files.Adopt(fresh.files)
	l.writes.Truncate(min(before, fresh.writes.End()), nil)
	l.publish(func(v *view) {
		now := fresh.view.Load()
		v.Set, v.Start, v.Remote, v.Local, v.Point = set, now.Start, now.Remote, now.Local, now.Point
		v.Undecided, v.PastEnd = now.Undecided, now.PastEnd
		if cut < before {
			v.Truncate(cut)
		}
	})
	tellConsumers()                         // one may have gone back, and read the old records again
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

// Losses returns an error for each loss or damage that the open, or the last refresh, has found. Unless `all` is true,
// it omits those that a read of their offsets returns.
func (l logHooks) Losses(all bool) (losses []error) {
	l.append.Lock()
	missing, damaged, set := l.recovery.Missing, l.recovery.Damaged, l.set()
	l.append.Unlock()
	for _, err := range damaged {
		if all || errors.Is(err, logfiles.ErrReplaced) || errors.Is(err, errSegmentLost) {
			losses = append(losses, err)
		}
	}
	for _, r := range missing {
		if r.First >= set.Active.Base() {
			losses = append(losses, &MissingEndError{File: set.Active.Name(), End: r.First, Want: r.Next})
		} else if all || r.First < set.First().Base() {
			losses = append(losses, errors.New(logfiles.DescribeMissing(l.opts.FS, l.files.Path, r)))
		}
	}
	return losses
}

// keepUnchanged returns the set `fresh`, but reuses the *Segment from the set `old` for each
// unchanged segment. So a call that restarts after a refresh need not reopen every file. The result
// `unused` lists the segments of both sets that are not in the returned set.
func keepUnchanged(old, fresh *segmentset.Set) (_ *segmentset.Set, unused []*segment.Segment) {
	all := fresh.Slice()
	for s := range old.Ascending() {
		i, found := slices.BinarySearchFunc(all, s.Base(), func(s *segment.Segment, base int64) int { return cmp.Compare(s.Base(), base) })
		if found && all[i].Hooks().Equals(s) {
			all[i], s = s, all[i]
		}
		unused = append(unused, s)
	}
	return segmentset.New(all), unused
}

// reopen opens a new instance of a read-only log, from the current files.
func (l *Log) reopen() (*Log, error) {
	l.append.Lock()
	producers := l.producers.Manager != nil
	l.append.Unlock()
	return l.openAgain(producers)
}

// maxOvertaken is how often a reader begins again because a truncation has overtaken it. Beside a writer that keeps
// truncating, it then takes the records that it has found, and the next refresh reports their removal.
const maxOvertaken = 4

// openAgain opens a read-only log on the same directory, and loads its producers if producers is
// set. It retries if a writer in another process removes or truncates files meanwhile.
func (l *Log) openAgain(producers bool) (fresh *Log, err error) {
	wasCut, overtaken := false, 0
	l.files.Retry(func() bool {
		opts := l.opts
		opts.FS = removal.WithoutView(opts.FS)
		_, pinned := opts.FS.(*logfiles.Pinned)
		splitting := func() bool { return !pinned && journal.HasTail(l.opts.FS, l.files.Path) }
		wasSplitting := splitting()
		if wasSplitting {
			opts.FS, err = journal.ViewTail(opts.FS, l.files.Path)
			if err != nil {
				return false
			}
		}
		fresh = newLog(l.files.Path, opts)
		fresh.opened, fresh.places = l.opened, l.places
		fresh.tiers.store, fresh.tiers.cache = l.tiers.store, l.tiers.cache
		fresh.owner, fresh.files.Host, fresh.live = l.owner, l.owner, l.live
		fresh.files.Ships, fresh.files.Thorough = l.files.Ships, l.files.Thorough
		if err = fresh.openReadOnly(l.set()); err == nil {
			fresh.addFileFindings()
		}
		torn := len(fresh.recovery.Cut)+len(fresh.recovery.Damaged) > 0
		if err == nil && torn && !wasSplitting && splitting() {
			err = errStale
		}
		if err == nil && len(fresh.recovery.Cut) > 0 && !pinned && !wasCut { // a whole split may have passed meanwhile
			wasCut = true
			err = errStale
		}
		if err == nil && !pinned && overtaken < maxOvertaken && fresh.files.EndHasMoved() {
			overtaken++
			err = errStale
		}
		if err == nil {
			fresh.samples = revisions.TakeSamples(revised{fresh})
		}
		if err == nil && producers {
			err = l.passProducers(fresh)
		}
		if err != nil {
			err = errors.Join(err, fresh.retireAll())
		}
		return errors.Is(err, errStale) || fileWentAway(err)
	})
	if err != nil {
		return nil, err
	}
	return fresh, nil
}

// passProducers loads the producers of fresh, from those of l and the batches that were appended since.
func (l *Log) passProducers(fresh *Log) error {
	if len(l.view.Load().Undecided) > 0 { // only a replay of the damage finds them again
		return fresh.knowProducersLocked()
	}
	l.append.Lock()
	data, at := l.producers.AppendImage(nil, nil), l.writes.End()
	l.append.Unlock()
	image, err := producerstate.ParseImage(data)
	if err != nil {
		return err
	}
	return fresh.loadProducersLocked(image, at)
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
	if err := l.files.ReadAsReader(); err != nil {
		return err
	}
	l.opts.FS = l.files.FS
	found, err := l.files.Resurvey(earlier.Bases()...)
	if err != nil {
		return err
	}
	if l.files.InDoubt() {
		l.files.Changed()
	}
	l.publish(func(v *view) { v.Point = l.files.Manifest().Now() })
	l.storedID = l.files.StoredID()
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
			segments[i].Hooks().Follows(s)
		}
	}
	if err := l.noteLostLast(found); err != nil {
		return err
	}
	l.publishSegments(l.files.ShowLosses(slices.Clip(segments), l.files.Findings.Missing, remote.End()))
	if err := l.findEnd(remote); err != nil {
		return err
	}
	if err := l.adoptRemote(remote); err != nil {
		return err
	}
	outdated, err := l.files.Outdated(segments[len(segments)-1])
	if err == nil && outdated {
		return errStale
	}
	return err
}

// noteLostLast adds the offsets of lost last segments to the findings, as far as the log has recorded them.
func (l *Log) noteLostLast(found logfiles.Segments) error {
	base := l.files.Findings.LostSegment
	if base == 0 || l.files.Thorough || l.files.WriterMayHaveCut() {
		return nil
	}
	end, err := l.files.EndOf(found, len(found.Bases)-1)
	if lost := (OffsetRange{First: end, Next: l.files.State.DurableEnd}); err == nil && lost.First < lost.Next {
		l.files.NoteMissing(lost)
	}
	return err
}

// openEmpty opens a read-only log that has no segments. A release before 0.11.0 left that during a full
// truncation; the state file then has the new log start. Without a state file, openEmpty returns ErrNotALog.
func (l *Log) openEmpty(remote *tier.List) error {
	if err := l.files.ReadState(); err != nil {
		return err
	}
	if !l.files.HasOwnState() {
		entries, _ := l.opts.FS.ReadDir(l.files.Path) // they only improve the message
		return logfiles.NoSegments(l.opts.FS, l.files.Path, entries)
	}
	base, err := l.files.NextBase()
	if err != nil {
		return err
	}
	base = max(base, remote.End())
	lost := OffsetRange{First: max(l.files.State.LogStartOffset, remote.End()), Next: base}
	if lost.First >= lost.Next && logfiles.IsEmptied(l.opts.FS, l.files.Path) { // after a crash, the end is unknown
		if remote.End() <= l.files.State.LogStartOffset {
			return logfiles.ErrEmptied
		}
		l.recovery.Damaged = []error{&CorruptionError{
			File: layout.LogName(base), BaseOffset: base, FirstOffset: base, LastOffset: -1, Err: errSegmentLost,
		}}
	}
	s := segment.OpenAbsent(l.files.Path, base, l.segmentOptions())
	if lost.First < lost.Next && !l.files.Rewinds().IsEmptying() && (!l.files.LockedElsewhere() || logfiles.IsEmptied(l.opts.FS, l.files.Path)) {
		l.files.NoteMissing(lost)
	}
	l.publishSegments(l.files.ShowLosses([]*segment.Segment{s}, l.files.Findings.Missing, remote.End()))
	if err := l.epochs.Read(); err != nil {
		return err
	}
	l.writerClosed = l.files.BrokerClosed()
	// The records between the log start and base are lost.
	l.recovery.Restarted = base > l.files.State.LogStartOffset
	start := l.set().First().Base()
	l.publishBounds(Offsets{start, base, base}, base)
	return l.epochs.Settle(startOf(remote, start), base)
}

// findEnd finds the end of a read-only log.
func (l *Log) findEnd(remote *tier.List) error {
	set := l.set()
	set.Active.Hooks().CheckGapsWith(l.files.Misplaced)
	l.writerClosed = l.closedCleanly(set.Active, l.files.State.Clean) || l.files.BrokerClosed()
	if !l.writerClosed {
		l.distrustAborted(set)
	}
	var r segment.Recovery
	want := l.files.State.DurableEnd
	if !set.Active.Hooks().IsAbsent() {
		var err error
		if r, err = set.Active.Hooks().BoundTail(l.onDisk(set.Active)); err != nil {
			return err
		}
		if want, err = (&recovery.Log{Files: l.files}).RequiredEnd(set.Active, r); err != nil {
			return err
		}
	}
	if l.writerClosed && !l.stillClosed(r.Bytes+r.Cut) {
		return errStale
	}
	preallocated := r.Zeros && r.Damage == nil // a writer preallocates zeros for its next appends
	l.recovery.Clean = l.writerClosed && r.Damage == nil && (r.Cut == 0 || preallocated)
	l.recovery.Cut, l.recovery.Damaged = nil, nil
	if r.Damage != nil {
		if l.files.Changed() { // a truncation may have lowered the durable end
			return errStale
		}
		l.recovery.Damaged = []error{r.Damage}
	}
	if base := l.files.Findings.LostSegment; base > 0 && base >= l.files.State.DurableEnd && !l.files.WriterMayHaveCut() {
		l.recovery.Damaged = append(l.recovery.Damaged, &CorruptionError{
			File: layout.LogName(base), BaseOffset: base, FirstOffset: base, LastOffset: -1, Err: errSegmentLost,
		})
	}
	if r.Cut > 0 && !preallocated {
		l.recovery.Cut = []Cut{{File: set.Active.Name(), Position: r.Bytes, Bytes: r.Cut, Reason: r.Reason}}
	}
	start := max(l.files.State.LogStartOffset, set.First().Base())
	end := max(set.Active.NextOffset(), start)
	if clean := l.files.State.Clean; l.closedCleanly(set.Active, clean) && end > max(clean.EndOffset, start) {
		if l.files.Changed() {
			return errStale
		}
		// No checksum covers a base offset, and the last batch has no successor that would contradict it.
		end = max(clean.EndOffset, start)
		l.recovery.Clean = false
		l.recovery.Damaged = append(l.recovery.Damaged, endsElsewhere(set.Active, clean))
		l.publish(func(v *view) { v.PastEnd = true })
	}
	l.nothingLost(end)
	if end < want && !l.files.WriterMayHaveCut() && !l.files.Changed() {
		lost := OffsetRange{First: end, Next: want}
		l.files.NoteMissing(lost)
		l.publishSegments(l.files.ShowLosses(set.Slice(), []OffsetRange{lost}, 0))
		end = max(end, l.set().Active.Base())
	}
	l.publishBounds(Offsets{start, end, end}, end)
	// Read the epochs last. An epoch is on disk before its records, so the file covers every record
	// found.
	if err := l.epochs.Read(); err != nil {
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
		return max(l.files.State.RecoveryPoint, l.files.State.DurableEnd)
	}
	return 0
}

// distrustAborted makes a reader ignore the transaction indexes that recovery would rebuild.
func (l *Log) distrustAborted(set *segmentset.Set) {
	for s := range set.From(l.untrusted(set, l.writes.End())) {
		s.Hooks().DistrustAborted()
	}
}

var errSegmentLost = errors.New("the segment is lost")

// fileWentAway reports whether err suggests that another process has removed or truncated a file. A read that
// begins behind the new end of the file gives io.EOF, and one that crosses it io.ErrUnexpectedEOF.
func fileWentAway(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// cutBefore returns the offset of a truncation since the last refresh that the log end or the leader epochs show. If
// they show none, the result is >= the old log end. The caller holds the maintain lock.
func (l *Log) cutBefore(fresh *Log) int64 {
	end := fresh.writes.End()
	if start, found := l.epochs.NextIn(fresh.epochs); found {
		// The new epoch starts where the log ended after any truncation.
		return min(end, start)
	}
	return end
}

// reopenWithCut calls reopen. It also returns the lowest offset of the truncations in the manifest that l does not
// reflect, or math.MaxInt64. The caller holds the maintain lock.
func (l *Log) reopenWithCut() (fresh *Log, cut int64, err error) {
	cut, err = l.samples.FindCut(revised{l}, func() (_ revisions.Reopened, err error) {
		if fresh != nil {
			if err := fresh.retireAll(); err != nil {
				return revisions.Reopened{}, err
			}
		}
		fresh, err = l.reopen()
		if err != nil {
			return revisions.Reopened{}, err
		}
		return revisions.Reopened{Log: revised{fresh}, Cut: l.cutBefore(fresh)}, nil
	})
	return fresh, cut, err
}

// revised implements revisions.Log.
type revised struct{ *Log }

func (l revised) Truncations() int64             { return l.view.Load().Point.Truncations }
func (l revised) LocalSegments() *segmentset.Set { return l.set() }
func (l revised) Start() int64                   { return l.logStart() }
func (l revised) End() int64                     { return l.writes.End() }

// stored returns the manifest, and the id in its file. The id is 0 if there is no valid file.
func (l revised) stored() (id int64, m *manifest.Manifest) {
	if !l.opts.ReadOnly {
		m = l.files.Manifest()
		return m.ID, m
	}
	l.append.Lock()
	defer l.append.Unlock()
	return l.storedID, l.files.Manifest()
}

// LeaderEpochAt does not count as an answer to the program, unlike the method of Log.
func (l revised) LeaderEpochAt(offset int64) int32 {
	l.append.Lock()
	defer l.append.Unlock()
	epoch, _ := l.epochs.Around(offset)
	return epoch
}

func (l revised) EpochAfter(epoch int32) (start int64, found bool) {
	l.append.Lock()
	defer l.append.Unlock()
	return l.epochs.After(epoch)
}
