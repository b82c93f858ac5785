package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// maxSmallFile is the size limit for the metadata files that a backup reads into memory.
const maxSmallFile = 64 << 20

// capture is the state of a log at one moment, for a backup. The log's files are read later without a
// lock, so each read checks that the file has not been replaced since the capture.
type capture struct {
	captureFingerprint
	queued    []*producerstate.Snapshot // not yet on disk
	recent    []byte                    // see producerstate.RecentName; nil if the log has not read it
	overtaken bool
	syncFirst int64 // the records below this offset must be on the local disk before the capture is uploaded
	// transactional says that the log may have records of transactions.
	transactional bool
	// independent makes the method folder list offloaded segments as files, for a backup in another store.
	independent bool
	continuous  bool // the capture is for background shipping
}

// captureFingerprint is compared between captures. It changes whenever the content of the log's backup would
// change.
type captureFingerprint struct {
	files      captureFiles
	activeSize int64
	state      backup.Log
}

// captureFiles is compared between captures. It changes whenever a file other than the active segment
// may have changed.
type captureFiles struct {
	log    *Log
	view   *view
	epoch  int32
	queued int
	closed bool
}

// captureAll captures the state of each log. The result is consistent across the logs: if it includes an append,
// it includes all earlier appends to any log. A call that holds the append lock counts as not begun, so the only
// I/O that captureAll waits for is that of capture.awaitSync. A closed log is an error unless mayBeClosed
// accepts its index. The function `still`, if not nil, is called while no append can finish, and returns false
// if the list of partitions has changed.
func captureAll(logs []*Log, mayBeClosed func(i int) bool, still func() bool) (at time.Time, all []capture, err error) {
	all = make([]capture, len(logs))
	for _, l := range logs {
		l.observe()
	}
	for _, l := range logs {
		l.settled.Lock()
	}
	at = time.Now()
	for i, l := range logs {
		if all[i], err = l.captureSettled(); err == nil && all[i].files.closed && !mayBeClosed(i) {
			err = fmt.Errorf("%w: %s was closed", backup.ErrChanged, l.files.Path)
		}
		if err != nil {
			break
		}
	}
	if err == nil && still != nil && !still() {
		err = fmt.Errorf("%w: a partition was created or deleted", backup.ErrChanged)
	}
	for _, l := range logs {
		l.settled.Unlock()
	}
	for i := 0; i < len(all) && err == nil; i++ {
		all[i].addStoredState()
		err = all[i].awaitSync()
	}
	return at, all, err
}

// awaitSync returns once the captured batches that have AppendOptions.ShipAfterSync are on the local disk.
func (c *capture) awaitSync() error {
	if l := c.files.log; c.syncFirst > l.safeOffset() {
		if err := l.commitLocally(c.syncFirst); err != nil {
			return fmt.Errorf("%w: %v", backup.ErrChanged, err)
		}
	}
	return nil
}

// captureSettled captures the settledState. The caller holds the settled lock.
func (l *Log) captureSettled() (c capture, err error) {
	s := &l.settled
	// Tiering changes the view without the append lock. The newer view fits, except during a roll or a truncation.
	if now := l.view.Load(); now.Set.Active == s.view.Set.Active && now.Generation == s.view.Generation {
		s.view = now
	}
	v := s.view
	c.files, c.activeSize = captureFiles{l, v, s.epochs.Current, len(s.queued), s.closed}, s.activeSize
	c.queued, c.recent, c.transactional, c.overtaken = s.queued, s.recent, s.transactional, l.shipping.overtaken.Load()
	if !s.closed && !s.failed {
		c.syncFirst = s.syncFirst
	}
	c.state = backup.Log{
		Start: min(v.Start, s.end), End: s.end, HighWatermark: s.end, RecoveryPoint: v.Set.Active.Base(),
		Producers: s.producers, LeaderEpoch: s.epochs.Current, Epochs: s.epochs.Owner, EpochMarks: s.epochs.Marks,
		Truncations: v.Point.Truncations, Manifest: v.Point.ID, Change: v.Point.Number,
	}
	if l.opts.Replicated {
		c.state.HighWatermark = min(l.watermark.Load(), s.end)
	}
	if v.Offloads() {
		c.state.LocalStart = v.Local
	}
	return c, s.sizeErr
}

