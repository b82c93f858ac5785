package segment

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/timeindex"
)

// A Mark is a recovery checkpoint: the state that recovery would have after reading a segment up to
// Position. Recovery can resume from it; see RecoverOptions.From. The fields are written to disk in
// this order.
type Mark struct {
	Base, Position, NextOffset int64
	Anchor                     int64 // see RollAnchor
	Newest                     TimestampOffset
	LastIndexed                int64 // position in the last entry of the offset index
	// Unsure is a lower bound on Recovery.Unsure for a recovery that resumes from this checkpoint.
	Unsure int64
	// Ending is the checksum of the last bytes of the log before Position. Offsets, Times and Aborted
	// are the checksums of the three index files, each from its start. Aborted.Length is -1 if the
	// segment has no list of aborted transactions.
	Ending, Offsets, Times, Aborted Checksum
	// Sealed means that only unused preallocated space follows Position.
	Sealed bool
}

// Checksum is the CRC-32C of some bytes.
type Checksum struct {
	Length int64
	CRC    uint32
}

const endingBytes = 4 << 10

// extend updates c to be the checksum of the file's bytes in [start, start+length). It reads only the
// bytes that c does not cover yet.
func (c *Checksum) extend(fsys vfs.FS, path string, start, length int64) error {
	if length < c.Length {
		*c = Checksum{}
	}
	if length == c.Length {
		return nil
	}
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	buf := sumBuffers.Get().(*[seekChunk]byte)
	defer sumBuffers.Put(buf)
	for err == nil && c.Length < length {
		b := buf[:min(seekChunk, length-c.Length)]
		if _, err = vfs.ReadFull(f, b, start+c.Length); err == nil {
			*c = Checksum{c.Length + int64(len(b)), crc32c.Update(c.CRC, b)}
		}
	}
	return errors.Join(err, f.Close())
}

var sumBuffers = sync.Pool{New: func() any { return new([seekChunk]byte) }}

// sumFiles updates the checksums in m. The log's checksum then ends at m.Position, and each index
// checksum covers the given number of bytes.
func (s *Segment) sumFiles(m *Mark, offsets, times, aborted int64) error {
	ending := min(m.Position, endingBytes)
	m.Aborted.Length = max(m.Aborted.Length, 0)
	err := errors.Join(
		m.Ending.extend(s.opts.FS, s.LogPath(), m.Position-ending, ending),
		m.Offsets.extend(s.opts.FS, s.indexPath(), 0, offsets),
		m.Times.extend(s.opts.FS, s.timeIndexPath(), 0, times),
		m.Aborted.extend(s.opts.FS, s.txnIndexPath(), 0, max(aborted, 0)))
	if aborted < 0 {
		m.Aborted.Length = -1
	}
	return err
}

var errIndexesIncomplete = errors.New("the indexes are incomplete")

// Mark returns a checkpoint for the current end of the segment. This process must have written or
// recovered the segment. The argument `unsure` is the number of bytes at the end of the log that must
// be rewritten after a crash. Only the writer may call Mark. Mark does not fsync.
func (s segmentHooks) Mark(unsure int64) (Mark, error) {
	if err := s.Acquire(); err != nil {
		return Mark{}, err
	}
	defer s.Release()
	offsets, times := s.open.index, s.open.time
	if s.indexesOwed || offsets == nil || times == nil || offsets.Faulted() || times.Faulted() {
		return Mark{}, errIndexesIncomplete
	}
	if s.checkpoint == nil {
		s.checkpoint = &Mark{Base: s.base}
	}
	m := s.checkpoint
	if size := s.size.Load(); size != m.Position {
		m.Position, m.Ending = size, Checksum{}
	}
	last, _ := offsets.Last()
	m.NextOffset, m.Anchor, m.Newest, m.LastIndexed, m.Sealed = s.nextOffset, s.anchor, s.Newest(), last.Position, !s.is(active)
	m.Unsure = 0
	if unsure < m.Position {
		m.Unsure = m.Position
		if e, ok := offsets.UpperBound(m.Position - unsure); ok {
			m.Unsure = e.Position
		}
	}
	aborted := int64(-1)
	if s.open.aborted.usesFile() {
		aborted = int64(s.open.txn.Len()) * txnindex.EntrySize
	}
	err := s.sumFiles(m, int64(offsets.Len())*indexEntrySize, int64(times.Len())*timeIndexEntrySize, aborted)
	return *m, err
}

