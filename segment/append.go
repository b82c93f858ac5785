package segment

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// Set is one or more whole batches that are written together.
type Set struct {
	// Bytes are the batches, with their final offsets; see record.BuilderOptions.BaseOffset.
	Bytes []byte
	// LastOffset is the last offset of the last batch. It may be left 0.
	LastOffset int64
	// MaxTimestamp is the largest timestamp of the set, and
	// OffsetOfMaxTimestamp the last offset of the earliest batch that has it. Append reads both from the batches.
	MaxTimestamp         int64
	OffsetOfMaxTimestamp int64
	// Aborted lists the transactions that are ended by ABORT markers in the set.
	Aborted []AbortedTxn
	// Journaled is a hint that another file makes the set durable, so the segment is synced only rarely.
	Journaled bool
}

// Fits reports whether a set that ends at lastOffset can be addressed by this
// segment's 32-bit relative offsets.
func (s *Segment) Fits(lastOffset int64) bool {
	d := lastOffset - s.base
	return d >= 0 && d <= math.MaxInt32
}

// Append writes a set at the end of the log. Each batch that begins more than IndexIntervalBytes after
// the last index entry gets an entry in both indexes, until one of them is full; see IndexesFull. An entry
// holds the batch's last offset and its position. The first batch of a segment never gets one.
//
// The segment must be active, and the offsets must rise from NextOffset on, or the error matches ErrOrder.
// Gaps are allowed. Checksums are not verified.
//
// Append is atomic: after a failed or short write it truncates the file to its previous length, and
// the caller may retry. The error matches ErrAppendNotUndone if that truncation fails too, or if
// the files were damaged externally and cannot be repaired.
func (s *Segment) Append(set Set) error {
	if err := cmp.Or(s.checkActive(), s.describe(&set)); err != nil {
		return fmt.Errorf("append to segment %d: %w", s.base, err)
	}
	return s.write(&set)
}

// AppendValidated is Append for a caller that has validated the batches and filled in all fields of the set, as
// a Log has. It does not parse the batches again.
func (s *Segment) AppendValidated(set *Set) error {
	if err := s.checkActive(); err != nil {
		return fmt.Errorf("append to segment %d: %w", s.base, err)
	}
	if !s.Fits(set.LastOffset) {
		return fmt.Errorf("append to segment %d up to offset %d: %w", s.base, set.LastOffset, ErrOffsetOverflow)
	}
	if set.LastOffset < s.nextOffset {
		return fmt.Errorf("append to segment %d up to offset %d: %w", s.base, set.LastOffset, ErrOrder)
	}
	return s.write(set)
}

// write appends a set that is valid.
func (s *Segment) write(set *Set) error {
	pos := s.size.Load()
	if int64(len(set.Bytes)) > MaxBytes-pos {
		return fmt.Errorf("append %d bytes to segment %d of %d bytes: %w", len(set.Bytes), s.base, pos, ErrFull)
	}
	if err := s.Hooks().Wake(); err != nil {
		return err
	}
	s.touch()
	indexed := s.needsEntry(set.Bytes, pos)
	if indexed { // reserve index space first, so a full disk fails before the log is written
		err := errors.Join(s.completeIndexes(), s.open.index.Reserve(), s.open.time.Reserve())
		if errors.Is(err, index.ErrFault) {
			err = s.rebuildFaultedIndexes()
		}
		if err != nil {
			return fmt.Errorf("append to segment %d: %w", s.base, err)
		}
	}
	if err := s.open.writer.write(s.open.log, set.Bytes, pos, s.synced.Load(), s.opts.AheadBytes, set.Journaled); err != nil {
		return s.undoWrite(pos, s.logFault(err))
	}
	if len(set.Aborted) > 0 {
		if err := s.appendAborted(set.Aborted); err != nil {
			return s.undoWrite(pos, err)
		}
	}
	before := s.newest.TimestampOffset // no lock needed: only the writer changes s.newest in an active segment
	newest := before
	newest.raise(set.MaxTimestamp, set.OffsetOfMaxTimestamp)
	if indexed {
		if err := s.indexBatches(set, pos, before); err != nil {
			return s.undoWrite(pos, errors.Join(err, s.takeBackEntries(), s.takeBackAborted(set.Aborted)))
		}
	}
	if pos == 0 {
		s.anchor = set.MaxTimestamp
	}
	s.nextOffset = set.LastOffset + 1
	s.size.Store(pos + int64(len(set.Bytes)))
	// Publish the newest timestamp last, because a reader that sees it must be able to find its batch.
	if newest != before {
		s.setNewest(newest)
	}
	return nil
}

// logFault converts err into a *CorruptionError if err is the logWriter's report that the file was
// changed externally. It returns other errors unchanged.
func (s *Segment) logFault(err error) error {
	if errors.Is(err, index.ErrFault) {
		return s.corrupt(s.size.Load(), 0, -1, -1, err)
	}
	return err
}

