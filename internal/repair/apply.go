package repair

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// apply makes the repairs. The steps are ordered so that after an interruption at any point, the log
// can be opened, and a second repair gives the same result.
func (r *repairing) apply() error {
	if err := r.log.SetExtraAside(r.dir); err != nil { // first, because the state is the evidence against them
		return err
	}
	loses, err := r.givesUpRecords()
	if err != nil {
		return err
	}
	if loses {
		if err := r.log.RecordLoss(r.report.End); err != nil {
			return err
		}
	}
	if slices.Contains(r.report.Rebuilt, layout.RewoundName) {
		if err := r.log.Rewinds().RecordLoss(r.report.End); err != nil {
			return err
		}
	}
	r.log.keepForFiles(r.hasProducers)
	crashed := r.log.crashed()
	if err := errors.Join(r.log.RemoveCleanMarker(), r.log.Points.Forget(), r.log.RemoveVoidEnd()); err != nil {
		return err
	}
	if err := errors.Join(r.smallFiles(), r.secure()); err != nil {
		return err
	}
	if err := errors.Join(r.log.AbsorbDurableEnd(), r.dropOrphans()); err != nil {
		return err
	}
	for i, out := range r.segments {
		var err error
		base := r.dir.Bases[i]
		switch {
		case out.endsTransactions: // secure has rewritten it
		case out.rewritten:
			err = r.rewrite(i)
		case out.reindexed:
			_, err = segment.Open(r.log.Path, base, r.log.repairOptions(r.sizes[i])).Reindex(segment.ReindexOptions{})
		}
		if err == nil && out.txnReindexed && !out.rewritten {
			err = r.log.writeAborted(base, out.aborted)
		}
		if err != nil {
			return err
		}
	}
	if err := r.log.relist(); err != nil {
		return err
	}
	if crashed { // the next open must detect the crash and bump the leader epoch
		return nil
	}
	return r.log.markClosed(r.report.End)
}

// givesUpRecords reports whether the plan accepts the loss of records that may have been acknowledged. Lost first
// segments do not count: they hide no marker, and no offset is used again.
func (r *repairing) givesUpRecords() (bool, error) {
	p := &r.report
	inside := func(gap segment.OffsetRange) bool { return gap.Next > r.dir.Bases[0] }
	endLost := p.Missing.First < p.Missing.Next || r.log.Findings.LostSegment > 0 || r.endMissing
	if endLost || slices.ContainsFunc(p.Gaps, inside) || len(p.Replaced) > 0 {
		return true, nil
	}
	return r.hadRecords(p.Removed)
}

// secure fsyncs the existing segments, and then advances the recovery point in the state file to the
// log end. This must happen before the repair creates gaps, because Open treats a gap above the
// recovery point as the result of a power loss.
func (r *repairing) secure() error {
	l := r.log
	for i := range r.dir.Bases {
		if err := errors.Join(r.syncLog(i), r.syncIndexes(i)); err != nil {
			return err
		}
	}
	if err := r.recordLosses(); err != nil {
		return err
	}
	if err := r.endTransactionsBeforeGaps(); err != nil {
		return err
	}
	last := r.segments[len(r.segments)-1]
	if r.report.End > last.next {
		// The last offsets have no batches. Create an empty segment at the log end, because only a
		// segment's file name can show that those offsets were used.
		s, err := segment.Create(l.Path, r.report.End, l.repairOptions(0))
		if err != nil {
			return err
		}
		if err := errors.Join(s.Retire(), l.FS.SyncDir(l.Path)); err != nil {
			return err
		}
	}
	if err := l.relist(); err != nil {
		return err
	}
	for i, out := range r.segments {
		if whole := (manifest.Range{First: r.dir.Bases[i], Next: min(r.baseAt(i+1), r.report.End+1)}); out.rewritten {
			if err := l.Changing(manifest.Rewritten, whole, false); err != nil {
				return err
			}
		}
	}
	return l.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.Clean = r.report.End, nil
		// Open looks for producers below the recovery point only if this flag or a snapshot says that there are some.
		st.Producers = (st.Producers && l.HasOwnState()) || r.hasProducers
		if len(r.report.Replaced) > 0 { // it may be a version from before a compaction
			st.FirstDirty = min(st.FirstDirty, r.report.Replaced[0].First)
		}
		rewritten := slices.ContainsFunc(r.segments, func(o outline) bool { return o.rewritten })
		if l.Foreign() || r.report.End > last.next || rewritten || len(r.report.Gaps) > 0 {
			st.KnownGaps = r.report.End
		}
	})
}

// endTransactionsBeforeGaps writes the markers that replace those of lost segments. It must precede relist: once the
// manifest accepts a gap, neither Open nor another repair knows that markers are missing there.
func (r *repairing) endTransactionsBeforeGaps() error {
	for i, out := range r.segments {
		if !out.endsTransactions {
			continue
		}
		if err := r.rewrite(i); err != nil {
			return err
		}
	}
	return nil
}

// recordLosses records the offsets that the repair gives up. A repair cannot know whether it was given the log's
// current store, so the next open with that store fetches those that it has.
func (r *repairing) recordLosses() error {
	l, report, kind := r.log, &r.report, manifest.Rewritten
	if l.Ships {
		kind = manifest.Lost
	}
	end := report.Missing
	if r.endMissing && len(r.segments[len(r.segments)-1].markers) > 0 { // Missing begins after the rebuilt markers
		end = manifest.Range{First: r.endFound, Next: report.End}
	}
	lost := append(slices.Concat(report.Gaps, l.Findings.Missing, r.removedOffsets()), end)
	lost = append(lost, report.Replaced...)
	lost = slices.DeleteFunc(lost, func(r manifest.Range) bool { return r.First >= r.Next })
	return l.Record(func(m *manifest.Manifest) (edits []manifest.Edit) {
		for _, r := range lost {
			edits = append(edits, m.Change(kind, r.First, r.Next))
		}
		return edits
	})
}

