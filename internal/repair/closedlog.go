package repair

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// closedLog gives access to the files of a log without opening it as a seglog.Log.
type closedLog struct {
	*logfiles.Dir
	locked bool // before lockAndList
}

// aheadBytes is the number of bytes preallocated at a time for a new segment, so that the segment can
// be written through mmap.
const aheadBytes = 4 << 20

func newForRepair(dir string, fsys vfs.FS, indexInterval int) (*closedLog, error) {
	if indexInterval < 0 || indexInterval > math.MaxInt32 {
		return nil, &fault.OptionError{Field: "IndexIntervalBytes", Value: fmt.Sprint(indexInterval), Want: fmt.Sprint("1 to ", math.MaxInt32)}
	}
	dir, err := vfs.Abs(fsys, dir)
	if err != nil {
		return nil, err
	}
	if fsys == nil {
		fsys = vfs.OS
	}
	files := logfiles.New(fsys, logfiles.Located(fsys, dir), false)
	files.Ships = backup.Ships(fsys, files.Path)
	files.SegmentOptions = func() segment.Options {
		return segment.Options{
			FS: files.FS, AheadBytes: aheadBytes, IndexMaxBytes: logfiles.DefaultIndexBytes,
			IndexIntervalBytes: int64(cmp.Or(indexInterval, logfiles.DefaultIndexIntervalBytes)),
		}
	}
	return &closedLog{Dir: files}, nil
}

// Holder is a caller that has locked the log directory: a Dir, a standby or a restore. Other callers pass nil.
type Holder struct {
	// Host is set by a Dir. Its lock counts as that of the repair.
	Host logfiles.Host
}

// admit notes the holder of the log directory. Only a holder may change a standby's copy.
func (l *closedLog) admit(holder *Holder, changes bool) error {
	if holder != nil {
		l.Host = holder.Host
	} else if changes && backup.IsCopy(l.FS, filepath.Dir(l.Path)) {
		return backup.ErrCopy
	}
	return nil
}

// errUnfinished says that there is nothing to repair; see logfiles.Dir.IsUnfinished.
var errUnfinished = errors.New("the log has no segment yet")

// lockAndList lists the segments of a log that has no other writer. If the argument `change` is true,
// it also locks the log and cleans up after a crash, as Open does. The caller must then release the
// lock.
func (l *closedLog) lockAndList(change bool) (logfiles.Segments, error) {
	found, err := l.ListSegments()
	if err != nil {
		return found, err
	}
	if len(found.Bases) == 0 {
		if l.IsUnfinished() {
			return found, errUnfinished
		}
		entries, err := l.FS.ReadDir(l.Path)
		if err != nil {
			return found, err
		}
		return found, logfiles.NoSegments(l.FS, l.Path, entries)
	}
	if !change {
		if l.Host == nil && l.LockedElsewhere() {
			return found, &vfs.LockError{Name: filepath.Join(l.Path, layout.LockFileName)}
		}
		l.FS, _, err = logfiles.AsLocked(l.FS, l.Path)
		if err != nil { // a real run replays the journal first
			return found, err
		}
		return l.Survey()
	}
	if !l.locked {
		if err := l.Lock(); err != nil {
			return found, err
		}
	}
	if found, err = l.Survey(); err != nil {
		return found, err
	}
	if err := l.recordLostJournal(found); err != nil {
		return found, err
	}
	if found, err = l.CleanUpAfterCrash(); err != nil {
		return found, err
	}
	found.Suffix = nil // the .swap files have their final names now
	if found = found.OnlyOwn(l.FS, l.Path, true); len(found.Begun) == 0 {
		return found, nil
	}
	if err := l.RemoveCleanMarker(); err != nil {
		return found, err
	}
	return found, l.RemoveBegun(found)
}

// recordLostJournal records a loss if the log was separated from its journal. The clean-up after a crash removes the
// tag, by which an open would know that.
func (l *closedLog) recordLostJournal(found logfiles.Segments) error {
	if !logfiles.LacksJournal(l.FS, l.Path) {
		return nil
	}
	end, err := l.end(found)
	if err != nil {
		return err
	}
	return l.Rewinds().RecordLoss(max(end, l.State.LogStartOffset))
}

// end returns the offset after the last intact batch.
func (l *closedLog) end(found logfiles.Segments) (int64, error) {
	if len(found.Bases) == 0 {
		return l.State.LogStartOffset, nil
	}
	return l.EndOf(found, len(found.Bases)-1)
}

// listedEnd returns an offset that the last segment has reached according to its indexes, if it has lost its end and
// nothing else says where that was. Otherwise it returns 0.
func (l *closedLog) listedEnd(found logfiles.Segments) int64 {
	if l.HasOwnState() || l.State.RecoveryPoint < logfiles.UnknownOffset {
		return 0
	}
	return l.OpenOne(found, len(found.Bases)-1).Hooks().ListedEnd()
}

// relist makes the manifest list the segments as they are, and so accepts every hole.
func (l *closedLog) relist() error {
	found, err := l.Resurvey()
	if err != nil {
		return err
	}
	return l.Relist(found, math.MaxInt64, math.MaxInt64, nil)
}

// repairOptions returns the options for a segment whose log file has the given size.
func (l *closedLog) repairOptions(bytes int64) segment.Options {
	return fitIndexes(l.SegmentOptions(), bytes)
}

// fitIndexes preallocates the indexes no larger than necessary, because they stay mapped while they grow.
func fitIndexes(o segment.Options, bytes int64) segment.Options {
	const spare = 2 + 1 // slots for the closing entry, and a slot that is never used
	o.IndexMaxBytes = int(min(int64(o.IndexMaxBytes), indexfile.TimeEntrySize*(spare+bytes/o.IndexIntervalBytes)))
	return o
}

// markClosed records that the log is verified and durable up to end, so the next Open can skip
// recovery.
func (l *closedLog) markClosed(end int64) error {
	found, err := l.Resurvey()
	if err != nil {
		return err
	}
	last := found.Bases[len(found.Bases)-1]
	info, err := l.FS.Stat(filepath.Join(l.Path, layout.LogName(last)))
	if err != nil {
		return err
	}
	clean := l.CleanClose(last, end, info.Size())
	return l.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = end, end
		st.Clean = clean
	})
}

// crashed reports whether seglog has written the log last, and has not closed it. A directory of segment
// files has had no append since it got its state.
func (l *closedLog) crashed() bool {
	return l.State.Clean == nil && l.Untouched() && !l.State.SegmentFiles
}

// keepForFiles lets a segment.File continue its directory after the repair. Call it before the state is first written.
func (l *closedLog) keepForFiles(hasProducers bool) {
	// An interrupted repair may have left only the manifest.
	_, err := l.FS.Stat(filepath.Join(l.Path, layout.LeaderEpochCheckpointName))
	begun := !l.HasOwnState() && l.Manifest().Rebuilt && len(l.Manifest().Writers) == 0 && errors.Is(err, fs.ErrNotExist)
	if (l.WasPlain() || begun) && l.Host == nil && l.Root() == "" && !l.Ships {
		l.State.SegmentFiles, l.State.Producers = true, hasProducers
	}
}
