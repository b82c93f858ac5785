package logfiles

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// RemoveOldest removes the segments below the offset `next` from a log that is not open, and returns
// how many it removed. `next` must be the base offset of a segment, or the log end offset.
// RemoveOldest needs no space, so it works on a disk that is too full to open the log (opening may
// have to create an index). The caller must have called Lock.
//
// A crash leaves a valid log without some of its oldest segments. The next Open updates the state
// and removes stale producer snapshots.
func (d *Dir) RemoveOldest(next int64) (removed int, err error) {
	if err := errors.Join(d.ReadState(), d.RemoveCleanMarker()); err != nil {
		return 0, err
	}
	// Finish an interrupted swap first. Otherwise the next Open would restore the swap's records.
	found, err := d.CleanUpAfterCrash()
	if err != nil {
		return 0, err
	}
	// After the removal, only the name of the next segment records the log's offsets. A killed writer
	// may not have fsynced that directory entry.
	if err := d.FS.SyncDir(d.Path); err != nil {
		return 0, err
	}
	// The segments below the start count as synced, so the start moves only within the durable part.
	n, exists := slices.BinarySearch(found.Bases, next)
	if d.recorded && n > 0 {
		spare := []string{layout.TimeIndexName(found.Bases[0])}
		if len(found.Bases) > 1 { // the last segment stays until it has a successor
			spare = append(spare, layout.LogName(found.Bases[0]))
		}
		if next > d.State.RecoveryPoint {
			d.markRemoval(spare)
		} else if err := d.recordRemoval(next, spare); err != nil {
			return 0, err
		}
	}
	for i, base := range found.Bases[:n] {
		if i == n-1 && !exists { // as late as possible, since even an empty file may need space
			if err := d.createEmptySegment(next); err != nil {
				return i, err
			}
		}
		if err := d.removeSegment(base); err != nil {
			return i, err
		}
	}
	// Without this record the segments would count as lost.
	if d.recorded {
		err = d.RecordStart(next)
		d.EndRemoval()
	} else if !d.Foreign() && d.State.LogStartOffset < next {
		err = d.ChangeState(func(st *checkpoint.State) { st.LogStartOffset = next })
	}
	if vfs.IsNoSpace(err) {
		err = nil
	}
	return n, err
}

func (d *Dir) createEmptySegment(base int64) error {
	f, err := d.FS.OpenFile(filepath.Join(d.Path, layout.LogName(base)), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), d.FS.SyncDir(d.Path))
}

// removeSegment ends with a directory fsync, so that a crash cannot leave a hole between segments.
func (d *Dir) removeSegment(base int64) error {
	var files []layout.File
	for _, kind := range []layout.Kind{layout.Log, layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex} {
		files = append(files, layout.File{Name: layout.SegmentFileName(kind, base, layout.Live)})
	}
	return d.RemoveFiles(files, func(layout.File) bool { return true })
}