// SyncMarked fsyncs the log and the indexes, which makes the data of every earlier checkpoint durable.
// It may run concurrently with Append.
func (s segmentHooks) SyncMarked() error {
	if err := s.Acquire(); err != nil {
		return err
	}
	defer s.Release()
	s.trimming.Lock()
	defer s.trimming.Unlock()
	// A parked segment needs no fsync: its log was fsynced before parking, and Matches verifies its
	// indexes.
	if s.open.onlyRead {
		return nil
	}
	if err := s.syncLog(); err != nil {
		return err
	}
	if s.is(trimmed) { // Trim has fsynced the indexes, but not always the log
		return nil
	}
	if err := s.syncIndexes(s.open.index.Sync, s.open.time.Sync); err != nil {
		return err
	}
	err := s.syncFile(s.txnIndexPath())
	s.listDoubted = s.listDoubted || err != nil && !vfs.IsShortage(err)
	return err
}

// Matches reports whether the parts of the files that m covers are unchanged since m was created, so
// that recovery can resume from m. It reads the indexes and one page of the log.
func (s segmentHooks) Matches(m Mark) bool {
	if m.Base != s.base || m.NextOffset < s.base || min(m.Unsure, m.Offsets.Length, m.Times.Length) < 0 || m.Unsure > m.Position {
		return false
	}
	// Recovery needs a free slot for the closing time index entry. There may be none if IndexMaxBytes was
	// lowered after m was created.
	if m.Times.Length+timeIndexEntrySize > int64(cmp.Or(s.opts.IndexMaxBytes, defaultIndexMaxBytes)) {
		return false
	}
	// The segment had no .txnindex file when m was created. If it has one now, that file may be
	// incomplete.
	if m.Aborted.Length < 0 {
		if _, err := s.opts.FS.Stat(s.txnIndexPath()); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	if m.Sealed && !s.endsAt(m.Position) {
		return false
	}
	now := m
	now.Ending, now.Offsets, now.Times, now.Aborted = Checksum{}, Checksum{}, Checksum{}, Checksum{}
	return s.sumFiles(&now, m.Offsets.Length, m.Times.Length, m.Aborted.Length) == nil && now == m
}

// endsAt reports whether no batch begins at a position.
func (s *Segment) endsAt(position int64) bool {
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close() // nothing was written
	info, err := f.Stat()
	return err == nil && (info.Size() < position+lengthEnd || unused(f, position))
}

// startAt initializes the replay to resume from m.
func (p *replay) startAt(m *Mark, end int64) {
	p.s.nextOffset, p.s.anchor = m.NextOffset, m.Anchor
	p.newest, p.out.Unsure = m.Newest, m.Unsure
	// The last timestamp in the time index is unknown, so the first planned entry is assumed to need a slot.
	p.plan = p.s.planIndexes(p.s.indexEndAt(int(m.Offsets.Length/indexEntrySize), int(m.Times.Length/timeIndexEntrySize), m.LastIndexed, -1))
	if m.NextOffset <= p.recovery.Durable {
		p.out.Unsure = m.Position
	}
	// Skip the preallocated space, because reading it in each of many segments would be slow.
	if m.Sealed {
		end = min(end, m.Position+endingBytes)
	}
	p.walk.Reset(p.s.open.log, p.s.base, m.Position, end)
	p.walk.last = m.NextOffset - 1
}

// resumeIndexes truncates the indexes to their lengths at m and opens them for writing.
func (s *Segment) resumeIndexes(m Mark) (err error) {
	err = errors.Join(
		s.cutIndex(s.indexPath(), os.O_CREATE, m.Offsets.Length),
		s.cutIndex(s.timeIndexPath(), os.O_CREATE, m.Times.Length),
		s.cutIndex(s.txnIndexPath(), 0, max(m.Aborted.Length, 0)))
	if err == nil {
		s.open.index, err = index.Open(s.indexPath(), s.base, s.indexOptions())
	}
	if err == nil {
		s.open.time, err = timeindex.Open(s.timeIndexPath(), s.base, s.timeIndexOptions())
	}
	if err == nil {
		err = s.openTxnIndex(true)
	}
	if m.Aborted.Length >= 0 {
		s.open.aborted = listOnDisk
	}
	s.checkpoint = &m
	return err
}

// cutIndex truncates an index to length bytes and rewrites those bytes; Rewrite explains why.
func (s *Segment) cutIndex(path string, flag int, length int64) error {
	f, err := s.opts.FS.OpenFile(path, os.O_RDWR|flag, 0o644)
	if errors.Is(err, fs.ErrNotExist) && length == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	// Ignore a full disk, because opening a log must succeed even then.
	if err = writeAgain(f, 0, length); vfs.IsNoSpace(err) {
		err = nil
	}
	return errors.Join(err, f.Truncate(length), f.Close())
}
