package repair

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// apply makes the repairs. The steps are ordered so that after an interruption at any point, the log
// can be opened, and a second repair gives the same result.
func (r *repairing) apply() error {
	served, err := r.log.ServedDirectory()
	if err != nil {
		return err
	}
	crashed := r.log.State.Clean == nil
	if err := errors.Join(r.log.RemoveCleanMarker(), r.log.Points.Forget()); err != nil {
		return err
	}
	if err := errors.Join(r.smallFiles(), r.secure()); err != nil {
		return err
	}
	if err := r.dropOrphans(); err != nil {
		return err
	}
	for i, out := range r.segments {
		var err error
		base := r.dir.Bases[i]
		switch {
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
	if crashed && served != "" { // the next open must detect the crash and bump the leader epoch
		return nil
	}
	return r.log.markClosed(r.report.End)
}

// secure fsyncs the existing segments, and then advances the recovery point in the state file to the
// log end. This must happen before the repair creates gaps, because Open treats a gap above the
// recovery point as the result of a power loss.
func (r *repairing) secure() error {
	l := r.log
	for i := range r.dir.Bases {
		if err := r.syncLog(i); err != nil {
			return err
		}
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
	return l.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.Clean = r.report.End, nil
		// After the repair, the undecided producers might not appear in any snapshot. So set the flag
		// in the state file that says that the log has producers.
		st.Producers = st.Producers || len(r.report.Undecided) > 0
		rewritten := slices.ContainsFunc(r.segments, func(o outline) bool { return o.rewritten })
		if l.Foreign() || r.report.End > last.next || rewritten || len(r.report.Gaps) > 0 {
			st.KnownGaps = r.report.End
		}
	})
}

// dropOrphans removes the remaining files of lost segments. It runs after the offsets of those segments
// have been saved in the state file as known gaps.
func (r *repairing) dropOrphans() error {
	return r.log.RemoveFiles(r.dir.Orphans, func(f layout.File) bool {
		return slices.ContainsFunc(r.report.Gaps, func(gap segment.OffsetRange) bool { return f.Base >= gap.First && f.Base < gap.Next })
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

// rewrite saves the bad ranges of segment i, and then replaces the segment with a copy that omits those
// ranges.
func (r *repairing) rewrite(i int) error {
	l, base, out := r.log, r.dir.Bases[i], r.segments[i]
	if err := r.keep(i); err != nil {
		return err
	}
	w := &segmentWriter{log: l, aborted: out.aborted}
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
	f, err := r.log.FS.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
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
