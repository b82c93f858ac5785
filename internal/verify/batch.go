package verify

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// batch checks a batch whose checksum is valid.
func (s *segmentCheck) batch(b record.Batch, pos int64) error {
	flaw, err := s.checkBatch(b, pos)
	if err != nil {
		return err
	}
	if flaw != nil {
		if err := s.emit(layout.Log, *flaw); err != nil {
			return err
		}
		if flaw.Kind == "bad_codec" || flaw.Kind == "too_large" || flaw.Kind == "end_offset" {
			// It is still a batch, so an index entry may point to it.
			if err := s.offsets.batch(pos, b.BaseOffset(), b); err != nil {
				return err
			}
		}
		return s.passOver(s.walker.Part())
	}
	if err := s.order(b, pos); err != nil {
		return err
	}
	if err := s.epochs.batch(s, b, pos); err != nil {
		return err
	}
	s.batches++
	s.lastPos = pos
	if b.Count() == 0 && !b.HasProducerID() && b.BaseOffset() >= s.v.CleanedTo {
		return s.report(Note, "empty_batch", pos, b.BaseOffset(), 0,
			"offsets %d to %d have no records: an erasure, a repair or a compaction has left an empty batch", b.BaseOffset(), b.LastOffset())
	}
	return nil
}

// checkBatch checks the contents of a batch with a valid checksum, but not its order in the log. It
// returns the problem that makes the batch unusable, if any.
func (s *segmentCheck) checkBatch(b record.Batch, pos int64) (*Problem, error) {
	first, last := b.BaseOffset(), b.LastOffset()
	flaw := Problem{ // only copies are returned, so that a good batch allocates nothing
		Severity: Damage, File: s.name, Position: pos, Offset: first, Entry: -1, Length: int64(b.Size()),
	}
	switch {
	case last < first:
		flaw.Kind, flaw.Detail = "bad_header", fmt.Sprintf("the last offset %d is below the first", last)
		return new(flaw), nil
	case s.last && s.size == nil && pos == s.orderedTo && s.v.log != nil && s.v.log.Misplaced(s.next, first, last+1):
		flaw.Kind, flaw.Offset = "end_offset", s.next
		flaw.Detail = fmt.Sprintf("the batch begins at offset %d, but the log's writer has left no such gap before it: its base offset is wrong", first)
		return new(flaw), nil
	case first < s.base || last-s.base > math.MaxInt32:
		flaw.Kind = "offset_range"
		flaw.Detail = fmt.Sprintf("offsets %d to %d do not fit a segment that begins at %d", first, last, s.base)
		return new(flaw), nil
	case int64(b.Count()) > last-first+1:
		flaw.Kind, flaw.Detail = "bad_header", fmt.Sprintf("%d records do not fit offsets %d to %d", b.Count(), first, last)
		return new(flaw), nil
	case s.isMisplacedLast(b, pos):
		flaw = s.endsElsewhere(pos, last+1, s.v.Clean.EndOffset)
		flaw.Length = int64(b.Size())
		return new(flaw), nil
	}
	s.present = decoded{first: first}
	if s.v.opts.Quick {
		s.records += max(int64(b.Count()), 0)
		return nil, nil
	}
	d, err := s.decode(b)
	if err != nil {
		flaw.Kind, flaw.Detail = "bad_record", reason(err)
		switch {
		case errors.Is(err, record.ErrTooLarge):
			flaw.Kind = "too_large"
		case errors.Is(err, record.ErrUnsupported):
			flaw.Kind = "bad_codec"
		}
		return new(flaw), nil
	}
	s.present = d
	s.records += d.count
	if d.newest >= 0 && d.newest > b.MaxTimestamp() {
		return nil, s.report(Warning, "max_timestamp", pos, first, 0,
			"a record has timestamp %d, but the batch's max timestamp is %d: look-ups by time may miss it", d.newest, b.MaxTimestamp())
	}
	return nil, nil
}

// isMisplacedLast reports whether b is the last batch of a cleanly closed log, and has a wrong base offset. That is so
// if it follows a gap and does not end where the log did, although it would fit there.
func (s *segmentCheck) isMisplacedLast(b record.Batch, pos int64) bool {
	clean := s.v.Clean
	if clean == nil || clean.Segment != s.base || clean.Size != s.end || pos+int64(b.Size()) != s.end {
		return false
	}
	first, next := b.BaseOffset(), b.LastOffset()+1
	return first > s.next && next != clean.EndOffset && next-first <= clean.EndOffset-s.next
}

// endsElsewhere describes a log that has the size of its clean close, but another end offset. pos is that of its last batch.
func (s *segmentCheck) endsElsewhere(pos, end, closedAt int64) Problem {
	return Problem{
		Severity: Damage, Kind: "end_offset", File: s.name, Position: pos, Offset: end - 1, Entry: -1,
		Detail: fmt.Sprintf("the log ends at offset %d, but ended at %d when it was closed: the base offset of a batch is wrong", end, closedAt),
	}
}

// order checks that the batch at pos begins above the previous one, and updates the segment's state.
func (s *segmentCheck) order(b record.Batch, pos int64) error {
	first, last := s.present.first, b.LastOffset()
	begins := first // the first offset that an index entry for this batch is compared with
	if s.v.opts.Quick && b.Magic() < record.MagicV2 {
		begins = min(first, s.next) // a wrapper's header holds its last offset
	}
	if first >= s.next {
		s.ranges.end(first)
		s.orderedTo = pos + int64(b.Size())
		s.thinned = s.thinned || first > s.next || b.Count() >= 0 && int64(b.Count()) <= last-first
		s.before, s.next, s.span = s.next, last+1, last+1-first
		return s.enter(b, pos, begins)
	}
	blameLast, err := s.blameLast(b, pos)
	switch {
	case err != nil:
		return err
	case blameLast:
		err := s.report(Damage, "offset_order", s.lastPos, s.next-1, 0,
			"the batch ends at offset %d, but the next batch begins at %d", s.next-1, first)
		if err != nil {
			return err
		}
		s.suspect(s.before)
		s.next, s.span = last+1, last+1-first
	default:
		err := s.report(Damage, "offset_order", pos, first, 0,
			"the batch begins at offset %d, but the previous batch ends at %d", first, s.next-1)
		if err != nil {
			return err
		}
		s.suspect(s.next)
		begins = s.next
	}
	return s.enter(b, pos, begins)
}

