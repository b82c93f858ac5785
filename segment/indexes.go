package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// openIndexesLocked opens both indexes for reading. It rebuilds them if one is missing or damaged. On
// the first open, it also does so if the last entries of one are missing. If the segment is read-only
// or the disk is full, a bad index is left unused, and look-ups scan the log.
func (s *Segment) openIndexesLocked(toWrite, first bool) error {
	if err := s.loadIndexes(); err != nil {
		return err
	}
	contradicted, pastEnd := s.checkLastTimeEntry()
	if toWrite {
		s.open.id.recorded = recorded{} // a truncation may follow
	} else {
		s.open.lostOffset = s.indexedPastEnd(pastEnd)
	}
	if contradicted && s.open.lostOffset == 0 {
		// The time index is kept if records were lost, so that look-ups by time report the loss.
		s.dropTimes()
	}
	if s.opts.ReadOnly || s.open.lostOffset > 0 { // a rebuild would erase the only proof of lost records
		return nil
	}
	complete := s.open.index != nil && s.open.time != nil
	if complete && first && s.opts.Suffix == "" {
		fewOffsets, fewTimes := s.indexesShort(toWrite)
		complete = !fewOffsets && !fewTimes
	}
	if complete {
		return nil
	}
	s.closeIndexes()
	p := replay{s: s}
	failed := p.rebuild()
	if failed != nil && (toWrite || !vfs.IsNoSpace(failed)) {
		return fmt.Errorf("rebuild indexes of segment %d: %w", s.base, failed)
	}
	err := s.loadIndexes()
	if failed != nil && contradicted {
		s.dropTimes()
	}
	return err
}

// loadIndexes opens the indexes that are usable, and leaves the others nil.
func (s *Segment) loadIndexes() error {
	ix, err := index.OpenReadOnly(s.indexPath(), s.base, s.indexOptions())
	s.open.index = usable(ix, err, s.opts.ReadOnly)
	tx, terr := timeindex.OpenReadOnly(s.timeIndexPath(), s.base, s.timeIndexOptions())
	s.open.time = usable(tx, terr, s.opts.ReadOnly)
	for _, err := range []error{err, terr} {
		if err != nil && !s.opts.ReadOnly && !rebuildable(err) {
			return err
		}
	}
	return nil
}

// closeIndexes closes both indexes. It ignores errors, because the indexes were only read.
func (s *Segment) closeIndexes() {
	if s.open.index != nil {
		s.open.index.Close()
	}
	s.open.index = nil
	s.dropTimes()
}

func (s *Segment) dropTimes() {
	if s.open.time != nil {
		s.open.time.Close()
		s.open.time = nil
	}
}

func rebuildable(err error) bool {
	var corrupt *index.CorruptError // both index types use this error
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, index.ErrFault) || errors.As(err, &corrupt)
}

type anyIndex interface {
	Check() error
	Padding() int
	Close() error
}

// usable returns the index x if it was opened and is consistent, and nil otherwise. If the argument
// `padded` is true, x may end in the zeros that a writer preallocates after the last entry.
func usable[T anyIndex](x T, err error, padded bool) (none T) {
	if err != nil {
		return none
	}
	if x.Check() != nil || !padded && x.Padding() > 0 {
		x.Close()
		return none
	}
	return x
}

// indexedPastEnd looks for an index entry that lies past the end of the log. It returns the entry's
// offset, or 0 if there is no such entry. Both fields of the entry must be past the end, so that a
// single flipped bit is not mistaken for lost data. An entry of zeros is the padding of an index with a single slot.
func (s *Segment) indexedPastEnd(newestPastEnd bool) int64 {
	var c Scanner
	if s.open.index != nil {
		if e, ok := s.open.index.Last(); ok && e.Position > 0 && e.Position+record.MinFrame > s.size.Load() && s.SeekOffset(&c, e.Offset) == io.EOF {
			return e.Offset
		}
	}
	if e, ok := s.lastTimeEntry(); ok && newestPastEnd && e != (TimestampOffset{0, s.base}) {
		newest := TimestampOffset{-1, s.base}
		if s.scanNewest(&c, 0, &newest) == nil && e.Timestamp > newest.Timestamp {
			return e.Offset
		}
	}
	return 0
}

