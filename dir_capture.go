package seglog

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

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// capture is a log at one moment, for a backup. Its files are read later without a lock, and each
// read then checks that the file is still the one that was captured.
type capture struct {
	captureMark
	queued    []*producerstate.Snapshot // not yet on disk
	overtaken bool
}

// captureMark changes whenever a backup of the log would.
type captureMark struct {
	files      captureFiles
	activeSize int64
	state      backup.Log
}

// captureFiles changes whenever a file other than the active segment may have.
type captureFiles struct {
	log    *Log
	view   *view
	epoch  int32
	queued int
	closed bool
}

// captureAll stops the appends to all logs for a moment, and notes where each one is. No append
// that it misses precedes one that it includes. Unless closed is set, a closed log is an error.
// still, if not nil, is called while the appends are stopped.
func captureAll(logs []*Log, closed bool, still func() bool) (at time.Time, all []capture, err error) {
	all = make([]capture, len(logs))
	for _, l := range logs {
		l.append.Lock()
	}
	at = time.Now()
	for i, l := range logs {
		if all[i], err = l.captureLocked(); err == nil && l.closed() && !closed {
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
		l.append.Unlock()
	}
	for i := 0; i < len(all) && err == nil; i++ {
		all[i].addStoredState()
	}
	return at, all, err
}

func (l *Log) captureLocked() (c capture, err error) {
	v, end := l.view.Load(), l.end.Load()
	c.files = captureFiles{l, v, l.epochs.Current(), len(l.producers.snapshots), l.closed()}
	c.queued, c.overtaken = slices.Clone(l.producers.snapshots), l.shipping.overtaken.Load()
	c.state = backup.Log{
		Start: min(v.start, end), End: end, HighWatermark: l.HighWatermark(), RecoveryPoint: v.set.Active.Base(),
		Producers: l.producers.any, LeaderEpoch: c.files.epoch,
	}
	if l.opts.ReadOnly { // it has not looked for producers
		c.state.Producers = !l.noProducers() || !l.writerClosed
	}
	c.activeSize, err = v.set.Active.Size()
	return c, err
}

// addStoredState adds the values of the state file. Reading them may wait for an fsync, so it
// happens while appends go on.
func (c *capture) addStoredState() {
	l := c.files.log
	st := l.files.StateNow()
	c.state.KnownGaps, c.state.Joined, c.state.Producers = st.KnownGaps, st.Joined, c.state.Producers || st.Producers
	if l.files.Foreign() && l.opts.ReadOnly { // as a writer's open would decide
		c.state.KnownGaps = l.unexplained(c.state.End)
	}
	if l.view.Load().swaps == c.files.view.swaps { // otherwise they describe newer segments
		c.state.FirstDirty, c.state.Packed = min(st.FirstDirty, c.state.End), min(st.Packed, c.state.End)
	}
}

// valid reports whether the bytes of the captured segments are unchanged. A log that is opened
// again may be truncated by its recovery.
func (f captureFiles) valid() bool {
	return f.log.generation() == f.view.generation && f.log.closed() == f.closed
}

// cut lists the files for a backup. With grown it lists only the active segment.
func (c *capture) cut(path string, topicID [16]byte, grown bool) (backup.Cut, error) {
	state, set := c.state, c.files.view.set
	cut := backup.Cut{Path: path, Log: &state, TopicID: topicID, Grown: grown, Overtaken: c.overtaken}
	cut.Files = append(cut.Files, c.files.segmentSource(set.Active, c.activeSize))
	if grown {
		return cut, nil
	}
	err := c.files.log.files.CheckPath()
	for s := range set.Ascending() {
		if s != set.Active && err == nil {
			var size int64
			size, err = s.Size()
			cut.Files = append(cut.Files, c.files.segmentSource(s, size))
		}
	}
	if err == nil {
		cut.Files, err = c.appendSmallFiles(cut.Files)
	}
	if !c.files.valid() || errors.Is(err, fs.ErrNotExist) {
		return cut, fmt.Errorf("%w: %s: %v", backup.ErrChanged, path, cmp.Or(err, ErrTruncated))
	}
	return cut, err
}

func (f captureFiles) segmentSource(s *segment.Segment, size int64) backup.Source {
	type id struct {
		segment    *segment.Segment
		generation int64
	}
	l, sealed := f.log, s != f.view.set.Active
	return backup.Source{
		Name: layout.LogName(s.Base()), Size: size, ID: id{s, f.view.generation}, Valid: f.valid,
		Sealed: sealed, Closed: !sealed && (f.closed || l.opts.ReadOnly),
		Open: func() (vfs.File, error) {
			file, err := l.opts.FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
			// A segment leaves the set before its name can pass to another file.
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

// appendSmallFiles adds the producer snapshots, and the other files that cannot be rebuilt.
// Indexes are left out, because a restore rebuilds them.
func (c *capture) appendSmallFiles(files []backup.Source) ([]backup.Source, error) {
	l := c.files.log
	snapshot := func(offset, size int64) backup.Source {
		type id struct {
			log              *Log
			generation, size int64
		}
		return backup.Source{Name: layout.SnapshotName(offset), Size: size, ID: id{l, c.files.view.generation, size}, Valid: c.files.valid}
	}
	for _, s := range c.queued {
		source := snapshot(s.Offset(), int64(len(s.Bytes())))
		source.Data = s.Bytes()
		files = append(files, source)
	}
	found, err := vfs.List(l.opts.FS, l.files.Path)
	for _, e := range found.Entries {
		f, _ := layout.ParseFile(e.Name())
		path := filepath.Join(l.files.Path, e.Name())
		switch queued := func(s *producerstate.Snapshot) bool { return s.Offset() == f.Base }; {
		case err != nil:
			return nil, err
		case f.State != layout.Live || e.IsDir():
		case f.Kind == layout.Snapshot && f.Base <= c.state.End && !slices.ContainsFunc(c.queued, queued):
			var info fs.FileInfo
			if info, err = l.opts.FS.Stat(path); err == nil {
				source := snapshot(f.Base, info.Size())
				source.Open = backup.StaticSource(l.opts.FS, path, info.Size()).Open
				files = append(files, source)
			}
		case f.Kind == layout.LeaderEpochCheckpoint, f.Kind == layout.PartitionMetadata, f.Name == checkpoint.GapsName:
			var data []byte
			if data, err = vfs.ReadFile(l.opts.FS, path, maxSmallFile); err == nil {
				files = append(files, backup.Source{Name: e.Name(), Size: int64(len(data)), Data: data})
			}
		}
	}
	return files, err
}

// shipped notifies the log that the remote store has this capture.
func (c *capture) shipped() {
	l := c.files.log
	if c.overtaken && l.logStart() <= c.state.End {
		l.shipping.overtaken.Store(false)
	}
	l.noteShipped(c.state.End, c.files.view.generation)
}
