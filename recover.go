package seglog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// recover scans the segments from the one that holds the recovery point on.
// The first damage ends the log: what lies behind was never promised. If nobody
// knows the recovery point everything is scanned, but only the last segment cut,
// since sealed segments are synced behind each roll.
func (l *Log) recover(segments []*segment.Segment) error {
	if l.files.State.Pending.Load() {
		quiet := l.files.State.DeferWrite
		l.files.State.DeferWrite = false
		if err := l.files.ChangeState(func(*checkpoint.State) {}); err != nil {
			return err
		}
		l.files.State.DeferWrite = quiet
	}
	first, known := l.firstToRecover(segments)
	if !known {
		var err error
		if segments, err = l.reindex(segments); err != nil {
			return err
		}
		if err := l.overlapped(segments); err != nil {
			return err
		}
		first = len(segments) - 1 // of what they are now
	}
	if err := l.collectEpochs(segments[:first]); err != nil {
		return err
	}
	var it record.Iterator
	for i := first; i < len(segments); i++ {
		s := segments[i]
		if err := l.reloadForRecovery(segments, i, first); err != nil {
			return err
		}
		if !l.files.WroteLast && i+1 < len(segments) { // the gap will not end the log
			if _, err := l.noteLostEnd(segments, i); err != nil {
				return err
			}
		}
		o := segment.RecoverOptions{MayOverflow: !l.files.HasOwnState, Resize: l.files.HasOwnState && known, Visit: func(h record.Summary, load func() (record.Batch, error)) error {
			return l.recovered(s, h, load, &it)
		}}
		if known {
			o.Durable = l.files.OnDiskBelow()
		}
		r, err := s.Recover(o)
		if errors.Is(err, segment.ErrOffsetOverflow) {
			if segments, err = l.splitOne(segments, i); err != nil {
				return err
			}
			i--
			continue
		}
		if err != nil {
			return err
		}
		l.recovery.Scanned++
		if r.Cut > 0 {
			l.recovery.Cut = append(l.recovery.Cut, cutOf(s, r))
		}
		if r.SetAside != "" {
			l.files.Findings.SetAside = append(l.files.Findings.SetAside, r.SetAside)
		}
		if l.files.HasOwnState && known {
			if err := l.writeRecovered(unwritten{s, r.Unsure, r.Bytes}, r.NotResized, i+1 == len(segments)); err != nil {
				return err
			}
		}
		var ends bool
		if segments, ends, err = l.endsWith(segments, i, r); err != nil {
			return err
		}
		if i+1 == len(segments) {
			return nil
		}
		if ends {
			return l.endAt(segments, i)
		}
		if err := l.sealRecovered(s, r.NoRoom); err != nil {
			return err
		}
		closeUnused(s)
	}
	return nil
}

// closeUnused closes the files of a sealed segment for now, with nobody else at the log yet:
// a crash may have left thousands to recover.
func closeUnused(s *segment.Segment) {
	for range 2 { // the first time says only that it is not in use
		s.CloseIdle() // an error closing what is on disk costs nothing
	}
}

func cutOf(s *segment.Segment, r segment.Recovery) Cut {
	return Cut{File: s.Name(), Position: r.Bytes, Bytes: r.Cut, Zeros: r.Zeros, Reason: r.Reason}
}

// writeRecovered has what a recovered segment holds, and the disk perhaps does not, written
// again. Of the last segment of a log that was opened alone that is left to makeTailDurable:
// it may be much, and nobody has to wait for it. A Dir opens its logs in the background, and
// few at a time.
func (l *Log) writeRecovered(u unwritten, full, last bool) error {
	if last && !full && l.owner == nil && u.from < u.end {
		l.append.tail = u
		return nil
	}
	if !full {
		err := u.segment.Rewrite(u.from, u.end)
		if !vfs.IsNoSpace(err) {
			return err
		}
	}
	l.append.unwritten = append(l.append.unwritten, u)
	return nil
}