// blameLast is called when b overlaps the offsets of the previous batch. It reports whether the
// previous batch, rather than b, has the wrong base offset. The previous batch is blamed if its offset
// range has exactly the size of the gap between its neighbours, or if it also overlaps the batch after
// b.
func (s *segmentCheck) blameLast(b record.Batch, pos int64) (bool, error) {
	var third [8]byte
	pos += int64(b.Size())
	switch {
	case s.batches == 0 || s.present.first < s.before:
		return false, nil
	case s.before+s.span == s.present.first:
		return true, nil
	case s.end-pos < record.MinFrame:
		return false, nil
	}
	if _, err := vfs.ReadFull(s.log, third[:], pos); err != nil {
		return false, err
	}
	offset := int64(binary.BigEndian.Uint64(third[:]))
	return offset < s.next && offset > b.LastOffset(), nil
}

// epochCheck checks that leader epochs never decrease from batch to batch. This is the only way to
// detect a damaged epoch, because the batch checksum does not cover that field.
type epochCheck struct {
	first, last, before epochAt // the segment's first, latest and second latest epoch seen
}

type epochAt struct {
	epoch  int32
	known  bool
	pos    int64
	offset int64
}

func (e *epochCheck) batch(s *segmentCheck, b record.Batch, pos int64) error {
	at := epochAt{b.LeaderEpoch(), true, pos, b.BaseOffset()}
	switch {
	case b.Magic() < record.MagicV2 || at.epoch == record.NoLeaderEpoch:
		return nil
	case at.epoch < 0:
		return s.report(Warning, "epoch_order", pos, at.offset, 0, "leader epoch %d is invalid", at.epoch)
	case !e.first.known:
		e.first = at
	case at.epoch < e.last.epoch && e.before.known && at.epoch < e.before.epoch:
		return s.report(Warning, "epoch_order", pos, at.offset, 0, "leader epoch %d follows %d", at.epoch, e.last.epoch)
	case at.epoch < e.last.epoch:
		err := s.report(Warning, "epoch_order", e.last.pos, e.last.offset, 0, "leader epoch %d, but the next batch has %d", e.last.epoch, at.epoch)
		if err != nil {
			return err
		}
		if e.last == e.first {
			e.first = at
		}
		e.last = at
		return nil
	}
	e.before, e.last = e.last, at
	return nil
}

// damageKind returns the Problem.Kind for an error in a batch's frame or checksum.
func damageKind(err error) string {
	var r *record.Error
	if !errors.As(err, &r) {
		return "bad_size"
	}
	switch r.Field {
	case "crc":
		return "crc_mismatch"
	case "magic":
		return "bad_magic"
	}
	return "bad_size"
}

// reason returns the text of err without the location, which the Problem already carries.
func reason(err error) string {
	var r *record.Error
	if !errors.As(err, &r) {
		return err.Error()
	}
	text := r.Field
	if r.Record >= 0 {
		text = fmt.Sprintf("record %d: %s", r.Record, text)
	}
	if r.Detail != "" {
		text += " " + r.Detail
	}
	if r.Err != nil {
		text += ": " + r.Err.Error()
	}
	return text
}

// decoded summarizes the records of a batch.
type decoded struct {
	first  int64 // offset of the first record of a legacy batch, else the base offset
	count  int64
	newest int64 // largest timestamp
}

// decode is decodeAll for the walker's current batch, unless a worker has done that.
func (s *segmentCheck) decode(b record.Batch) (decoded, error) {
	records, done := s.walker.Ahead().Records()
	if !done {
		return decodeAll(b, &s.it)
	}
	d := decoded{first: b.BaseOffset(), count: int64(len(records)), newest: record.NoTimestamp}
	for i := range records {
		d.newest = max(d.newest, records[i].Timestamp)
	}
	return d, nil
}

// decodeAll decodes every record. In addition to the iterator's checks, it checks that the record
// offsets increase and stay within the batch's offset range.
func decodeAll(b record.Batch, it *record.Iterator) (decoded, error) {
	d := decoded{first: b.BaseOffset(), newest: record.NoTimestamp}
	if b.Magic() < record.MagicV2 {
		// The messages in a wrapper have checksums of their own.
		if err := b.Verify(it); err != nil {
			return d, err
		}
	}
	if err := it.Reset(b); err != nil {
		return d, err
	}
	last := b.BaseOffset() - 1
	for it.Next() {
		r := it.Record()
		if b.Magic() >= record.MagicV2 && (r.Offset <= last || r.Offset > b.LastOffset()) {
			return d, &record.Error{
				Kind: record.ErrInvalid, BaseOffset: b.BaseOffset(), Record: int(d.count), Field: "offset",
				Detail: fmt.Sprintf("%d is not in [%d, %d]", r.Offset, last+1, b.LastOffset()),
			}
		}
		if last = r.Offset; d.count == 0 && b.Magic() < record.MagicV2 {
			d.first = r.Offset
		}
		d.count++
		d.newest = max(d.newest, r.Timestamp)
	}
	return d, it.Err()
}
