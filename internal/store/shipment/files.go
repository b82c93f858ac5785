package shipment

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// MaxSmallFile is the size limit for the metadata files that a backup reads into memory.
const MaxSmallFile = 64 << 20

// folder lists the files for a backup. If the argument `grown` is true, it lists only the active segment. A backup of
// an open log into another store gets the offloaded segments as files.
func (c *capture) folder(path string, topicID [16]byte, mode backup.Mode, grown bool) (backup.FolderCapture, error) {
	state, set := c.state, c.files.view.Set
	l, continuous := c.files.log, mode == backup.Continuous
	dir, traits := l.Files(), l.Traits()
	if continuous && !traits.WaitsForStore {
		state.Unsynced = max(0, state.End-l.Synced())
	}
	folder := backup.FolderCapture{Path: path, Log: &state, TopicID: topicID, Grown: grown, Overtaken: c.overtaken && continuous}
	folder.Files = append(folder.Files, c.files.segmentSource(set.Active, c.activeSize))
	if grown {
		return folder, nil
	}
	folder.Manifest, folder.Replaces = dir.Manifest(), traits.Replaces
	if !continuous || !traits.Compared { // otherwise the store has no intact copy of them
		folder.Missing = slices.Concat(dir.Findings.Missing, dir.ReplacedOffsets())
	}
	if mode == backup.OnceClosed {
		if next := requiredEnd(dir, set.Active, state.End); next > state.End {
			folder.Missing = append(folder.Missing, segment.OffsetRange{First: state.End, Next: next})
		}
	}
	err := dir.CheckPath()
	// A crash may have left files of offloaded segments. No restore reads them, and the manifest does not explain
	// their changes.
	from := state.LocalStart
	if v := c.files.view; mode != backup.OnceOpen {
		folder.Remote = v.Remote
	} else if v.Offloads() {
		state.LocalStart = 0
		for s := range v.Offloaded(v.Start) {
			if len(folder.Files) == 1 { // an empty first segment has no remote copy
				state.Start = max(state.Start, s.BaseOffset)
			}
			folder.Files = append(folder.Files, c.files.remoteSource(s))
		}
	}
	for s := range set.From(from) {
		if s != set.Active && err == nil {
			var size int64
			size, err = s.Size()
			folder.Files = append(folder.Files, c.files.segmentSource(s, size))
		}
	}
	if err == nil {
		folder.Files, err = c.appendSmallFiles(folder.Files)
	}
	if !c.files.valid() || errors.Is(err, fs.ErrNotExist) {
		return folder, fmt.Errorf("%w: %s: %v", backup.ErrChanged, path, cmp.Or(err, fault.ErrTruncated))
	}
	return folder, err
}

// requiredEnd returns an offset above `end` if a read-only log has lost last records that Findings.Missing may not list.
func requiredEnd(dir *logfiles.Dir, active *segment.Segment, end int64) int64 {
	st, lost := dir.LastState(), dir.Findings.LostSegment
	if lost > 0 || active.Hooks().IsAbsent() && st.Clean == nil && logfiles.IsEmptied(dir.FS, dir.Path) {
		end = max(end+1, lost+1, st.DurableEnd) // after a crash, only the segment's first offset may be known
	}
	if flushed := dir.BrokerState().RecoveryPoint; !dir.Untouched() && flushed < logfiles.UnknownOffset {
		return max(end, flushed)
	}
	return end
}

// SegmentID is the backup.Source.ID of a segment.
type SegmentID struct {
	Segment    *segment.Segment
	Generation int64
}

// SegmentSource describes the first `size` bytes of a segment in a view of an open log.
func SegmentSource(l Log, v *reading.View, s *segment.Segment, size int64) backup.Source {
	return files{log: l, view: v}.segmentSource(s, size)
}

func (f files) segmentSource(s *segment.Segment, size int64) backup.Source {
	l, sealed := f.log, s != f.view.Set.Active
	if s.Hooks().IsAbsent() { // a read-only log without segments; the name keeps its end offset
		return backup.Source{Name: layout.LogName(s.Base()), Data: []byte{}}
	}
	return backup.Source{
		Name: layout.LogName(s.Base()), Size: size, ID: SegmentID{s, f.view.Generation}, Valid: f.valid,
		Sealed: sealed, Closed: !sealed && (f.closed || l.Traits().ReadOnly),
		Open: func() (vfs.File, error) {
			file, err := l.Files().FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
			// A segment is removed from the set before another file can take its name. So if s is
			// still in the set, the opened file is the right file.
			if err == nil && (!l.View().Set.Has(s) || l.IsClosed() != f.closed) {
				return nil, errors.Join(backup.ErrChanged, file.Close())
			}
			if err == nil && runtime.GOOS == "windows" { // an open file would keep DeletePartition from renaming
				return vfs.Detach(l.Files().FS, file)
			}
			return file, err
		},
	}
}