// firstToRecover is the index of the segment that holds the recovery point, and
// whether anybody knows that.
func (l *Log) firstToRecover(segments []*segment.Segment) (first int, known bool) {
	if l.files.State.RecoveryPoint >= logfiles.UnknownOffset {
		return len(segments) - 1, false
	}
	for i, s := range segments {
		if s.Base() <= l.files.State.RecoveryPoint {
			first = i
		}
	}
	return first, true
}

// checkBeforeChange refuses what recovery would refuse, before anything is changed. Unless it
// is distrusted, what was closed properly is taken to be as it was.
func (l *Log) checkBeforeChange(distrusted bool) error {
	opts := l.opts
	opts.ReadOnly = true
	view := newLog(l.files.Path, opts)
	view.owner = l.owner
	view.files.CopyKnowledge(l.files)
	segments, err := view.listedSegments()
	if err != nil || len(segments) == 0 {
		return err
	}
	active := segments[len(segments)-1]
	trusted := l.closedCleanly(active, l.files.State.Clean) || l.owner != nil && l.owner.BrokerClosed()
	if !trusted || distrusted {
		err = view.examine(segments)
	}
	for _, s := range segments {
		err = errors.Join(err, s.Retire())
	}
	return err
}

// examine is recover without its changes, as far as something may be refused: up to
// what was on disk, or all of it with Options.RefuseCut.
func (l *Log) examine(segments []*segment.Segment) error {
	first, known := l.firstToRecover(segments)
	o := segment.RecoverOptions{MayOverflow: !l.files.HasOwnState}
	if known {
		o.Durable = l.files.OnDiskBelow()
	}
	until := max(o.Durable, l.files.State.DurableEnd)
	enough := until
	if l.opts.RefuseCut {
		enough = 0 // reads everything
	}
	for i := first; i < len(segments); i++ {
		s := segments[i]
		if s.Base() >= until && !l.opts.RefuseCut {
			return nil
		}
		r, err := s.Examine(o, enough)
		if errors.Is(err, segment.ErrOffsetOverflow) {
			return nil // it is split then, and looked at again
		}
		if err != nil {
			return err
		}
		var ends bool
		if segments, ends, err = l.endsWith(segments, i, r); err != nil {
			return err
		}
		if ends {
			return l.refuseCut(s, r, segments[i+1:])
		}
	}
	return nil
}

// endsWith looks at what lies behind segment i, which was read with the result r, and
// reports whether the log ends there, whatever is behind. The segments are returned
// without those that are not of the log.
func (l *Log) endsWith(segments []*segment.Segment, i int, r segment.Recovery) ([]*segment.Segment, bool, error) {
	segments, err := l.dropHidden(segments, i)
	if err != nil {
		return nil, false, err
	}
	lost, err := l.lostBehind(segments, i)
	if err == nil && (lost || i+1 == len(segments)) {
		err = l.reaches(segments[i], r)
	}
	return segments, lost || r.Cut > 0 && !joined(segments, i), err
}

// dropHidden leaves out empty segments behind segment i, which was read, that begin below
// its end: a roll made their files and then failed, the log went on where it was, and a
// crash has brought them back.
func (l *Log) dropHidden(segments []*segment.Segment, i int) ([]*segment.Segment, error) {
	for i+1 < len(segments) && segments[i+1].Base() < segments[i].NextOffset() {
		hidden := segments[i+1]
		if size, err := hidden.Size(); err != nil || size > 0 {
			return segments, err
		}
		segments = slices.Delete(slices.Clone(segments), i+1, i+2)
		if l.opts.ReadOnly {
			continue
		}
		if err := hidden.Remove(); err != nil {
			return nil, err
		}
		l.files.Findings.Removed = append(l.files.Findings.Removed, hidden.Name())
		l.set.Store(segmentset.New(segments))
	}
	return segments, nil
}

// lostBehind reports whether offsets are missing between segment i, which was read, and
// the next one. seglog leaves no gap after the recovery point (see rollBehindGapLocked), but
// a broker does, as a cleaner or as a follower. Segments that overlap are an error.
func (l *Log) lostBehind(segments []*segment.Segment, i int) (bool, error) {
	if i+1 == len(segments) {
		return false, nil
	}
	end, next := segments[i].NextOffset(), segments[i+1].Base()
	if end > next {
		return false, &OverlapError{Segment: segments[i].Base(), LastOffset: end - 1, Next: next}
	}
	return l.files.WroteLast && next > l.files.GapsBelow && end < next, nil
}