var (
	errCutShort  = errors.New("the file ends here, but its index lists later records")
	errShortened = errors.New("the batches end here, but the segment has had later records")
	errMissing   = errors.New("the records are missing, and were not deleted")
)

// atEnd returns the error for a scan that has reached its end. This is io.EOF, or a *CorruptionError if
// a sealed segment was truncated at a batch boundary. A gap left by compaction is not mistaken for a
// truncation, because no index entry points into such a gap.
func (c *Scanner) atEnd() error {
	if err := c.seg.checkOpen(); err != nil {
		return err
	}
	if lost := c.seg.open.lostOffset; lost > 0 && c.bound.Sealed && lost < c.bound.Upper && !c.Behind() {
		return c.damage(0, c.last+1, c.bound.Upper-1, errCutShort)
	}
	if id := &c.seg.open.id; id.shortened && c.bound.Sealed && id.lostFrom < c.bound.Upper {
		return c.damage(0, id.lostFrom, c.bound.Upper-1, errShortened)
	}
	if r := &c.seg.open.id.recorded; c.seg.size.Load() < r.size && c.bound.Sealed && !c.Behind() {
		if first := max(r.offsets.First, c.last+1); first < r.offsets.Next {
			return c.damage(0, first, r.offsets.Next-1, errMissing)
		}
	}
	return io.EOF
}

// LostEnd reports whether the indexes prove that the log file has lost its last batches. If so, it also
// returns the first lost offset. The argument `upper` is the base offset of the next segment. LostEnd
// changes no file.
func (s segmentHooks) LostEnd(upper int64) (first int64, lost bool, err error) {
	twin := s.twin()
	defer twin.Retire()
	if err := twin.Acquire(); err != nil {
		return 0, false, err
	}
	defer twin.Release()
	if at := twin.open.lostOffset; at == 0 || at >= upper {
		return 0, false, nil
	}
	last, err := twin.LastOffset(new(Scanner))
	return last + 1, err == nil, err
}

// indexesShort reports, for each index, whether entries are missing at its end. It reads the batches
// after the last entry of the offset index. If that index is complete, this is only a few kilobytes.
func (s *Segment) indexesShort(toWrite bool) (offsets, times bool) {
	var c Scanner
	last, indexed := s.open.index.Last()
	allowed, room := s.opts.IndexIntervalBytes, int64(s.emptyIndexes().room())
	if indexed {
		allowed = max(allowed, s.size.Load()/max(room, 1)) // a rebuild may have widened the interval to twice this
		// Kafka and releases before 0.7.0 restart their count of bytes whenever the log is opened, so
		// entries can be further apart than the index interval. That is no reason for a rebuild.
		if allowed *= 4; toWrite {
			allowed = max(allowed, s.size.Load()/8)
		}
	}
	if s.SeekOffset(&c, max(s.base, last.Offset)) != nil {
		return false, false
	}
	newest, timed := s.lastTimeEntry()
	for from := c.pos; ; c.Advance() {
		b, err := c.Checked()
		if err != nil { // damage is left for readers to report
			return false, times
		}
		times = times || b.MaxTimestamp() >= 0 && (!timed || b.MaxTimestamp() > newest.Timestamp)
		if c.pos-from > allowed {
			return room > 2, times // a smaller index can stay empty when it is widened
		}
	}
}

// completeIndexes adds the index entries that recovery could not write because the disk was full. It
// must run before any later entry is added, because a later entry would hide that entries are missing.
func (s *Segment) completeIndexes() error {
	if !s.indexesOwed {
		return nil
	}
	if err := errors.Join(s.open.index.Reserve(), s.open.time.Reserve()); err != nil {
		return err
	}
	have, _ := s.open.index.Last()
	timed, _ := s.lastTimeEntry()
	plan := s.planIndexes(s.indexEndAt(s.open.index.Len(), s.open.time.Len(), have.Position, timed.Timestamp))
	newest, pos := timed, int64(0)
	err := s.Headers(func(h record.Summary) {
		newest.raise(h.MaxTimestamp, h.LastOffset)
		plan.offer(plannedEntry{h.LastOffset, pos, newest})
		pos += int64(h.Size)
	})
	p := replay{s: s, offsets: s.open.index, times: s.open.time}
	err = errors.Join(err, p.index(plan.entries))
	s.indexesOwed = err != nil
	return err
}
