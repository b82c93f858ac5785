package repair

import (
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// batchFilter separates the good batches of a segment from the bad ranges, based on Verify's findings.
// It also checks each good batch again: the checksum must be valid, and the offsets must be above those
// of the previous batch and below those of the next segment.
type batchFilter struct {
	f *findings
	i int // index of the segment

	// good is called with each good batch and the offset of its first record. The batch is valid only
	// during the call.
	good func(b record.Batch, first int64) error
	// bad is called with each range between good batches. It may be nil.
	bad func(DamagedRange) error

	log    vfs.File
	walk   segment.Walker
	it     record.Iterator
	floor  int64         // lower offsets belong to an earlier segment
	next   int64         // offset after the last good batch
	limit  int64         // where the next segment begins
	damage *DamagedRange // the range being collected, or nil
	parts  int           // number of bad ranges merged into damage
	split  bool          // offsets overflow the segment, so it must be split
}

// errChanged means that a second read of the log returned different data.
var errChanged = errors.New("the log changed while it was read")

// eachGoodBatch sends the log of segment i through a batchFilter.
func (f *findings) eachGoodBatch(i int, good func(record.Batch, int64) error, bad func(DamagedRange) error) (*batchFilter, error) {
	s := &batchFilter{f: f, i: i, good: good, bad: bad, floor: f.floor(i), next: f.floor(i), limit: f.limit(i)}
	return s, s.eachGoodBatch()
}

func (s *batchFilter) eachGoodBatch() error {
	log, err := s.f.open(s.i)
	if err != nil {
		return err
	}
	s.log = log
	defer s.it.Close()
	return errors.Join(s.run(), log.Close())
}

func (f *findings) open(i int) (vfs.File, error) {
	return f.view.OpenFile(f.path(i), os.O_RDONLY, 0)
}

func (s *batchFilter) run() error {
	if s.f.jobs != 1 {
		s.walk.Ahead().Begin(ahead.Options{})
		defer s.walk.Ahead().End()
	}
	pos := int64(0)
	for _, bad := range s.f.bad[s.f.dir.Bases[s.i]] {
		if err := s.region(pos, bad.pos); err != nil {
			return err
		}
		if err := s.badRange(bad); err != nil {
			return err
		}
		pos = bad.end
	}
	if err := s.region(pos, s.f.sizes[s.i]); err != nil {
		return err
	}
	if s.limit == math.MaxInt64 {
		return s.report(-1)
	}
	return s.report(s.limit - 1)
}

// region reads the byte range [from, to), in which Verify found only good batches.
func (s *batchFilter) region(from, to int64) error {
	s.walk.Reset(s.log, s.f.dir.Bases[s.i], from, to)
	for s.walk.Next() {
		if s.f.ctx.Err() != nil {
			return waiting.Err(s.f.ctx)
		}
		part := s.walk.Part()
		s.f.advanced(part.Size)
		if part.Kind != segment.Whole {
			if s.f.writer && s.f.last(s.i) && to == s.f.sizes[s.i] {
				return nil // being written
			}
			return fmt.Errorf("%s: position %d: %w: %w", s.f.name(s.i), part.Position, errChanged, part.Err)
		}
		b, err := s.walk.Batch()
		if err != nil {
			return err
		}
		if err := s.batch(b, part.Position); err != nil {
			return err
		}
	}
	return s.walk.Err()
}

func (s *batchFilter) batch(b record.Batch, pos int64) error {
	first, err := b.FirstOffset(&s.it)
	if err != nil {
		first = b.BaseOffset() // a legacy batch that cannot be decompressed
	}
	last, size := b.LastOffset(), int64(b.Size())
	switch {
	case first < s.floor:
		return s.reject(pos, size, "segment_overlap", fmt.Sprintf("the batch begins at offset %d, but the previous segment ends at %d", first, s.floor-1))
	case first < s.next:
		return s.reject(pos, size, "offset_order", fmt.Sprintf("the batch begins at offset %d, but the previous batch ends at %d", first, s.next-1))
	case last >= s.limit:
		return s.reject(pos, size, "segment_overlap", fmt.Sprintf("the batch ends at offset %d, but the next segment begins at %d", last, s.limit))
	}
	if err := s.report(first - 1); err != nil {
		return err
	}
	s.next = last + 1
	return s.good(b, first)
}

// badRange skips a bad range. There is one exception: an old broker may have written a valid batch
// whose relative offset overflows 32 bits. Such a batch is kept, and the segment is split.
func (s *batchFilter) badRange(bad badRange) error {
	if bad.kind == "offset_range" {
		rising, err := s.rising(bad)
		if err != nil {
			return err
		}
		if rising {
			s.split = true
			return s.region(bad.pos, bad.end)
		}
	}
	if bad.kind == "crc_mismatch" {
		// Read it again: the bit may have flipped in memory or in transit, not on disk.
		s.walk.Reset(s.log, s.f.dir.Bases[s.i], bad.pos, bad.end)
		if s.walk.Next() && s.walk.Part().Kind == segment.Whole {
			return fmt.Errorf("%s: position %d: a checksum failed, but matched on a second read: %w", s.f.name(s.i), bad.pos, errChanged)
		}
		if err := s.walk.Err(); err != nil {
			return err
		}
	}
	s.f.advanced(bad.end - bad.pos)
	return s.reject(bad.pos, bad.end-bad.pos, bad.kind, bad.reason)
}

// rising reports whether the base offset is correct in a batch whose offsets overflow its segment. No
// checksum covers the base offset, so rising compares it with the next batch or the next segment. For
// the last batch of the log, rising applies the same rule as Open: the offset is accepted only if an
// old broker may have written the batch.
func (s *batchFilter) rising(bad badRange) (bool, error) {
	base := s.f.dir.Bases[s.i]
	s.walk.Reset(s.log, base, bad.pos, s.f.sizes[s.i])
	if !s.walk.Next() || s.walk.Part().Kind != segment.Whole {
		return false, s.walk.Err()
	}
	last := s.walk.Part().Summary.LastOffset
	for s.walk.Next() {
		if next := s.walk.Part(); next.Kind == segment.Whole {
			return next.Summary.BaseOffset > last, nil
		}
	}
	if s.limit < math.MaxInt64 {
		return last < s.limit, s.walk.Err()
	}
	// An interrupted repair leaves a state file whose recovery point is the log end.
	believed := !s.f.log.HasOwnState() || last < s.f.log.State.RecoveryPoint
	return believed && last-base < segment.MaxSpan, s.walk.Err()
}

// reject adds bytes to the current damaged range.
func (s *batchFilter) reject(pos, length int64, kind, reason string) error {
	if s.damage == nil {
		s.damage = &DamagedRange{File: s.f.name(s.i), Position: pos, FirstOffset: s.next, Kind: kind, Reason: reason}
		s.parts = 0
	}
	s.damage.Length = pos + length - s.damage.Position
	s.parts++
	return nil
}

// report passes the current damaged range to s.bad. lastOffset is the highest offset that a record in
// the range may have had.
func (s *batchFilter) report(lastOffset int64) error {
	d := s.damage
	if d == nil {
		return nil
	}
	s.damage = nil
	d.LastOffset = lastOffset
	if s.parts > 1 {
		d.Reason += fmt.Sprintf(" (the first of %d damaged ranges)", s.parts)
	}
	if s.bad == nil {
		return nil
	}
	return s.bad(*d)
}

// endOfBatch returns the end position of the batch at pos, according to its length field.
func endOfBatch(log vfs.File, pos int64) (int64, error) {
	var b [record.MinFrame]byte
	if _, err := vfs.ReadFull(log, b[:], pos); err != nil {
		return 0, err
	}
	frame, err := record.ParseFrame(b[:])
	return pos + int64(frame.Size), err
}

// countRecords is how many records a good batch has.
func countRecords(b record.Batch, it *record.Iterator) int64 {
	if n := b.Count(); n >= 0 {
		return int64(n)
	}
	n := int64(0)
	if it.Reset(b) == nil {
		for it.Next() {
			n++
		}
	}
	return n
}
