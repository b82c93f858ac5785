package segment

import (
	"errors"
	"fmt"
	"os"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// ReindexOptions are choices for Reindex.
type ReindexOptions struct {
	// DryRun counts entries and writes nothing.
	DryRun bool
	// OverflowBelow is the base offset of the next segment if an old broker may have written this
	// segment, and otherwise 0. It applies to a batch whose relative offset overflows 32 bits. If the
	// batch's offsets are below OverflowBelow, the batch is valid and Reindex returns
	// ErrOffsetOverflow. Otherwise the batch counts as damage.
	OverflowBelow int64
	// Visit, if not nil, is called for every good batch. If it returns an error, Reindex stops and
	// leaves the indexes unchanged.
	Visit func(pos int64, b record.Batch) error
}

// Reindex rebuilds both indexes from the log of a segment that is not open, and leaves the segment
// sealed and closed. Damage in the log is skipped, not truncated. The result's Reason describes the
// first damage. If the entries do not fit, the interval is widened.
func (s *Segment) Reindex(o ReindexOptions) (Recovery, error) {
	if err := s.checkChangeable(); err != nil && !o.DryRun {
		return Recovery{}, err
	}
	s.open.Lock()
	defer s.open.Unlock()
	if err := s.closeFilesLocked(); err != nil { // a reader may have opened the files
		return Recovery{}, fmt.Errorf("reindex segment %d: %w", s.base, err)
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
	if err != nil {
		return Recovery{}, fmt.Errorf("reindex segment %d: %w", s.base, err)
	}
	s.open.log = f
	fi, err := f.Stat()
	var r Recovery
	if err == nil {
		s.size.Store(fi.Size())
		emptied := fi.Size() == 0 && s.hasEntries()
		p := replay{s: s, visit: o.Visit, overflowBelow: min(o.OverflowBelow, s.base+MaxSpan)}
		if o.DryRun {
			err = p.count()
			// Discard the largest timestamp that the dry run found, so that it is read from the
			// existing time index.
			s.forgetNewest()
		} else {
			err = p.rebuild()
		}
		r = p.out
		r.Emptied = emptied
	}
	if err := errors.Join(err, s.closeFilesLocked()); err != nil {
		return r, fmt.Errorf("reindex segment %d: %w", s.base, err)
	}
	return r, nil
}

// CutZeros truncates the log file to `end` bytes and fsyncs it. The segment must not be open. Reindex
// must have found only zeros after the position `end`.
func (s segmentHooks) CutZeros(end int64) error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	s.open.Lock()
	defer s.open.Unlock()
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDWR, 0)
	if err == nil {
		err = errors.Join(f.Truncate(end), f.Sync(), f.Close())
	}
	if err != nil {
		return fmt.Errorf("truncate segment %d: %w", s.base, err)
	}
	s.size.Store(end)
	return nil
}

// hasEntries reports whether the existing offset index has entries, which implies a non-empty log.
func (s *Segment) hasEntries() bool {
	ix, err := index.OpenReadOnly(s.indexPath(), s.base, s.indexOptions())
	if usable(ix, err, true) == nil {
		return false
	}
	defer ix.Close()
	return ix.Len() > 0
}

// rebuild writes the indexes to temporary files, fsyncs them and renames them into place. It does not
// write in place, because a partial index left by a crash would look complete. Damage in the log is
// skipped, so the indexes also cover the batches after the damage.
func (p *replay) rebuild() error {
	s, temp := p.s, layout.TempSuffix
	if *s.indexSuffix.Load() == layout.CleanedSuffix { // such a file is temporary itself
		temp = ""
	}
	offsets, times := s.indexOptions(), s.timeIndexOptions()
	offsets.FS, times.FS = s.likeLog(), s.likeLog()
	var err error
	s.open.index, err = index.Create(s.indexPath()+temp, s.base, offsets)
	p.offsets = s.open.index
	if err == nil {
		s.open.time, err = timeindex.Create(s.timeIndexPath()+temp, s.base, times)
		p.times = s.open.time
	}
	if err == nil {
		err = p.run(s.size.Load())
	}
	if s.open.index != nil {
		err = errors.Join(err, s.open.index.Trim(), s.open.index.Sync(), s.open.index.Close())
	}
	if s.open.time != nil {
		err = errors.Join(err, s.open.time.Trim(), s.open.time.Sync(), s.open.time.Close())
	}
	s.open.index, s.open.time = nil, nil
	for _, path := range []string{s.indexPath(), s.timeIndexPath()} {
		if err == nil && temp != "" {
			err = s.opts.FS.Rename(path+temp, path)
		}
	}
	if err == nil {
		return s.opts.FS.SyncDir(s.dir)
	}
	// Best effort: the next open removes any leftover temporary files.
	_ = vfs.RemoveIfExists(s.opts.FS, s.indexPath()+temp)
	_ = vfs.RemoveIfExists(s.opts.FS, s.timeIndexPath()+temp)
	return err
}

// likeLog returns the file system for a file that is derived from an existing log, and so gets its permissions.
func (s *Segment) likeLog() vfs.FS { return vfs.Like(s.opts.FS, s.LogPath()) }

// count is like rebuild, but only counts the entries and writes no files.
func (p *replay) count() error {
	p.offsets, p.times = new(countedOffsets), &countedTimes{last: -1}
	return p.run(p.s.size.Load())
}

// Index sizes in bytes. The entry sizes are part of the disk format and never change; the default
// maximum size may change.
const (
	indexEntrySize       = 8
	timeIndexEntrySize   = 12
	defaultIndexMaxBytes = 10 << 20
)

// offsetEntries and timeEntries are the index methods that a replay uses.
type (
	offsetEntries interface {
		Append(offset, position int64) error
		Len() int
	}
	timeEntries interface {
		MaybeAppend(timestamp, offset int64, closing bool) error
		Len() int
	}
)

// countedOffsets replaces an offset index in a dry run. It only counts the entries.
type countedOffsets struct{ n int }

func (c *countedOffsets) Len() int { return c.n }

func (c *countedOffsets) Append(_, _ int64) error {
	c.n++
	return nil
}

// countedTimes is like countedOffsets, but for a time index.
type countedTimes struct {
	n    int
	last int64
}

func (c *countedTimes) Len() int { return c.n }

func (c *countedTimes) MaybeAppend(timestamp, _ int64, _ bool) error {
	if timestamp > c.last {
		c.n++
		c.last = timestamp
	}
	return nil
}