func (s *Segment) undoWrite(pos int64, cause error) error {
	if err := s.open.writer.undo(s.open.log, pos); err != nil {
		return errors.Join(
			fmt.Errorf("append to segment %d: %w: %w", s.base, ErrAppendNotUndone, cause), err)
	}
	return fmt.Errorf("append to segment %d: %w", s.base, cause)
}

// needsEntry reports whether one of the batches gets an index entry if they are written at pos.
func (s *Segment) needsEntry(batches []byte, pos int64) bool {
	if pos+int64(len(batches))-s.lastIndexed <= s.opts.IndexIntervalBytes || s.IndexesFull() {
		return false
	}
	last, _ := s.open.index.Last()
	s.lastIndexed = last.Position
	for pos-s.lastIndexed <= s.opts.IndexIntervalBytes {
		frame, err := record.ParseFrame(batches)
		if err != nil || frame.Size >= len(batches) {
			return false
		}
		batches = batches[frame.Size:]
		pos += int64(frame.Size)
	}
	return true
}

// indexBatches adds the entries for the set at pos. newest is the largest timestamp before it.
func (s *Segment) indexBatches(set *Set, pos int64, newest TimestampOffset) error {
	last, _ := s.open.index.Last()
	for at := 0; at < len(set.Bytes) && !s.IndexesFull(); {
		h, err := record.Summarize(set.Bytes[at:])
		if err != nil {
			return err
		}
		newest.raise(min(h.MaxTimestamp, set.MaxTimestamp), h.LastOffset) // no entry may be above the closing one
		if position := pos + int64(at); position-last.Position > s.opts.IndexIntervalBytes {
			last = index.Entry{Offset: h.LastOffset, Position: position}
			if err := s.addIndexEntry(last, newest); err != nil {
				return err
			}
		}
		at += h.Size
	}
	s.lastIndexed = last.Position
	return nil
}

func (s *Segment) addIndexEntry(e index.Entry, newest TimestampOffset) error {
	if err := s.open.index.Append(e.Offset, e.Position); err != nil || newest.Timestamp < 0 {
		return err
	}
	return s.open.time.MaybeAppend(newest.Timestamp, newest.Offset, false)
}

// takeBackEntries removes the index entries of a set whose append has failed.
func (s *Segment) takeBackEntries() error {
	return errors.Join(s.open.index.TruncateTo(s.nextOffset), s.open.time.TruncateTo(s.nextOffset))
}

// Newest returns the largest timestamp appended to this segment so far, and the last offset of the
// earliest batch with that timestamp. It returns {-1, base} if there is no timestamp. The result covers
// all batches only if the segment is writable, so readers must use LargestTimestamp instead.
func (s *Segment) Newest() TimestampOffset {
	s.newest.Lock()
	defer s.newest.Unlock()
	return s.newest.TimestampOffset
}

// Seal makes the segment reject further appends. It also adds the closing entry to the time index,
// which is the entry for the segment's largest timestamp, and removes the preallocated space of the log file.
// Seal can run under the append lock, because it does not wait for readers and fsyncs only if the disk is full.
// Trim does the remaining work.
func (s *Segment) Seal() error {
	if !s.is(active) {
		return nil
	}
	if s.open.parked { // Park has written the closing entry
		s.become(sealed)
		return nil
	}
	_ = s.completeIndexes() // if this fails, the next open of the log rebuilds the indexes
	err := s.closingEntry()
	if errors.Is(err, index.ErrFault) {
		if err = s.rebuildFaultedIndexes(); err == nil {
			err = s.closingEntry()
		}
	}
	if err == nil {
		err = s.cutZeros()
	}
	if err != nil {
		return fmt.Errorf("seal segment %d: %w", s.base, err)
	}
	s.become(sealed)
	return nil
}

// cutZeros must come before the first append to the next segment: after a kill, Kafka takes zeros for damage, and
// deletes all later segments. It fails only if the file is unusable. Trim repeats a call that has failed otherwise.
func (s *Segment) cutZeros() error {
	cut, err := s.open.writer.trim(s.open.log, s.size.Load())
	s.cutUnsynced = s.cutUnsynced || cut
	if s.open.writer.fault == nil {
		return nil
	}
	return s.logFault(err)
}

func (s *Segment) closingEntry() error {
	n := s.Newest()
	if n.Timestamp < 0 || s.open.time == nil {
		return nil
	}
	err := s.open.time.MaybeAppend(n.Timestamp, n.Offset, true)
	if !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	// The preallocated space may have filled the disk. Release it and retry.
	s.trimming.Lock()
	defer s.trimming.Unlock()
	if err := s.trimLog(); err != nil {
		return err
	}
	return s.open.time.MaybeAppend(n.Timestamp, n.Offset, true)
}

