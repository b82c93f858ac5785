package segment

import (
	"errors"
	"hash/crc32"
	"io/fs"
	"math"
	"time"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// A read-only segment opens its files by name, and a writer in another process may replace a file under
// the same name. The first open accepts any version of the log file. From then on readers hold
// positions in that file, so a reopen must find the same file. If it finds a different file, the reopen
// fails with fs.ErrNotExist, and the owning log lists the directory again.

// identity identifies the log file of a read-only segment. Segment.open guards it.
type identity struct {
	next int64 // base offset of the next segment, or 0; see Listed

	whole fs.FileInfo // the file's state before any truncation, or nil
	size  int64       // total size of the batches before any truncation

	opened fs.FileInfo // the file's state at the first open
	tail   uint32      // see tailChecksum

	shortened bool
	lostFrom  int64 // first lost offset; valid if `shortened` is true

	recorded recorded // also for a segment of a writer
}

// recorded says that a sealed segment with less than `size` bytes has lost those of the offsets that follow its batches.
type recorded struct {
	size    int64
	offsets OffsetRange
}

// Expect gives a sealed segment the size and the end offset that its log has recorded. If the file is shorter,
// readers get a *CorruptionError at its end. Call it before the segment is used.
func (s segmentHooks) Expect(size, end int64) {
	s.open.id.recorded = recorded{size, OffsetRange{First: s.base, Next: end}}
}

// Lacks makes readers get a *CorruptionError at the end of a sealed segment, for offsets before the next segment that
// are lost. Call it after Listed, and before the segment is used.
func (s segmentHooks) Lacks(lost OffsetRange) { s.open.id.recorded = recorded{math.MaxInt64, lost} }

// Listed stores info, the state of a read-only segment's log file in a directory listing. Call it
// before the segment is used. The argument `next` is the base offset of the following segment, or 0 if
// there is none. If there is a following segment, s is sealed and its file must not shrink. If the file
// does shrink, readers get a *CorruptionError for the lost offsets.
func (s segmentHooks) Listed(info fs.FileInfo, next int64) {
	s.listed, s.open.id = info, identity{next: next, whole: info, size: info.Size()}
}

// Follows carries over to s any evidence that the segment has lost data. The argument `earlier`
// represents the same segment in a previous directory listing. Call Follows after Listed.
// It also carries over the checksum of the aborted transactions, so that an unchanged list is checked only once.
func (s segmentHooks) Follows(earlier *Segment) {
	s.earlierSum = earlier.listSum.Load()
	if s.earlierSum == nil {
		s.earlierSum = earlier.earlierSum
	}
	earlier.open.RLock()
	was := earlier.open.id
	earlier.open.RUnlock()
	switch id := &s.open.id; {
	case was.next == 0 || id.next < was.next:
	case id.next == was.next && was.lostIn(s.listed):
		id.whole, id.size = was.whole, was.size
	case id.next > was.next && unchanged(earlier.listed, s.listed):
		// The next segment has disappeared. The file of s is unchanged, so compaction did not merge the
		// next segment's records into s.
		id.size = math.MaxInt64
	}
}

// Equals reports whether the already opened segment `earlier` can be used in place of s. That is the
// case if both segments are sealed and have the same file. Call Listed on s first.
func (s segmentHooks) Equals(earlier *Segment) bool {
	earlier.open.RLock()
	defer earlier.open.RUnlock()
	was := &earlier.open.id
	return was.opened != nil && was.next > 0 && was.next == s.open.id.next && was.recorded == s.open.id.recorded && s.Name() == earlier.Name() &&
		unchanged(was.opened, s.listed) && !earlier.outdated.Load()
}

// lostIn reports whether `now` describes the same file as id, but with fewer bytes.
func (id *identity) lostIn(now fs.FileInfo) bool {
	return id.next > 0 && now.Size() < id.size && vfs.SameFile(id.whole, now) && !Rewritten(now)
}

// Rewritten reports whether a log file may be the output of compaction or packing. Like Kafka's
// cleaner, these operations set the file's modification time to a whole millisecond, and Rewritten
// tests for that. A rewrite cannot be detected from the inode number, because ext4 reuses a removed
// file's inode for the next new file.
func Rewritten(log fs.FileInfo) bool { return log.ModTime().Nanosecond()%int(time.Millisecond) == 0 }

// ConfirmRewrite asks `known` whether the log knows of the rewrite that may have produced the file of a read-only
// segment, which may be newer than the log's listing. After the answer true, and for other files, it returns true without
// asking. The segment must be acquired.
func (s segmentHooks) ConfirmRewrite(known func() bool) bool {
	if !s.unconfirmed.Load() {
		return true
	}
	if !known() {
		return false
	}
	s.unconfirmed.Store(false)
	return true
}

// SameLog reports whether `was` and `now` describe the same log file, which may have been appended to
// or truncated in between.
func SameLog(was, now fs.FileInfo) bool {
	return unchanged(was, now) || vfs.SameFile(was, now) && !Rewritten(now)
}

func unchanged(was, now fs.FileInfo) bool {
	return vfs.SameFile(was, now) && was.Size() == now.Size() && was.ModTime().Equal(now.ModTime())
}

// CheckName returns an error that matches fs.ErrNotExist if the name of a read-only segment no
// longer leads to the file that is open. The segment must be acquired.
func (s segmentHooks) CheckName() error {
	if s.open.id.opened == nil {
		return nil
	}
	now, err := s.opts.FS.Stat(s.LogPath())
	if err == nil && !SameLog(s.open.id.opened, now) {
		// It may still be the same file: on a file system with millisecond timestamps, an append looks
		// like a rewrite.
		if held, _ := s.open.log.Stat(); held == nil || !SameLog(held, now) {
			return s.replaced()
		}
	}
	return err
}

func (s *Segment) replaced() error {
	s.outdated.Store(true)
	return &fs.PathError{Op: "reopen", Path: s.LogPath(), Err: fs.ErrNotExist}
}

// identifyLocked is the last step of opening a read-only segment. The argument `now` describes the log
// file. The first open records the file's identity, and later opens verify that identity.
func (s *Segment) identifyLocked(now fs.FileInfo, first bool) (err error) {
	id := &s.open.id
	if !first {
		if id.opened == nil {
			return nil
		}
		if !SameLog(id.opened, now) {
			return s.replaced()
		}
		if tail, err := s.tailChecksum(); err != nil {
			return s.CutShort(err)
		} else if tail != id.tail {
			return s.replaced()
		}
		return s.Hooks().CheckName()
	}
	// The file was replaced after the directory was listed. If the segment is this large, the rewrite
	// may have split it into several segments, and the listing would not include the additional
	// segments.
	if id.next > 0 && !SameLog(s.listed, now) && (id.next-s.base > math.MaxInt32 || now.Size() > MaxBytes/2) {
		return s.replaced()
	}
	if err := s.excludePreallocLocked(); err != nil {
		return err
	}
	if s.listed == nil {
		return nil
	}
	// A writer removes its preallocated space before it rolls past a gap. So if zeros follow the batches of a sealed
	// segment, any offset that is missing before the next segment is lost.
	cut, zeros := id.lostIn(now), id.next > 0 && s.size.Load() < now.Size()
	id.shortened = cut || zeros
	if id.shortened {
		s.forgetNewest() // the cached value covers only the remaining batches
		var c Scanner
		id.lostFrom = s.base
		c.Reset(s, s.trustedPosition(), s.size.Load())
		err = c.eachGood(func(h record.Summary) { id.lostFrom = h.LastOffset + 1 })
	}
	if !cut {
		id.whole, id.size = now, s.size.Load()
	}
	id.opened = now
	s.unconfirmed.Store(Rewritten(now))
	return errors.Join(err, s.noteTailLocked(), s.Hooks().CheckName()) // CheckName ensures that the indexes belong to this file
}

// noteTailLocked updates the tail checksum. Call it whenever the end of a read-only segment
// changes.
func (s *Segment) noteTailLocked() (err error) {
	if s.open.id.opened != nil {
		s.open.id.tail, err = s.tailChecksum()
	}
	return err
}

// tailChecksum returns a checksum of the last bytes of a rewritten log file, or 0 for other files. The
// checksum distinguishes two rewrites of a segment, which may have the same inode, size and
// modification time.
func (s *Segment) tailChecksum() (uint32, error) {
	if !Rewritten(s.open.id.opened) {
		return 0, nil
	}
	size := s.size.Load()
	tail := make([]byte, min(size, 4096))
	_, err := vfs.ReadFull(s.open.log, tail, size-int64(len(tail)))
	return crc32.ChecksumIEEE(tail), err
}

// IsAbsent reports whether the segment comes from OpenAbsent.
func (s segmentHooks) IsAbsent() bool { return s.absent }