// removedOffsets returns the offsets that the damaged ranges may have had.
func (r *repairing) removedOffsets() (all []manifest.Range) {
	for _, d := range r.report.Removed {
		if d.LastOffset < 0 {
			d.LastOffset = r.report.End - 1
		}
		all = append(all, manifest.Range{First: d.FirstOffset, Next: d.LastOffset + 1})
	}
	return all
}

// dropOrphans removes the remaining files of lost segments. It runs after the offsets of those segments
// have been recorded as gaps.
func (r *repairing) dropOrphans() error {
	return r.log.RemoveFiles(r.dir.Orphans, func(f layout.File) bool {
		return f.Base != r.report.End || r.report.End == r.segments[len(r.segments)-1].next
	})
}

// syncLog fsyncs the log file of segment i. If the segment extends above the recovery point, its bytes
// are first written again in place; segment.Segment.Rewrite explains why.
func (r *repairing) syncLog(i int) error {
	f, err := r.log.FS.OpenFile(r.path(i), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if l := r.log; l.HasOwnState() && r.baseAt(i+1) > l.State.RecoveryPoint {
		var info fs.FileInfo
		if info, err = f.Stat(); err == nil {
			err = segment.WriteAgain(f, 0, info.Size())
		}
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// syncIndexes fsyncs the indexes of segment i if a killed process may not have done so. Open trusts them once the
// recovery point has passed the segment.
func (r *repairing) syncIndexes(i int) error {
	if r.baseAt(i+1) <= r.log.State.RecoveryPoint {
		return nil
	}
	base := r.dir.Bases[i]
	for _, name := range []string{layout.OffsetIndexName(base), layout.TimeIndexName(base), layout.TxnIndexName(base)} {
		f, err := r.log.FS.OpenFile(filepath.Join(r.log.Path, name), os.O_RDWR, 0)
		if err == nil {
			err = errors.Join(f.Sync(), f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// rewrite saves the bad ranges of segment i, and then replaces the segment with a copy that omits those
// ranges.
func (r *repairing) rewrite(i int) error {
	l, base, out := r.log, r.dir.Bases[i], r.segments[i]
	if err := r.keep(i); err != nil {
		return err
	}
	w := &segmentWriter{log: l, source: filepath.Join(l.Path, layout.LogName(base)), aborted: out.aborted}
	add := w.add
	var err error
	if r.shadowed(i) { // the copy starts at the first batch, if any, that the previous segment lacks
		add = func(b record.Batch, first int64) error {
			if w.out == nil {
				if err := w.begin(first, r.sizes[i]); err != nil {
					return err
				}
			}
			return w.add(b, first)
		}
	} else {
		err = w.begin(base, r.sizes[i])
	}
	add, addLastMarkers := withMarkers(out.markers, add)
	if err == nil {
		left := out.ranges
		_, err = r.eachGoodBatch(i, add, func(d DamagedRange) error {
			if len(left) == 0 || d.Position != left[0].Position || d.Length != left[0].Length {
				return fmt.Errorf("%s: position %d: %w", d.File, d.Position, errChanged)
			}
			left = left[1:]
			return nil
		})
	}
	if err == nil {
		err = errors.Join(addLastMarkers(), out.addFiller(add))
	}
	if err == nil {
		err = w.end()
	}
	if err != nil {
		w.discard()
		return err
	}
	return l.Replace(w.bases, segment.Open(l.Path, base, l.SegmentOptions()).Remove)
}

// keep saves a copy of each byte range that the repair will remove from segment i. Each copy is a file
// in the log's directory. keep does not fsync the directory: the fsync for the new segment makes these
// file names durable too, before the new segment replaces the old segment.
func (r *repairing) keep(i int) error {
	log, err := r.openAsFound(i)
	if err != nil {
		return err
	}
	defer log.Close()
	for _, d := range r.segments[i].ranges {
		if d.SavedAs == "" {
			continue
		}
		if err := r.save(io.NewSectionReader(log, d.Position, d.Length), d); err != nil {
			return fmt.Errorf("keep %s: %w", d.SavedAs, err)
		}
	}
	return nil
}

// save copies the range d to the file d.SavedAs. It is safe to overwrite an existing file of that name,
// because that file holds the same bytes, or a part of them after a crash.
func (r *repairing) save(from io.Reader, d DamagedRange) error {
	path := filepath.Join(r.log.Path, d.SavedAs)
	f, err := vfs.Like(r.log.FS, filepath.Join(r.log.Path, d.File)).OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, 0), from)
	if err == nil {
		err = f.Sync()
	}
	var sum string
	if err == nil {
		sum, err = hashOf(f, 0, d.Length)
	}
	if err == nil && sum != d.SHA256 {
		err = errChanged
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = r.log.FS.Remove(path) // the log still has the bytes
	}
	return err
}

// smallFiles sets aside or rebuilds the damaged files that are not part of a segment.
func (r *repairing) smallFiles() error {
	fsys, dir := r.log.FS, r.log.Path
	for _, name := range r.aside {
		free, err := r.log.FreeName(name)
		if err != nil {
			return err
		}
		if err := fsys.Rename(filepath.Join(dir, name), filepath.Join(dir, free)); err != nil {
			return err
		}
	}
	if r.noEpochs {
		path := filepath.Join(dir, layout.LeaderEpochCheckpointName)
		if err := vfs.WriteFileAtomic(fsys, path, leaderepoch.Append(nil, r.epochs.Entries())); err != nil {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
