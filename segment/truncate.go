package segment

import (
	"errors"
	"fmt"
	"io"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// TruncateTo waits for reads in progress, then removes every batch whose last offset is >= offset. A
// batch that contains offset is removed entirely. The file is fsynced, because if a crash undid the
// truncation, a later append and an old batch could claim the same offsets.
func (s *Segment) TruncateTo(offset int64) error {
	s.open.Lock()
	defer s.open.Unlock()
	if err := s.truncateLocked(offset, nil); err != nil {
		return fmt.Errorf("truncate segment %d to offset %d: %w", s.base, offset, err)
	}
	return nil
}

// ReplaceTail is like TruncateTo at the base offset of b followed by an append of b, but readers see no state in
// between. The segment must have a batch with that base offset. It calls `begin` just before the log file changes,
// and `written` once the file has b. Reads are excluded then, so neither may use the segment. Both may be nil.
//
// A crash can leave neither batch, so the caller must have stored b elsewhere. A Log does that.
func (s segmentHooks) ReplaceTail(b record.Batch, begin func() error, written func()) error {
	s.open.Lock()
	defer s.open.Unlock()
	if err := s.replaceTailLocked(b, begin, written); err != nil {
		return fmt.Errorf("replace the tail of segment %d: %w", s.base, err)
	}
	return nil
}

func (s *Segment) replaceTailLocked(b record.Batch, begin func() error, written func()) error {
	if b.Size() == 0 {
		return record.ErrShort
	}
	if b.BaseOffset() < s.base || b.LastOffset() >= s.nextOffset {
		return fmt.Errorf("%w: the segment does not have the offsets %d to %d", ErrOrder, b.BaseOffset(), b.LastOffset())
	}
	err := s.truncateLocked(b.BaseOffset(), func(pos int64) (err error) {
		if begin != nil {
			err = begin()
		}
		if err == nil {
			err = s.overwrite(b.Bytes(), pos)
		}
		if err == nil && written != nil {
			written()
		}
		return err
	})
	if err != nil {
		return err
	}
	set := Set{Bytes: b.Bytes(), MaxTimestamp: b.MaxTimestamp()}
	return s.indexBatches(&set, s.size.Load()-int64(b.Size()), s.Newest())
}

// truncateLocked removes the batches from offset on. If writeTail is not nil, it overwrites the first of them.
func (s *Segment) truncateLocked(offset int64, writeTail func(pos int64) error) error {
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
	if err == nil && writeTail != nil {
		err = writeTail(pos)
		pos = s.size.Load()
	}
	if err != nil {
		return err
	}
	if pos < end || writeTail != nil {
		if err := s.open.writer.cut(s.open.log, pos); err != nil {
			return err
		}
		s.size.Store(pos)
		if err := s.syncLog(); err != nil {
			return err
		}
	}
	if err := s.truncateAborted(offset); err != nil {
		return err
	}
	if err := s.findEndLocked(); err != nil {
		return err
	}
	return s.checkUntimedLocked()
}

// checkUntimedLocked checks the batches after the last time index entry. A truncation takes the largest timestamp from
// their headers, so no later entry may claim that a damaged one is older. See replay.skip.
func (s *Segment) checkUntimedLocked() error {
	first := s.base
	if last, ok := s.lastTimeEntry(); ok {
		first = last.Offset + 1
	}
	var c Scanner
	err := s.SeekOffset(&c, first)
	for err == nil {
		if err = c.passChecked(); err == nil {
			first = c.last + 1
		}
	}
	if err == io.EOF {
		return nil
	} else if !errors.Is(err, ErrCorrupt) {
		return err
	}
	newest := s.Newest()
	newest.Offset = min(newest.Offset, first)
	s.forgetNewest() // and that it was checked
	s.setNewest(newest)
	s.inherited = true
	return nil
}

// overwrite writes a batch at pos, and makes it the last one. The file is truncated only afterwards, so that a
// reader in another process finds a batch at pos. A partial write is undone if possible.
func (s *Segment) overwrite(batch []byte, pos int64) error {
	old := make([]byte, min(int64(len(batch)), s.size.Load()-pos))
	if _, err := vfs.ReadFull(s.open.log, old, pos); err != nil {
		return err
	}
	if _, err := vfs.WriteFull(s.open.log, batch, pos); err != nil {
		_, _ = vfs.WriteFull(s.open.log, old, pos) // otherwise readers report the damage
		return err
	}
	s.size.Store(pos + int64(len(batch)))
	return nil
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