// joined reports whether the good batches of segment i end where the next segment
// begins. What is cut off behind them was no part of the log then: it rolled there, and
// a crash has kept the file from being cut.
func joined(segments []*segment.Segment, i int) bool {
	return i+1 < len(segments) && segments[i].NextOffset() == segments[i+1].Base()
}

// refuseCut refuses to end the log with s, for what r says or because offsets are
// missing behind it, if that would cut off good batches and is asked for.
func (l *Log) refuseCut(s *segment.Segment, r segment.Recovery, behind []*segment.Segment) error {
	if !l.opts.RefuseCut {
		return nil
	}
	for _, b := range behind {
		size, err := b.Size()
		if err != nil {
			return err
		}
		r.Stranded = r.Stranded || size > 0
	}
	if !r.Stranded {
		return nil
	}
	if r.Reason == nil {
		r.Reason = &CorruptionError{
			File: s.Name(), BaseOffset: s.Base(), Position: r.Bytes, FirstOffset: s.NextOffset(), LastOffset: behind[0].Base() - 1,
			Err: fmt.Errorf("offsets up to %d are missing", behind[0].Base()-1),
		}
	}
	return fmt.Errorf("good batches behind damage would be cut off: %w", r.Reason)
}

// sealRecovered makes a segment that is not the last one a sealed one, durably. If the
// disk has no room for all of its indexes it goes without: part of an index would pass
// for a whole one.
func (l *Log) sealRecovered(s *segment.Segment, noRoom bool) error {
	if err := s.Sync(); err != nil {
		return err
	}
	if l.append.transactional {
		s.KeepAborted()
	}
	if !noRoom {
		err := errors.Join(s.Seal(), s.Trim())
		if !vfs.IsNoSpace(err) || errors.Is(err, segment.ErrSyncFailed) {
			return err
		}
	}
	if err := s.SyncAborted(); !vfs.IsNoSpace(err) {
		return errors.Join(err, s.Unindex())
	}
	return s.Unindex()
}

// reaches refuses a log that ends with s below what was durable: a segment is gone, or
// the file was cut short. Nothing that a crash leaves behind looks so, since truncation
// lowers what is expected before it cuts; going on would give offsets out twice. What
// lies below the log start is no loss. A single batch of which a part is left was told of
// as a cut.
func (l *Log) reaches(s *segment.Segment, r segment.Recovery) error {
	want := l.files.State.DurableEnd
	if end := max(s.NextOffset(), r.Reach); end < want && l.files.State.LogStartOffset < want {
		return &MissingEndError{File: s.Name(), End: s.NextOffset(), Want: want}
	}
	return nil
}

// endAt makes segment i the last one. Those behind it are set aside, not
// deleted: someone may want to look at them.
func (l *Log) endAt(segments []*segment.Segment, i int) error {
	for _, s := range slices.Backward(segments[i+1:]) {
		if err := l.files.SetAside(s); err != nil {
			return err
		}
	}
	l.set.Store(segmentset.New(segments[:i+1]))
	return l.opts.FS.SyncDir(l.files.Path)
}

// closedCleanly reports whether the mark of a clean close is about the files
// that are here: a broker may have written to them since.
func (l *Log) closedCleanly(active *segment.Segment, clean *checkpoint.CleanMark) bool {
	if clean == nil || clean.Segment != active.Base() {
		return false
	}
	size, err := active.Size()
	return err == nil && size == clean.Size
}

// nothingLost: an empty log has no start to forget, and one whose first opening a
// crash has ended looks so.
func (l *Log) nothingLost(end int64) {
	if end == l.set.Load().First().Base() {
		l.files.Findings.StateLost = false
	}
}

// addFileFindings completes the report of an open.
func (l *Log) addFileFindings() {
	r, f := &l.recovery, &l.files.Findings
	r.StateLost, r.Missing, r.Split = f.StateLost, f.Missing, f.Split
	r.Removed, r.Swapped, r.SetAside = f.Removed, f.Swapped, f.SetAside
}