// addStoredState adds the values from the state file.
func (c *capture) addStoredState() {
	l := c.files.log
	st := l.files.LastState()
	c.state.ExactErasures = st.Erasures
	st.EndErasure()
	c.state.Compaction, c.state.Erasures = st.Compaction, st.Erasures
	if l.opts.ReadOnly { // in a writable log, the stored values may be newer than the captured epoch
		c.state.Epochs = st.Epochs
		c.state.EpochMarks = st.Marks
	} else if st.Producers {
		c.state.Producers = true
	}
	c.state.KnownGaps, c.state.Joined = st.KnownGaps, st.Joined
	if l.files.Foreign() && l.opts.ReadOnly { // compute KnownGaps as opening the log for writing would
		c.state.KnownGaps = l.knownGaps(c.state.End)
	}
	if l.view.Load().Swaps == c.files.view.Swaps {
		// After a swap, FirstDirty and Packed describe newer segments than the captured set.
		c.state.FirstDirty, c.state.Packed = min(st.FirstDirty, c.state.End), min(st.Packed, c.state.End)
	}
}

// valid reports whether the bytes of the captured segments are unchanged. Closing the log invalidates
// the capture, because recovery may truncate the log when it is reopened. So does any change after which the
// names of the captured files can lead to other files.
func (f captureFiles) valid() bool {
	l := f.log
	return l.generation() == f.view.Generation && l.closed() == f.closed && l.life.next.Load() == nil && !l.life.deleted.Load()
}

// folder lists the files for a backup. If the argument `grown` is true, it lists only the active
// segment.
func (c *capture) folder(path string, topicID [16]byte, grown bool) (backup.FolderCapture, error) {
	state, set := c.state, c.files.view.Set
	if l := c.files.log; c.continuous && !l.shipping.sync {
		state.Unsynced = max(0, state.End-l.safeOffset())
	}
	folder := backup.FolderCapture{Path: path, Log: &state, TopicID: topicID, Grown: grown, Overtaken: c.overtaken && c.continuous}
	folder.Files = append(folder.Files, c.files.segmentSource(set.Active, c.activeSize))
	if grown {
		return folder, nil
	}
	l := c.files.log
	folder.Manifest, folder.Replaces = l.files.Manifest(), l.tiers.replaces
	if !c.continuous || !l.tiers.compared { // otherwise the store has no intact copy of them
		folder.Missing = slices.Concat(l.files.Findings.Missing, l.files.ReplacedOffsets())
	}
	err := l.files.CheckPath()
	from := int64(math.MinInt64)
	if v := c.files.view; !c.independent {
		folder.Remote = v.Remote
	} else if v.Offloads() {
		from, state.LocalStart = v.Local, 0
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
		return folder, fmt.Errorf("%w: %s: %v", backup.ErrChanged, path, cmp.Or(err, ErrTruncated))
	}
	return folder, err
}

func (f captureFiles) segmentSource(s *segment.Segment, size int64) backup.Source {
	l, sealed := f.log, s != f.view.Set.Active
	return backup.Source{
		Name: layout.LogName(s.Base()), Size: size, ID: segmentID{s, f.view.Generation}, Valid: f.valid,
		Sealed: sealed, Closed: !sealed && (f.closed || l.opts.ReadOnly),
		Open: func() (vfs.File, error) {
			file, err := l.opts.FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
			// A segment is removed from the set before another file can take its name. So if s is
			// still in the set, the opened file is the right file.
			if err == nil && (!l.set().Has(s) || l.closed() != f.closed) {
				return nil, errors.Join(backup.ErrChanged, file.Close())
			}
			if err == nil && runtime.GOOS == "windows" { // an open file would keep DeletePartition from renaming
				return vfs.Detach(l.opts.FS, file)
			}
			return file, err
		},
	}
}

func (f captureFiles) remoteSource(s *tier.Segment) backup.Source {
	a := tier.Access{Closed: f.log.life.stop, Scan: tier.ScanBytes, Until: s.Next}
	return backup.Source{
		Name: layout.LogName(s.BaseOffset), Size: s.Size, ID: s, Sealed: true,
		Open: func() (vfs.File, error) { return f.log.tiers.cache.Open(a, f.view.Remote, s), nil },
	}
}

