package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/replay"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Recovery reads first, and changes afterwards. planRecovery checks the segments from the
// recovery point on, and refuses what a crash cannot have left. Only then applyRecovery cuts a
// torn tail, sets later segments aside and writes indexes.

// recoveryPlan is what recovery has read.
type recoveryPlan struct {
	options  segment.RecoverOptions
	first    int           // the segment that holds the recovery point
	segments []segmentPlan // from first on; the log ends with the last of them
	overflow bool          // the segment after them has to be split before it can be read
	kept     int           // batches of producers in all of them
}

type segmentPlan struct {
	*segment.Plan
	producers []producerstate.Batch
	tooMany   bool // to keep: they are read again
}

// maxPlannedBatches bounds the memory that a plan takes for batches of producers.
const maxPlannedBatches = 1 << 18

// planRecovery reads the segments up to the first damage, which ends the log: what lies after
// it was never promised. Without a recovery point only the last segment may be cut, since each
// roll syncs the sealed ones.
//
// It also runs if the machine has not restarted, since someone may have changed the files. One
// goroutine is enough: the speed of memory is the limit.
func (l *Log) planRecovery(segments []*segment.Segment) (*recoveryPlan, error) {
	first, known := l.firstToRecover(segments)
	p := &recoveryPlan{first: first, options: segment.RecoverOptions{MayOverflow: !l.files.HasOwnState()}}
	if known {
		p.options.Durable, p.options.Resize = l.files.OnDiskBelow(), l.files.HasOwnState()
	}
	l.epochs.Found = leaderepoch.Collector{}
	for i := first; ; i++ {
		found, err := l.planSegment(p, segments[i])
		if p.overflow = errors.Is(err, segment.ErrOffsetOverflow); p.overflow {
			return p, nil
		}
		if err != nil {
			return nil, err
		}
		p.segments = append(p.segments, found)
		if ends, err := l.endsWith(segments, i, found.Recovery); ends || err != nil {
			return p, err
		}
	}
}

func (l *Log) planSegment(p *recoveryPlan, s *segment.Segment) (found segmentPlan, err error) {
	var it record.Iterator
	o := p.options
	o.Visit = func(h record.Summary, load func() (record.Batch, error)) error {
		l.noteEpoch(h.LeaderEpoch, h.BaseOffset, h.LastOffset)
		if h.ProducerID <= record.NoProducerID {
			return nil
		}
		if p.kept++; p.kept > maxPlannedBatches {
			found.producers, found.tooMany = nil, true
			return nil
		}
		b, err := load()
		if err == nil {
			found.producers = append(found.producers, replay.Describe(b, &it))
		}
		return err
	}
	found.Plan, err = s.Plan(o)
	return found, err
}

// endsWith reports whether the log ends with segment i, which was read with the result r.
// seglog leaves no gap after the recovery point (see rollBehindGapLocked), so there a gap is
// a lost tail. A broker does leave gaps, as a cleaner or as a follower.
func (l *Log) endsWith(segments []*segment.Segment, i int, r segment.Recovery) (bool, error) {
	s, later := segments[i], segments[i+1:]
	if len(later) > 0 {
		switch end, next := s.NextOffset(), later[0].Base(); {
		case end > next:
			return false, &OverlapError{Segment: s.Base(), LastOffset: end - 1, Next: next}
		case end == next: // what is cut off was never part of the log
			return false, nil
		case l.files.Foreign() || next <= l.files.GapsBelow:
			if r.Cut == 0 {
				return false, nil
			}
			return true, l.refuseCut(s, r, later)
		}
	}
	if err := l.reaches(s, r); err != nil || r.Cut == 0 && len(later) == 0 {
		return true, err
	}
	return true, l.refuseCut(s, r, later)
}

// recover carries out a plan, and returns the sealed segments that need a new list of aborted
// transactions.
func (l *Log) recover(p *recoveryPlan) (unlisted []*segment.Segment, err error) {
	if err := l.files.WritePending(); err != nil { // the mark of a clean close goes first
		return nil, err
	}
	segments := l.set().Slice()
	for p.overflow {
		if segments, err = l.splitOne(segments, p.first+len(p.segments)); err == nil {
			p, err = l.planRecovery(segments)
		}
		if err != nil {
			return nil, err
		}
	}
	if _, known := l.firstToRecover(segments); !known {
		if segments, unlisted, err = l.reindex(segments); err != nil {
			return nil, err
		}
		p.first = len(segments) - 1
	}
	if err := l.applyRecovery(p, segments); err != nil || p.first == 0 {
		return unlisted, err
	}
	return unlisted, l.collectEpochs(l.set().Slice())
}

func (l *Log) applyRecovery(p *recoveryPlan, segments []*segment.Segment) error {
	last := p.first + len(p.segments) - 1
	for i := p.first; i <= last; i++ {
		r, err := l.applyToSegment(p, segments, i)
		if err == nil && i < last {
			err = l.sealRecovered(segments[i], r.NoRoom)
			closeUnused(segments[i])
		}
		if err != nil {
			return err
		}
	}
	if last+1 < len(segments) {
		return l.endAt(segments, last)
	}
	return nil
}

func (l *Log) applyToSegment(p *recoveryPlan, segments []*segment.Segment, i int) (r segment.Recovery, err error) {
	s, plan, last := segments[i], p.segments[i-p.first], i+1 == len(segments)
	err = l.reloadForRecovery(segments, i, p.first)
	if err == nil && l.files.Foreign() && !last && plan.NextOffset < segments[i+1].Base() {
		_, err = l.noteLostEnd(segments, i)
	}
	if err == nil {
		r, err = s.Apply(plan.Plan, p.options)
	}
	if err != nil {
		return r, err
	}
	l.recovery.Scanned++
	if r.Cut > 0 {
		l.recovery.Cut = append(l.recovery.Cut, cutOf(s, r))
	}
	if r.SetAside != "" {
		l.files.Findings.SetAside = append(l.files.Findings.SetAside, r.SetAside)
	}
	if err := l.recoverProducers(s, plan); err != nil || !p.options.Resize {
		return r, err
	}
	return r, l.writeRecovered(unwritten{s, r.Unsure, r.Bytes}, r.NotResized, last)
}

// recoverProducers takes in the producers' batches of a segment, and lists its aborted
// transactions.
func (l *Log) recoverProducers(s *segment.Segment, plan segmentPlan) (err error) {
	m := &l.producers
	var unlisted error
	apply := func(b producerstate.Batch) {
		for _, t := range replay.AbortedIn(m.Manager, []producerstate.Batch{b}) {
			unlisted = cmp.Or(unlisted, s.NoteAborted(t))
		}
		m.Apply(b)
		m.any, m.transactional = true, m.transactional || b.Transactional
	}
	for _, b := range plan.producers {
		apply(b)
	}
	if plan.tooMany {
		err = l.replay([]*segment.Segment{s}).Run(s.Base(), plan.NextOffset, apply)
	}
	m.Advance(plan.NextOffset)
	return errors.Join(err, unlisted)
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
	if l.producers.transactional {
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
	l.publishSegments(segments[:i+1])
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
	if end == l.set().First().Base() {
		l.files.Findings.StateLost = false
	}
}

// addFileFindings completes the report of an open.
func (l *Log) addFileFindings() {
	r, f := &l.recovery, &l.files.Findings
	r.StateLost, r.Missing, r.Split = f.StateLost, f.Missing, f.Split
	r.Removed, r.Swapped, r.SetAside = f.Removed, f.Swapped, f.SetAside
}
