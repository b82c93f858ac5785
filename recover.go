package seglog

import (
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/recovery"
	"github.com/seglog/seglog/internal/resume"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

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
	return r, l.writeRecovered(unwritten{segments[i], r.Unsure, r.Bytes}, r.NotResized, i+1 == len(segments))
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

// closedCleanly reports whether the clean-close mark still matches the active segment. The mark can
// be outdated if a broker has written to the log since the close.
func (l *Log) closedCleanly(active *segment.Segment, clean *checkpoint.CleanMark) bool {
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
}

// unexplained returns the value for State.KnownGaps in a log that another program wrote. Gaps below
// this offset are assumed to be intentional, for example from a broker's compaction. The result is
// the first offset known to be lost, or the log end if nothing is lost.
func (l *Log) unexplained(end int64) int64 {
	if missing := l.files.Findings.Missing; len(missing) > 0 {
		return min(missing[0].First, end)
	}
	return end
}
