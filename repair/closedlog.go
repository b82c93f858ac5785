package repair

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/indexfile"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// closedLog is a log that is worked on without being opened.
type closedLog struct{ *logfiles.Dir }

// aheadBytes is the space that a copy reserves at a time, to write through memory.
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
	files.SegmentOptions = func() segment.Options {
		return segment.Options{
			FS: fsys, AheadBytes: aheadBytes, IndexMaxBytes: logfiles.DefaultIndexBytes,
			IndexIntervalBytes: int64(cmp.Or(indexInterval, logfiles.DefaultIndexIntervalBytes)),
		}
	}
	return &closedLog{files}, nil
}

// lockAndList finds the segments of a log that nobody else has open for writing. If it
// is to be changed the lock is taken, for the caller to give back, and what a
// crash left behind is settled as Open does.
func (l *closedLog) lockAndList(change bool) (logfiles.Segments, error) {
	found, err := l.ListSegments()
	if err != nil {
		return found, err
	}
	if len(found.Bases) == 0 {
		entries, err := l.FS.ReadDir(l.Path)
		if err != nil {
			return found, err
		}
		return found, logfiles.NotALog(entries)
	}
	if !change {
		if l.LockedElsewhere() {
			return found, &vfs.LockError{Name: filepath.Join(l.Path, layout.LockFileName)}
		}
		return found.WithoutBegun(l.FS, l.Path), l.ReadState()
	}
	if err := l.Lock(); err != nil {
		return found, err
	}
	if err := l.ReadState(); err != nil {
		return found, err
	}
	if found, err = l.CleanUpAfterCrash(); err != nil {
		return found, err
	}
	found.Suffix = nil // what was a .swap has its last name now
	if found = found.WithoutBegun(l.FS, l.Path); len(found.Begun) == 0 {
		return found, nil
	}
	if err := l.RemoveCleanMarker(); err != nil {
		return found, err
	}
	return found, l.RemoveBegun(found)
}

// repairOptions are those of a segment whose log has so many bytes. Its indexes
// get no more room than they can need: it is mapped for as long as they grow.
func (l *closedLog) repairOptions(bytes int64) segment.Options {
	const room = 2 + 1 // the closing entry, and one that is never used
	o := l.SegmentOptions()
	o.IndexMaxBytes = int(min(int64(o.IndexMaxBytes), indexfile.TimeEntrySize*(room+bytes/o.IndexIntervalBytes)))
	return o
}

// markClosed notes that all there is was checked and is durable, up to the given
// end: the next Open need not look again.
func (l *closedLog) markClosed(end int64) error {
	found, err := l.ListSegments()
	if err != nil {
		return err
	}
	last := found.Bases[len(found.Bases)-1]
	info, err := l.FS.Stat(filepath.Join(l.Path, layout.LogName(last)))
	if err != nil {
		return err
	}
	return l.ChangeState(func(st *checkpoint.State) {
		st.RecoveryPoint, st.DurableEnd = end, end
		st.Clean = &checkpoint.CleanMark{EndOffset: end, Segment: last, Size: info.Size()}
	})
}
