package removal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file commits a new end, and has the steps that complete it.

// Commit makes the plan happen. The records that stay must be on disk, and no journal may have any of the log. After an
// error nothing has happened, unless it matches vfs.ErrUnknownOutcome. After a success the caller must call Complete.
func (f Files) Commit(p *Plan) error {
	if f.Dir.IsMarked() {
		p.Flags |= manifest.Marked
	}
	err := f.prepare(p)
	if err == nil {
		err = f.Dir.Commit(p.line)
	}
	if err != nil && p.Splits() && f.Dir.CheckPath() == nil {
		journal.DiscardTail(f.FS, f.Path)
	}
	return err
}

// prepare does or tries what needs free space, so that a full disk refuses the change instead of failing the log.
func (f Files) prepare(p *Plan) error {
	if !p.Has(manifest.Truncates) {
		return nil
	}
	if p.Splits() {
		if err := f.Dir.BeforeWrite(); err != nil { // a journal.Tail does not count in a log that is recorded as closed
			return err
		}
		tail := journal.Tail{Segment: p.Base, Position: p.Position, Batch: p.Kept.Bytes()}
		if err := tail.Prepare(f.FS, f.Path); err != nil {
			return fmt.Errorf("split the batch at that offset: %w", err)
		}
	}
	if p.rewind != nil {
		if err := f.Dir.StoreTruncation(p.rewind, true); err != nil {
			return err
		}
	}
	return f.Dir.LowerCheckpoints(p.End, p.Offset)
}

// line returns the edits that commit the plan.
func (p *Plan) line(m *manifest.Manifest, st checkpoint.State) (edits []manifest.Edit) {
	if p.Splits() {
		edits = append(edits, m.Change(manifest.Rewritten, p.Kept.BaseOffset(), p.Offset))
	}
	if p.Has(manifest.Truncates) {
		from, start := p.End, manifest.Start(min(st.LogStartOffset, p.Offset), st.Offloaded)
		if p.Empties() {
			from, start = 0, manifest.Start(p.Offset, false)
		}
		edits = append(edits, m.With(edits...).Truncate(from, p.removedFrom), manifest.BeginWriter(max(from, p.removedFrom)), manifest.Unlist(from), start)
		if m.Deleted > from && !p.Empties() { // the truncation lowers it to `from`, which is too low in a gap
			edits = append(edits, manifest.Delete(min(m.Deleted, p.Offset)))
		}
		if revisions.Thins(st, m, p.Offset) {
			p.Flags |= manifest.Thinned
		}
	}
	if p.HasGap() {
		edits = append(edits, manifest.List(manifest.Segment{Base: p.Base, End: p.End, Next: p.Offset, Size: manifest.AnySize}))
	}
	p.Number = m.With(edits...).Number + 1
	return append(edits, p.Edit())
}

// Complete follows Commit. The function `changeFiles` must durably give the segments and the producer snapshots their
// new state. `change` adds to the state what only the open log knows. After an error the log must fail.
func (f Files) Complete(p *Plan, changeFiles func() error, change func(*checkpoint.State)) error {
	var steps []func() error
	if p.rewind != nil { // first, because it is made from the records that go
		steps = append(steps, func() error { return f.Dir.StoreTruncation(p.rewind, false) })
	}
	if p.Empties() {
		steps = append(steps, func() error { return f.WriteTiers(nil, false) })
	}
	steps = append(steps, changeFiles)
	if p.Has(manifest.Truncates) {
		steps = append(steps,
			func() error { return f.Dir.LowerCheckpoints(p.End, p.Offset) }, // a Dir may have raised them before the commit
			func() error { return f.Dir.LowerCheckpointedStart(p.Offset) },  // last, or a broker could serve deleted records
		)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return f.Dir.Completed(change)
}

// TrySegment writes a segment with these batches under other names, and removes it. An append calls it before a roll
// after a gap, so that a full disk refuses the append while the log still has its old end.
func (f Files) TrySegment(base int64, o segment.Options, batches []byte) error {
	if err := f.Dir.CheckPath(); err != nil {
		return err
	}
	o.Suffix = layout.DeletedSuffix
	s, err := segment.Create(f.Path, base, o)
	if err != nil {
		return err
	}
	_, err = vfs.WriteFull(s.View().Log, batches, 0)
	_ = s.Discard() // the next open removes such files
	return err
}

// RemoveSegments durably removes segments of an open log. It closes them all, also after an error.
func (f Files) RemoveSegments(segments []*segment.Segment) (err error) {
	for _, s := range slices.Backward(segments) {
		var paths []string
		if err == nil {
			paths, err = s.Hooks().RenameDeleted()
		}
		err = errors.Join(err, s.Retire())
		for _, path := range paths {
			err = errors.Join(err, vfs.RemoveIfExists(f.FS, path))
		}
	}
	if err != nil || len(segments) == 0 {
		return err
	}
	return f.FS.SyncDir(f.Path)
}

// IsIncomplete reports whether the files of a log may lack the new end that its manifest has. The state must be the
// one that this manifest's writer has left. `marked` says that the log has the file layout.UntouchedName.
func IsIncomplete(e manifest.NewEnd, st checkpoint.State, marked bool) bool {
	return st.Manifest < e.Number && (marked || !e.Has(manifest.Marked))
}

// Follow changes a state to that after a new end. It can be repeated.
func Follow(st *checkpoint.State, e manifest.NewEnd) {
	st.Clean = nil
	st.DurableEnd = e.End
	st.RecoveryPoint = min(st.RecoveryPoint, max(e.Base, e.End-1)) // recovery must check the indexes of that segment
	st.KnownGaps = min(st.KnownGaps, e.Offset)
	if e.HasGap() {
		st.KnownGaps = e.Offset
	}
	if !e.Has(manifest.Truncates) {
		return
	}
	st.TruncatedTo = e.End
	st.LogStartOffset = min(st.LogStartOffset, e.Offset)
	st.HighWatermark = min(st.HighWatermark, e.Offset)
	st.Joined, st.Packed = min(st.Joined, e.Offset), min(st.Packed, e.Offset)
	st.Marks.AutomaticEnd = min(st.Marks.AutomaticEnd, e.Offset)
	st.Marks.ZeroEnd = max(st.Marks.ZeroEnd, e.ZeroEnd)
	revisions.Truncate(st, e)
	if e.Empties() {
		st.LogStartOffset, st.RecoveryPoint = e.Offset, e.Offset
		st.Offloaded, st.Producers = false, false
		st.TruncatedTo, st.FirstDirty, st.KnownGaps, st.Expired, st.HighWatermark = 0, 0, 0, 0, 0
	}
}