func (f files) remoteSource(s *tier.Segment) backup.Source {
	return backup.Source{
		Name: layout.LogName(s.BaseOffset), Size: s.Size, ID: s, Sealed: true,
		Open: func() (vfs.File, error) { return f.log.OpenRemote(f.view.Remote, s), nil },
	}
}

// tail describes what was appended since the capture `last`, which the store has. It reads through the
// log's open descriptors, so it works after the directory was removed or made unreadable. The result is nil if
// the log has changed in a way that needs more than that.
func (c *capture) tail(path string, last fingerprint) (*capture, backup.FolderCapture) {
	f, set := last.files, c.files.view.Set
	if f.log != c.files.log || f.closed || !f.valid() || !set.Has(f.view.Set.Active) {
		return nil, backup.FolderCapture{}
	}
	if c.state.Epochs != last.state.Epochs || c.state.EpochMarks != last.state.EpochMarks { // it needs the epochs' checkpoint
		return nil, backup.FolderCapture{}
	}
	t := &capture{fingerprint: fingerprint{f, c.activeSize, last.state}}
	t.state.End, t.state.HighWatermark, t.state.LeaderEpoch = c.state.End, c.state.HighWatermark, c.state.LeaderEpoch
	t.state.Producers, t.state.KnownGaps = c.state.Producers, c.state.KnownGaps
	t.state.TimedAbove = c.files.log.Files().LastState().TimedAbove
	folder := backup.FolderCapture{Path: path, Log: &t.state, Grown: true}
	for s := range set.From(f.view.Set.Active.Base()) {
		size := c.activeSize
		if s != set.Active {
			size = s.End()
		}
		source := f.segmentSource(s, size)
		source.Sealed = false
		source.Open = func() (vfs.File, error) { return vfs.ReadOnlyFile(source.Name, size, time.Now(), openSegment{s}), nil }
		folder.Files = append(folder.Files, source)
	}
	return t, folder
}

// openSegment reads a segment's log file through the segment's own descriptor.
type openSegment struct{ *segment.Segment }

func (s openSegment) ReadAt(p []byte, position int64) (int, error) {
	if err := s.Acquire(); err != nil {
		return 0, err
	}
	defer s.Release()
	if file := s.View().Log; file != nil {
		return file.ReadAt(p, position)
	}
	return 0, fs.ErrNotExist
}

// appendSmallFiles adds the producer snapshots, and the other files that cannot be rebuilt.
// Indexes are left out, because a restore rebuilds them.
func (c *capture) appendSmallFiles(sources []backup.Source) ([]backup.Source, error) {
	l, dir := c.files.log, c.files.log.Files()
	snapshot := func(offset, size int64) backup.Source {
		type id struct {
			log              Log
			generation, size int64
		}
		return backup.Source{Name: layout.SnapshotName(offset), Size: size, ID: id{l, c.files.view.Generation, size}, Valid: c.files.valid}
	}
	for _, s := range c.queued {
		source := snapshot(s.Offset(), int64(len(s.Bytes())))
		source.Data = s.Bytes()
		sources = append(sources, source)
	}
	if c.recent != nil { // the file may be older or newer than the capture
		sources = append(sources, backup.Source{Name: producerstate.RecentName, Size: int64(len(c.recent)), Data: c.recent})
	}
	found, err := vfs.List(dir.FS, dir.Path)
	for _, e := range found.Entries {
		f, _ := layout.ParseFile(e.Name())
		path := filepath.Join(dir.Path, e.Name())
		switch queued := func(s *producerstate.Snapshot) bool { return s.Offset() == f.Base }; {
		case err != nil:
			return nil, err
		case f.State != layout.Live || e.IsDir():
		case f.Kind == layout.Snapshot && f.Base < c.state.LocalStart: // it is about to be removed, and no restore reads it
		case f.Kind == layout.Snapshot && f.Base <= c.state.End && !slices.ContainsFunc(c.queued, queued):
			var info fs.FileInfo
			if info, err = dir.FS.Stat(path); err == nil {
				source := snapshot(f.Base, info.Size())
				source.Open = backup.StaticSource(dir.FS, path, info.Size()).Open
				sources = append(sources, source)
			}
		case f.Kind == layout.LeaderEpochCheckpoint, f.Kind == layout.PartitionMetadata, f.Name == producerstate.RecentName && c.recent == nil:
			var data []byte
			if data, err = vfs.ReadFile(dir.FS, path, MaxSmallFile); err == nil {
				sources = append(sources, backup.Source{Name: e.Name(), Size: int64(len(data)), Data: data})
			}
		}
	}
	return sources, err
}