// tail describes what was appended since the capture `last`, which the store has. It reads through the
// log's open descriptors, so it works after the directory was removed or made unreadable. The result is nil if
// the log has changed in a way that needs more than that.
func (c *capture) tail(path string, last captureFingerprint) (*capture, backup.FolderCapture) {
	f, set := last.files, c.files.view.Set
	if f.log != c.files.log || f.closed || !f.valid() || !set.Has(f.view.Set.Active) {
		return nil, backup.FolderCapture{}
	}
	if c.state.Epochs != last.state.Epochs || c.state.EpochMarks != last.state.EpochMarks { // it needs the epochs' checkpoint
		return nil, backup.FolderCapture{}
	}
	t := &capture{captureFingerprint: captureFingerprint{f, c.activeSize, last.state}}
	t.state.End, t.state.HighWatermark, t.state.LeaderEpoch = c.state.End, c.state.HighWatermark, c.state.LeaderEpoch
	t.state.Producers, t.state.KnownGaps = c.state.Producers, c.state.KnownGaps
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
func (c *capture) appendSmallFiles(files []backup.Source) ([]backup.Source, error) {
	l := c.files.log
	snapshot := func(offset, size int64) backup.Source {
		type id struct {
			log              *Log
			generation, size int64
		}
		return backup.Source{Name: layout.SnapshotName(offset), Size: size, ID: id{l, c.files.view.Generation, size}, Valid: c.files.valid}
	}
	for _, s := range c.queued {
		source := snapshot(s.Offset(), int64(len(s.Bytes())))
		source.Data = s.Bytes()
		files = append(files, source)
	}
	if c.recent != nil { // the file may be older or newer than the capture
		files = append(files, backup.Source{Name: producerstate.RecentName, Size: int64(len(c.recent)), Data: c.recent})
	}
	found, err := vfs.List(l.opts.FS, l.files.Path)
	for _, e := range found.Entries {
		f, _ := layout.ParseFile(e.Name())
		path := filepath.Join(l.files.Path, e.Name())
		switch queued := func(s *producerstate.Snapshot) bool { return s.Offset() == f.Base }; {
		case err != nil:
			return nil, err
		case f.State != layout.Live || e.IsDir():
		case f.Kind == layout.Snapshot && f.Base < c.state.LocalStart: // it is about to be removed, and no restore reads it
		case f.Kind == layout.Snapshot && f.Base <= c.state.End && !slices.ContainsFunc(c.queued, queued):
			var info fs.FileInfo
			if info, err = l.opts.FS.Stat(path); err == nil {
				source := snapshot(f.Base, info.Size())
				source.Open = backup.StaticSource(l.opts.FS, path, info.Size()).Open
				files = append(files, source)
			}
		case f.Kind == layout.LeaderEpochCheckpoint, f.Kind == layout.PartitionMetadata, f.Name == producerstate.RecentName && c.recent == nil:
			var data []byte
			if data, err = vfs.ReadFile(l.opts.FS, path, maxSmallFile); err == nil {
				files = append(files, backup.Source{Name: e.Name(), Size: int64(len(data)), Data: data})
			}
		}
	}
	return files, err
}

// shipped notifies the log that this capture has been uploaded to the remote store.
func (c *capture) shipped() {
	l := c.files.log
	if c.overtaken && l.logStart() <= c.state.End {
		l.shipping.overtaken.Store(false)
	}
	if m := l.files.Manifest(); len(m.Changes) > 0 && m.Shipped < c.state.Change {
		l.files.Note(manifest.Shipped(c.state.Change))
	}
	l.tiers.recorded.Store(c.files.view.Remote)
	l.noteShipped(c.state.End, c.files.view.Generation)
}

// noteRefusal stops the shipments of a log that the gate has refused, and returns the reason. If the open has
// compared the log with its copy, another open would not help, so the conflict is recorded for an operator.
func (l *Log) noteRefusal(r *backup.RefusedError) error {
	err := error(&doubtError{fmt.Errorf("the remote store refuses the log: %w; open it again, or run %s", r, scrub.RepairCommand(l.files.Path))})
	if l.tiers.compared && r.Damage == nil {
		err = errors.Join(err, l.files.RecordChange(manifest.Conflict, r.Offsets.First, r.Offsets.Next))
	}
	l.shipping.refused.Store(&err)
	return err
}
