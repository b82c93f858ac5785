package segment

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// TruncateTo waits for reads in progress, then removes every batch whose last offset is >= offset. A
// batch that contains offset is removed entirely. The file is fsynced, because if a crash undid the
// truncation, a later append and an old batch could claim the same offsets.
func (s *Segment) TruncateTo(offset int64) error {
	s.open.Lock()
	defer s.open.Unlock()
	if err := s.truncateLocked(offset, nil, nil); err != nil {
		return fmt.Errorf("truncate segment %d to offset %d: %w", s.base, offset, err)
	}
	return nil
}

// ReplaceTail is like TruncateTo at the base offset of b followed by an append of b, but readers see no state in
// between. The segment must have a batch with that base offset. If `begin` is not nil, it is called just before
// the log file changes. Reads are excluded then, so it must not use the segment.
//
// A crash can leave neither batch, so the caller must have stored b elsewhere. A Log does that.
func (s *Segment) ReplaceTail(b record.Batch, begin func() error) error {
	s.open.Lock()
	defer s.open.Unlock()
	if err := s.replaceTailLocked(b, begin); err != nil {
		return fmt.Errorf("replace the tail of segment %d: %w", s.base, err)
	}
	return nil
}

func (s *Segment) replaceTailLocked(b record.Batch, begin func() error) error {
	if b.Size() == 0 {
		return record.ErrShort
	}
	if b.BaseOffset() < s.base || b.LastOffset() >= s.nextOffset {
		return fmt.Errorf("%w: the segment does not have the offsets %d to %d", ErrOrder, b.BaseOffset(), b.LastOffset())
	}
	if err := s.truncateLocked(b.BaseOffset(), b.Bytes(), begin); err != nil {
		return err
	}
	set := Set{Bytes: b.Bytes(), MaxTimestamp: b.MaxTimestamp()}
	return s.indexBatches(&set, s.size.Load()-int64(b.Size()), s.Newest())
}

// truncateLocked replaces the batches from offset on with `tail`, which may be empty.
func (s *Segment) truncateLocked(offset int64, tail []byte, begin func() error) error {
	if err := s.wakeLocked(); err != nil {
		return err
	}
	if !s.filesWritable() {
		return s.checkActive()
	}
	end := s.size.Load()
	pos, err := s.positionLocked(offset)
	if err != nil {
		return err
	}
	if err := s.memory.reset(); err != nil {
		return err
	}
	s.runs.Clear()
	// The indexes go first, so that a kill leaves no entry past the end of the log.
	err = errors.Join(s.truncateIndex(offset, pos), s.open.time.TruncateTo(offset))
	if err == nil && begin != nil {
		err = begin()
	}
	if err != nil {
		return err
	}
	if pos < end {
		if err := s.endWith(tail, pos); err != nil {
			return err
		}
	}
	if err := s.truncateAborted(offset); err != nil {
		return err
	}
	return s.findEndLocked()
}

// endWith durably makes the log file end with `tail` at pos. It writes first, so that the file has a batch at pos
// for a reader in another process, and so that the write can use the blocks of the old batch.
func (s *Segment) endWith(tail []byte, pos int64) error {
	if len(tail) > 0 {
		if _, err := vfs.WriteFull(s.open.log, tail, pos); err != nil {
			return err
		}
	}
	end := pos + int64(len(tail))
	if err := s.open.writer.cut(s.open.log, end); err != nil {
		return err
	}
	s.size.Store(end)
	return s.syncLog()
}

// truncateIndex removes the offset index entries whose offset is >= offset or whose position is >= pos.
// Both conditions are needed because an entry may hold any offset of its batch. So an entry may point
// at a removed batch even though the entry's offset is below the argument `offset`.
func (s *Segment) truncateIndex(offset, pos int64) error {
	for {
		if err := s.open.index.TruncateTo(offset); err != nil {
			return err
		}
		last, ok := s.open.index.Last()
		if !ok || last.Position < pos {
			return nil
		}
		offset = last.Offset
	}
}