// Trim removes the preallocated space from the files of a sealed segment and fsyncs them; from then
// on they are assumed to be complete. Any goroutine may call it, concurrently with reads. It does
// nothing if the segment has become writable again.
func (s *Segment) Trim() error {
	if parked, err := s.trimParked(); parked {
		return err
	}
	if err := s.Acquire(); err != nil {
		return err
	}
	defer s.Release()
	s.trimming.Lock()
	defer s.trimming.Unlock()
	if !s.is(sealed) {
		return nil
	}
	if err := s.trimLog(); err != nil {
		return fmt.Errorf("trim segment %d: %w", s.base, err)
	}
	if s.open.index == nil || s.open.time == nil {
		return nil // a full disk prevented the index rebuild; the next open retries
	}
	if s.open.index.Faulted() || s.open.time.Faulted() {
		// Do not trim. An index that had a memory fault is removed on close and rebuilt later.
		return nil
	}
	err := errors.Join(s.open.index.Trim(), s.open.time.Trim())
	if err == nil {
		err = errors.Join(s.syncIndexes(s.open.index.Sync, s.open.time.Sync), s.syncAborted())
	}
	if err != nil {
		return fmt.Errorf("trim indexes of segment %d: %w", s.base, err)
	}
	s.become(trimmed)
	return nil
}

// syncIndexes fsyncs both indexes. A failed fsync is never retried; see ErrSyncFailed. After a failure
// the segment never reaches the mode `trimmed`, so the next open rebuilds its indexes. The caller holds
// s.trimming.
func (s *Segment) syncIndexes(offsets, times func() error) error {
	if s.indexesUnsynced == nil {
		s.indexesUnsynced = errors.Join(offsets(), times())
	}
	return s.indexesUnsynced
}

// trimLog removes the preallocated space after the end of the log and fsyncs, because the
// truncation must be durable before the segment is treated as complete. The caller holds
// s.trimming, or holds s.open exclusively.
func (s *Segment) trimLog() error {
	cut, err := s.open.writer.trim(s.open.log, s.size.Load())
	s.cutUnsynced = s.cutUnsynced || cut
	if err == nil && s.cutUnsynced {
		err = s.syncLog()
		s.cutUnsynced = err != nil
	}
	return s.logFault(err)
}

// Activate makes the segment writable: it opens the files for writing and preallocates the indexes. To
// find the end of the log, it reads only the batches that start at or after the last index entry. If
// the tail of the file cannot be trusted, call Recover instead.
func (s *Segment) Activate() error {
	s.open.Lock()
	defer s.open.Unlock()
	if s.is(retired) {
		return ErrRetired
	}
	return s.activateLocked()
}

func (s *Segment) activateLocked() error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	if err := s.openForWritingLocked(); err != nil {
		return fmt.Errorf("open segment %d: %w", s.base, err)
	}
	if err := s.findEndLocked(); err != nil {
		s.closeFilesLocked()
		return fmt.Errorf("open segment %d: %w", s.base, err)
	}
	s.inherited = s.size.Load() > 0
	s.startWriting()
	s.setOpen(true)
	return nil
}

// startWriting marks the segment active. The caller holds s.open exclusively, or has not shared the
// segment yet.
func (s *Segment) startWriting() {
	s.become(active)
	s.open.parked = false
}

func (s *Segment) openForWritingLocked() error {
	if err := s.closeFilesLocked(); err != nil { // a reader may have opened the files
		return err
	}
	if err := s.openFilesLocked(true); err != nil { // repairs the indexes if need be
		return err
	}
	if err := s.closeFilesLocked(); err != nil {
		return err
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	s.open.log = f
	s.open.index, err = index.Open(s.indexPath(), s.base, s.indexOptions())
	if err == nil {
		s.open.time, err = timeindex.Open(s.timeIndexPath(), s.base, s.timeIndexOptions())
	}
	if err == nil {
		err = s.openTxnIndex(true)
	}
	if err == nil {
		err = errors.Join(s.open.index.Grow(), s.open.time.Grow())
	}
	if err != nil {
		s.closeFilesLocked()
		return err
	}
	return nil
}

// rebuildFaultedIndexes rebuilds the indexes of the active segment after their files were truncated
// externally while mapped. If it fails, the segment accepts no more appends.
func (s *Segment) rebuildFaultedIndexes() error {
	s.open.Lock()
	defer s.open.Unlock()
	err := s.closeFilesLocked()
	if err == nil {
		err = s.activateLocked()
	}
	if err != nil {
		s.become(sealed)
		return fmt.Errorf("%w: %w", ErrAppendNotUndone, err)
	}
	return nil
}

// Reactivate makes a sealed segment writable again. Unlike Activate it may be
// called while the segment is being read.
func (s segmentHooks) Reactivate() error {
	s.open.Lock()
	defer s.open.Unlock()
	if s.is(retired) {
		return ErrRetired
	}
	if s.is(active) {
		return nil
	}
	if s.open.isOpen {
		if err := s.closeFilesLocked(); err != nil {
			return fmt.Errorf("open segment %d: %w", s.base, err)
		}
	}
	return s.activateLocked()
}
