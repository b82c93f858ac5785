package seglog

import (
	"fmt"

	"github.com/seglog/seglog/internal/engine/durability"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/recovery"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file has recovery at an open.

func (l *Log) recoverer() *recovery.Log {
	return &recovery.Log{
		Files: l.files, RefuseCut: l.opts.RefuseCut, Publish: l.publishSegments, NoteEpoch: l.epochs.NoteBatch, ForgetEpochs: l.epochs.ForgetBatches,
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
	return l.files.UnlessFullAndUnused(l.files.Rewinds().RecordLoss(end))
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
		err := u.Segment.Hooks().Rewrite(u.From, u.End)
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

// endsElsewhere returns the error for a log that has the same size as at its clean close, but a
// different end offset. The base offset of a batch must have been corrupted, since the checksum does
// not cover that field.
func endsElsewhere(active *segment.Segment, clean *checkpoint.CleanClose) error {
	return &CorruptionError{
		File: active.Name(), BaseOffset: active.Base(), Position: clean.Size, FirstOffset: -1, LastOffset: -1,
		Err: fmt.Errorf("the log ends at offset %d, but ended at %d when it was closed: the base offset of a batch is wrong", active.NextOffset(), clean.EndOffset),
	}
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
	for _, base := range f.Extra { // a read-only log opens without them
		r.Damaged = append(r.Damaged, logfiles.ExtraError(base))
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
